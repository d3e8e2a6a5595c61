use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    Application, Applied, ApplyContext, Draw, Invariant, Nanos, Retry, SideEffect, Testbed, Timestamp,
};
use crate::config::Setup;
use crate::report::explain::explain_run;
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::SECOND;

/// Reminders that ring once, 100 ms after they are set.
#[derive(Clone)]
struct Reminders;

#[derive(Debug, Deserialize, Serialize)]
enum Event {
    Set { name: u8 },
    Ring { name: u8 },
}

/// The due time of each reminder, in nanoseconds.
type Pending = BTreeMap<u8, u64>;

impl Application for Reminders {
    type State = Pending;
    type Event = Event;
    type Query = ();
    type Answer = usize;

    fn genesis(&self) -> Pending {
        Pending::new()
    }

    fn apply(&self, pending: &Pending, event: Event, ctx: &ApplyContext<'_>) -> Applied<Pending> {
        let mut pending = pending.clone();
        match event {
            Event::Set { name } if pending.contains_key(&name) => Err(format!("{name} is set\x1b[2J")),
            Event::Set { name } => {
                pending.insert(name, ctx.timestamp().as_nanos() + Nanos::from_millis(100).as_nanos());
                Ok((pending, vec![]))
            }
            Event::Ring { name } => {
                pending.remove(&name);
                let ring =
                    SideEffect::new("http://bell.invalid/".to_owned(), vec![name].into(), Retry::default());
                Ok((pending, vec![ring.map_err(|error| error.to_string())?]))
            }
        }
    }

    fn query(&self, pending: &Pending, (): ()) -> usize {
        pending.len()
    }

    fn reply(&self, _event: &Event) -> Option<()> {
        Some(())
    }

    fn timer(&self, pending: &Pending) -> Option<(Timestamp, Event)> {
        let (name, due) = pending.iter().min_by_key(|(_, due)| **due)?;
        Some((Timestamp::from_nanos(*due), Event::Ring { name: *name }))
    }
}

fn testbed(invariant: Invariant<Pending>) -> Testbed<Reminders> {
    let events = |draw: &mut Draw| Event::Set { name: draw.below(3) as u8 };
    Testbed::new(Reminders, events, invariant).with_queries(|_| ())
}

fn quiet() -> Setup {
    let mut config = quiet_run(&nodes_up_to(3), &["app"]);
    config.faults_ns = SECOND;
    config
}

#[test]
fn timers_side_effects_and_snapshots_work_under_faults() {
    let simulation = testbed(|_| Ok(())).simulation();
    let report = simulation.run(simulation.setup_of_seed(1), None);
    assert_eq!(report.cause, None);
    assert!(report.tally.attempts["took_effect"] > 10, "{:?}", report.tally.attempts);
    assert!(report.counts.iter().any(|(name, count)| name == "RestoreKeepsState" && count > 0));
}

#[test]
fn the_trace_has_commands_replies_and_rejections_in_words() {
    let mut trace = String::new();
    testbed(|_| Ok(())).simulation().run(quiet(), Some(&mut |line| trace.push_str(line)));
    for words in ["body=`Set { name: 2 }`", "done(`1`)", "`rejected: 2 is set"] {
        assert!(trace.contains(words), "{words}");
    }
    assert!(!trace.contains('\x1b'));
}

#[test]
fn a_broken_invariant_names_its_event_and_the_timeline_has_the_earlier_ones() {
    let few = |pending: &Pending| if pending.len() < 2 { Ok(()) } else { Err("two are pending".to_owned()) };
    let explanation = explain_run(&testbed(few).simulation(), &quiet(), &|report| report, 1, &|_| {});
    let text = explanation.to_string();
    for words in ["after `Set { name: ", "`, two are pending", "sends `Set { name: ", "gets `1` from op"] {
        assert!(text.contains(words), "{words}: {text}");
    }
}

#[test]
fn the_manual_quotes_the_wallet_example() {
    let (_, program) = include_str!("../../examples/wallet.rs").split_once("\n\n").expect("a header");
    assert!(include_str!("../../docs/libraries/applications.md").contains(program));
}
