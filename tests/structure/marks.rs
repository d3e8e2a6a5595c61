//! Every coverage mark is used in the core, and none is left in the `chronon` binary.

use std::collections::BTreeSet;
use std::fs;

use chronon_core::types::Mark;
use memchr::memmem;

use crate::sources::{product_files, read, root};

/// An error text of the core that the binary must contain. It shows that the search can find texts.
const CONTROL: &str = "the manifest read back is not the one written";
/// The file of the core that declares the marks.
const LIST: &str = "types/marks.rs";

#[test]
fn the_binary_contains_no_mark() {
    let binary = fs::read(env!("CARGO_BIN_EXE_chronon")).expect("Cargo builds the binary for this test");
    let contains = |text: &str| memmem::find(&binary, text.as_bytes()).is_some();
    assert!(contains(CONTROL), "the binary lacks the control text, so the search proves nothing");
    let left: Vec<&str> = Mark::ALL.iter().map(|mark| mark.text()).filter(|text| contains(text)).collect();
    assert_eq!(left, Vec::<&str>::new());
}

#[test]
fn every_mark_is_used_in_the_core() {
    let list = read(&root().join("src/core").join(LIST));
    let variants: Vec<(&str, &str)> = list.lines().filter_map(variant).collect();
    assert_eq!(variants.len(), Mark::ALL.len(), "the test misread {LIST}");
    let files = product_files("src/core");
    let mentions = files.iter().filter(|file| file.name != LIST).flat_map(|file| &file.mentions);
    let used: BTreeSet<&str> = mentions
        .filter_map(|mention| match &mention.segments[..] {
            [.., owner, name] if owner == "Mark" => Some(name.as_str()),
            _ => None,
        })
        .collect();
    let unused: Vec<_> = variants.into_iter().filter(|(name, _)| !used.contains(name)).collect();
    assert_eq!(unused, Vec::<(&str, &str)>::new());
}

/// As a unit test of the core, this would bring the texts into the binary that `./check` builds.
#[test]
fn mark_texts_are_unique_and_name_a_component() {
    for (index, mark) in Mark::ALL.iter().enumerate() {
        assert!(!Mark::ALL[..index].iter().any(|other| other.text() == mark.text()), "{}", mark.text());
        let component = mark.text().split_once(": ").map(|(component, _)| component);
        assert!(matches!(component, Some("engine" | "vsr" | "kernel" | "node")), "{}", mark.text());
    }
}

/// Parses a line `Name => "text",` of the list.
fn variant(line: &str) -> Option<(&str, &str)> {
    let (name, text) = line.trim().split_once(" => \"")?;
    Some((name, text.strip_suffix("\",")?))
}
