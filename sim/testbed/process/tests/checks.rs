//! A guest's own model, the liveness of each node, and the causes of a failure.

use std::sync::Arc;

use super::testbed;
use crate::checker::{End, Model, Operation};
use crate::process::causes::chain;
use crate::process::{
    Boot, Call, Effects, Failure, Finding, HistoryCheck, Input, Liveness, Now, Process, Settings, Testbed,
    Value,
};

/// The behaviour of all nodes but the first.
#[derive(Clone, Copy)]
enum Conduct {
    Serve,
    Refuse,
    Ignore,
}

/// Hands out consecutive tickets, without a word to its peers.
struct Dispenser {
    conduct: Conduct,
    issued: i64,
}

impl Process for Dispenser {
    type Message = ();

    fn configure(settings: &mut Settings) {
        settings.call = Arc::new(|_, _| Some(Call::new("generate", Value::Null)));
        settings.check =
            Some(HistoryCheck::linearizable(Tickets, |operation: &Operation| match &operation.end {
                End::Ok { value, .. } => value.as_u64().map(Some).ok_or(format!("{value} is no ticket")),
                End::Fail { .. } | End::Unknown => Ok(None),
            }));
    }

    fn start(boot: &Boot<'_>) -> Self {
        Self {
            conduct: if boot.id == 1 { Conduct::Serve } else { *boot.context().expect("a conduct") },
            issued: 0,
        }
    }

    fn step(&mut self, _: Now, input: Input<()>, effects: &mut Effects<()>) {
        let Input::Request(id, _) = input else { return };
        self.issued += 1;
        match self.conduct {
            Conduct::Serve => effects.reply(id, self.issued),
            Conduct::Refuse => effects.refuse(id, "ask node 1"),
            Conduct::Ignore => {}
        }
    }
}

struct Tickets;

impl Model for Tickets {
    type State = u64;
    type Op = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, last: &u64, ticket: &u64) -> Option<u64> {
        (ticket > last).then_some(*ticket)
    }

    fn is_pure(&self, _: &u64) -> bool {
        false
    }
}

fn failure(conduct: Conduct, change: impl FnOnce(&mut Settings)) -> Option<Failure> {
    let mut settings = Settings { context: Some(Arc::new(conduct)), ..Settings::of::<Dispenser>() };
    change(&mut settings);
    let testbed = Testbed::with_settings::<Dispenser>(settings).expect("valid settings");
    testbed.run(&testbed.parse("nodes = 3").expect("a scenario")).failure
}

#[test]
fn a_guests_own_model_judges_its_history() {
    assert_eq!(failure(Conduct::Refuse, |_| {}), None);
    let failure = failure(Conduct::Serve, |_| {}).expect("two nodes issue ticket 1");
    assert_eq!((failure.kind, failure.node), ("Linearizable", Some(2)));
    assert!(failure.what.starts_with("request 10002 (generate -> 1) fits no order"), "{failure}");
}

#[test]
fn a_model_of_anomalies_is_chosen_by_name() {
    let unique = |settings: &mut Settings| settings.check = Some(HistoryCheck::named("unique-ids"));
    assert_eq!(failure(Conduct::Refuse, unique), None);
    assert_eq!(failure(Conduct::Serve, unique).expect("two nodes issue ticket 1").kind, "NoAnomaly");
}

#[test]
fn each_finding_of_a_check_has_its_exit_status() {
    let exit =
        |check| failure(Conduct::Serve, |settings| settings.check = Some(check)).expect("a failure").exit;
    let finds =
        |finding: Finding| HistoryCheck::new("Fair", "tickets are fair", move |_| Err(finding.clone()));
    assert_eq!(
        exit(finds(Finding::Violation { what: "unfair".into(), requests: vec![7], diagram: String::new() })),
        10
    );
    assert_eq!(exit(finds(Finding::GaveUp("too long".into()))), 15);
    assert_eq!(exit(finds(Finding::Unfit("no ticket".into()))), 2);
    assert_eq!(exit(finds(Finding::ComparedNothing)), 14);
    assert_eq!(exit(HistoryCheck::new("Fair", "tickets are fair", |_| panic!("a bug in the check"))), 12);
}

#[test]
fn the_liveness_of_each_node_names_the_nodes_that_are_stuck() {
    let stall = |conduct, liveness| {
        failure(conduct, |settings| settings.liveness = liveness).map(|failure| failure.what)
    };
    let missing = |verb| Some(format!("10s after the faults ended, no request to node 2 or 3 has {verb}"));
    assert_eq!(stall(Conduct::Ignore, Liveness::Cluster), None);
    assert_eq!(stall(Conduct::Ignore, Liveness::EveryNodeAnswers), missing("been answered"));
    assert_eq!(stall(Conduct::Refuse, Liveness::EveryNodeAnswers), None);
    assert_eq!(stall(Conduct::Refuse, Liveness::EveryNodeServes), missing("succeeded"));
}

#[test]
fn every_node_must_serve_the_final_call() {
    let failure =
        failure(Conduct::Refuse, |settings| settings.final_call = Some(Call::new("generate", Value::Null)));
    assert_eq!(failure.expect("node 2 refuses").what, "the final call to node 2 has not succeeded");
}

/// Holds its messages back until a sync completes. The message `poison` fails its receiver.
struct Batcher(Vec<String>);

impl Process for Batcher {
    type Message = String;
    const MODEL: Option<&str> = None;

    fn start(_: &Boot<'_>) -> Self {
        Self(Vec::new())
    }

    fn step(&mut self, _: Now, input: Input<String>, effects: &mut Effects<String>) {
        match input {
            Input::Request(_, call) => {
                self.0.push(call.name);
                effects.sync(0);
            }
            Input::Message(_, name) => assert_ne!(name, "poison"),
            _ => {
                for name in self.0.drain(..) {
                    assert_ne!(name, "bomb");
                    effects.send(2, name);
                }
            }
        }
    }
}

#[test]
fn the_causal_chain_finds_the_input_that_waited_for_a_sync() {
    let testbed = testbed::<Batcher>();
    for (culprit, position) in [("poison", 1), ("poison", 2), ("poison", 3), ("bomb", 1), ("bomb", 2)] {
        let request = |id| {
            // A second bomb would cause the same failure, and must not hide the first.
            let call = if id == position || (id == 4 && culprit == "bomb") { culprit } else { "read" };
            format!(r#"{{ id = {id}, at = "1s", node = 1, call = "{call}" }},"#)
        };
        let requests: String = (1..=4).map(request).collect();
        let scenario = testbed.parse(&format!("nodes = 2\nrequests = [{requests}]")).expect("a scenario");
        let causes = chain(&testbed, &scenario, &testbed.run(&scenario));
        assert!(causes[0].ends_with(&format!("receives request {position}: {culprit}")), "{causes:?}");
    }
}
