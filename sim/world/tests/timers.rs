//! Tests with applications that use timers: a correct one passes, and each planted bug violates a
//! named invariant.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Retry, Schema, SideEffect, SideEffectId,
};
use chronon_core::types::{Blob, GroupId, GroupInit, Nanos, Timestamp};

use crate::random::Draw;
use crate::run::Cause;
use crate::run::toy::toy;
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::SECOND;
use crate::workload::{Asking, Workload};
use crate::world::Failure;

/// An application of alarm clocks. Each strikes once and emits a side effect.
#[derive(Clone)]
struct Clocks(Bug);

#[derive(Clone, Copy, Eq, PartialEq)]
enum Bug {
    None,
    /// A wake-up changes nothing.
    SleepsOn,
    /// The first clock is set again each time it strikes.
    NeverRests,
    /// A restore does not rebuild the due times.
    ForgetsWhatIsDue,
    /// A restore does not rebuild the pending side effects.
    ForgetsWhoWaits,
    /// The same bug, and the application panics because of it.
    MissesWhoWaits,
    /// Each strike emits its side effect twice.
    StrikesTwice,
}

#[derive(Clone, Default)]
struct Wound {
    clocks: SortedMap<u64, Clock>,
    /// Indexes of the due times and the pending side effects, both derived from `clocks`.
    due: SortedSet<(Timestamp, u64)>,
    waits: SortedMap<SideEffectId, u64>,
}

/// The strike time, the side effect if emitted, and true once that has ended.
type Clock = (Timestamp, Option<SideEffectId>, bool);

impl ChrApplication for Clocks {
    const SCHEMA: Schema = Schema(1);
    type State = Wound;
    type QueryRequest = ();
    type QueryResponse = ();
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> Wound {
        Wound::default()
    }

    fn apply(&self, wound: &mut Wound, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        match event {
            Event::Command(body) => {
                let span = codec::decode(body).map_err(|_| ())?;
                let at = ctx.timestamp().after(span);
                let number = wound.clocks.len() as u64;
                wound.clocks.insert(number, (at, None, false));
                wound.due.insert((at, number));
            }
            Event::Wakeup if self.0 == Bug::SleepsOn => return Err(()),
            Event::Wakeup => {
                while let Some((at, number)) = wound.due.pop_first() {
                    if at > ctx.timestamp() {
                        wound.due.insert((at, number));
                        break;
                    }
                    self.strike(wound, number, ctx);
                }
            }
            Event::SideEffect { id, .. } => {
                let number = wound.waits.remove(&id);
                assert!(self.0 != Bug::MissesWhoWaits || number.is_some(), "nobody waits for {id}");
                if let Some(clock) = number.and_then(|number| wound.clocks.get_mut(&number)) {
                    clock.2 = true;
                }
            }
        }
        Ok(Bytes::new())
    }

    fn query(&self, _wound: &Wound, _request: (), _ctx: &mut QueryContext) {}

    fn snapshot(&self, wound: &Wound, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        out.extend(codec::encode(&wound.clocks.values().copied().collect::<Vec<Clock>>()));
        None
    }

    fn restore(&self, wound: &mut Wound, _from: Schema, chunk: &[u8]) -> Result<(), ()> {
        let clocks: Vec<Clock> = codec::decode(chunk).map_err(|_| ())?;
        for (number, clock) in (0..).zip(clocks) {
            match clock {
                (at, None, _) if self.0 != Bug::ForgetsWhatIsDue => {
                    wound.due.insert((at, number));
                }
                (_, Some(id), false) if !matches!(self.0, Bug::ForgetsWhoWaits | Bug::MissesWhoWaits) => {
                    wound.waits.insert(id, number);
                }
                _ => {}
            }
            wound.clocks.insert(number, clock);
        }
        Ok(())
    }

    fn next_wakeup(&self, wound: &Wound) -> Option<Timestamp> {
        wound.due.first().map(|(at, _)| *at)
    }
}

