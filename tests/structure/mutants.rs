//! Every mutant in `sim/mutants/` loads, matches its source text exactly once, and compiles.
//!
//! `chronon-sim mutants` checks that the simulator detects them.

use std::path::Path;

use chronon_sim::search::mutants::{Mutant, Programs, Tree};

use crate::sources::root;

#[test]
fn every_mutant_can_be_planted() {
    let mutants = Mutant::load_all(root(), &[]).unwrap_or_else(|error| panic!("{error}"));
    assert!(mutants.len() >= 60, "only {} mutants", mutants.len());
    let errors: Vec<String> = mutants.iter().filter_map(|mutant| mutant.planted(root()).err()).collect();
    assert_eq!(errors, Vec::<String>::new());
}

#[test]
fn every_mutant_builds() {
    let mutants = Mutant::load_all(root(), &[]).unwrap_or_else(|error| panic!("{error}"));
    // The copy is kept, so that the next run builds incrementally.
    let tree = Tree::copy(root(), &Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutants"));
    let tree = tree.unwrap_or_else(|error| panic!("{error}"));
    Programs::check(&tree, &mutants).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn the_error_for_an_unknown_mutant_lists_the_known_ones() {
    let error = Mutant::load_all(root(), &["no-such-bug".to_owned()]).expect_err("no such mutant");
    assert!(error.contains("`no-such-bug`") && error.contains("quorum-one-short"), "{error}");
}
