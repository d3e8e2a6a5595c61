//! Whole services: the register of `docs/simulator/async-rust.md`, and one that cannot start.

use std::future::pending;
use std::io;

use super::async_register::Register;
use super::{run, testbed};
use crate::process::{Call, Invariant, Settings, Testbed, Value};
use crate::runtime::{Host, ServeError, Service};

fn register_with(bug: Option<&str>) -> Testbed {
    ["no-dir-sync", "one-read"].into_iter().fold(testbed::<Register>(), |testbed, option| {
        testbed.with_option(option, bug == Some(option)).expect("the option exists")
    })
}

#[test]
fn the_guide_shows_the_example() {
    let example = include_str!("../../examples/async_register.rs");
    assert!(include_str!("../../../../docs/simulator/async-rust.md").contains(example));
}

#[test]
fn the_correct_register_passes_and_repeats_exactly() {
    let testbed = register_with(None);
    for seed in 1..=5 {
        let report = testbed.run_twice(&testbed.draw(seed).expect("a scenario"));
        assert_eq!(report.failure, None, "seed {seed}");
        assert!(report.answered >= 20, "seed {seed}");
    }
}

#[test]
fn each_planted_bug_is_found() {
    for bug in ["no-dir-sync", "one-read"] {
        let testbed = register_with(Some(bug));
        let failure =
            (1..=100).find_map(|seed| testbed.run(&testbed.draw(seed).expect("a scenario")).failure);
        assert_eq!(failure.expect("a seed fails").kind, "Linearizable", "{bug}");
    }
}

struct Starter;

impl Service for Starter {
    fn configure(settings: &mut Settings) {
        settings.options = vec!["fails", "waits"];
        settings.check = None;
    }

    async fn start(host: Host) -> io::Result<Self> {
        if host.has("fails") {
            host.fs.open("missing").await?;
        }
        if host.has("waits") && host.id == 2 { pending().await } else { Ok(Self) }
    }

    async fn serve(&self, _: Call) -> Result<Value, ServeError> {
        Ok(Value::Null)
    }

    fn invariants() -> Vec<Invariant<Self>> {
        vec![Invariant::new("Alone", "only one node starts", |_, started| match started.len() {
            1 => Ok(()),
            count => Err(format!("{count} have started")),
        })]
    }
}

#[test]
fn a_start_must_succeed_and_invariants_see_only_started_nodes() {
    for (options, kind, text) in [
        ("'fails'", "cannot start", "missing"),
        ("'waits'", "Heals", "node 2 is still starting"),
        ("", "Alone", "2 have started"),
    ] {
        let failure =
            run::<Starter>(&format!("nodes = 2\noptions = [{options}]")).failure.expect("the run fails");
        assert_eq!(failure.kind, kind);
        assert!(failure.to_string().contains(text), "{failure}");
    }
}