impl Clocks {
    fn strike(&self, wound: &mut Wound, number: u64, ctx: &mut ApplyContext<'_>) {
        let body = Blob::from(codec::encode(&(number, ctx.timestamp())));
        let strike =
            SideEffect::new("sink".to_owned(), body, Retry::default()).expect("a target that can be");
        if self.0 == Bug::StrikesTwice {
            ctx.emit(strike.clone());
        }
        let id = ctx.emit(strike);
        let clock = if self.0 == Bug::NeverRests && number == 0 {
            let soon = ctx.timestamp().after(Nanos::from_millis(1));
            wound.due.insert((soon, number));
            (soon, None, false)
        } else {
            wound.waits.insert(id, number);
            (ctx.timestamp(), Some(id), false)
        };
        wound.clocks.insert(number, clock);
    }
}

/// A workload that sets clocks at most this many milliseconds ahead, and checks that each strikes
/// once.
#[derive(Clone)]
struct Listener(u64, SortedSet<(GroupId, Blob)>);

impl Workload<Clocks> for Listener {
    fn kinds(&self) -> &[&'static str] {
        &["clocks"]
    }

    fn command(&mut self, _group: &GroupInit, _asking: Asking, draw: &mut Draw) -> Bytes {
        Bytes::from(codec::encode(&Nanos::from_millis(draw.between(1, self.0))))
    }

    fn took_effect(
        &mut self,
        group: &GroupInit,
        _id: SideEffectId,
        strike: &SideEffect,
    ) -> Result<(), String> {
        let is_new = self.1.insert((group.group, strike.body().clone()));
        if is_new { Ok(()) } else { Err("a clock strikes twice".to_owned()) }
    }

    fn converged(&self, _group: &GroupInit, _application: &Clocks, wound: &Wound) -> Result<(), String> {
        match wound.clocks.iter().find(|(_, (_, posted, has_ended))| posted.is_some() && !has_ended) {
            Some((number, _)) => Err(format!("clock {number} has struck, and the post has not ended")),
            None => Ok(()),
        }
    }
}

fn broken(bug: Bug) -> (&'static str, String) {
    let mut config = quiet_run(&nodes_up_to(3), &["clocks"]);
    (config.faults_ns, config.heal_ns) = (5 * SECOND, 10 * SECOND);
    match toy(Clocks(bug), Listener(3000, SortedSet::new())).run(config, None).cause {
        Some(Cause::World(Failure::Violation(violation))) => (violation.invariant, violation.what),
        other => panic!("{other:?}"),
    }
}

/// Timers are still pending after the clients finish, and fire during the final checks.
#[test]
fn final_checks_run_on_quiescent_replicas() {
    let simulation = toy(Clocks(Bug::None), Listener(30_000, SortedSet::new()));
    for seed in 1..=12 {
        let report = simulation.run(simulation.config_of_seed(seed), None);
        assert_eq!(report.cause, None, "seed {seed}");
        let compared = |invariant| report.counts.iter().any(|(name, count)| name == invariant && count > 0);
        assert!(compared("WakeupMovesOn") && compared("RestoreKeepsState"), "seed {seed}");
    }
}

#[test]
fn a_wakeup_that_changes_nothing_is_found_with_its_op() {
    let (invariant, what) = broken(Bug::SleepsOn);
    assert_eq!(invariant, "WakeupMovesOn");
    assert!(what.starts_with("op ") && what.contains("nothing changed and the next one is due at"), "{what}");
}

#[test]
fn an_application_that_never_goes_idle_ends_the_run() {
    let (invariant, what) = broken(Bug::NeverRests);
    assert_eq!(invariant, "Heals");
    assert!(what.contains("its application was woken "), "{what}");
}

#[test]
fn state_missing_from_a_snapshot_is_found_with_its_op() {
    let (invariant, what) = broken(Bug::ForgetsWhatIsDue);
    assert_eq!(invariant, "RestoreKeepsState");
    assert!(what.starts_with("op ") && what.contains("next wake-up is None instead of Some("), "{what}");
    let (invariant, what) = broken(Bug::ForgetsWhoWaits);
    assert_eq!(invariant, "RestoreKeepsState");
    assert!(what.contains("the result of side effect") && what.contains("leads to another state"), "{what}");
    let (invariant, what) = broken(Bug::MissesWhoWaits);
    assert_eq!(invariant, "RestoreKeepsState");
    assert!(what.contains("restored from its snapshot at op") && what.contains("nobody waits"), "{what}");
}

#[test]
fn a_duplicate_emission_is_found_by_the_workload() {
    assert_eq!(broken(Bug::StrikesTwice), ("Workload", "a clock strikes twice".to_owned()));
}
