//! Tests that the oracles of timeouts and limits check both directions. Real nodes run with one
//! setting, and the oracles are told another.

use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{Limits, NodeEffect, PeerMessage, Timeouts};
use chronon_core::types::Nanos;

use crate::oracle::{self, Counts, Kind, Observed, Oracle, Violation};
use crate::scenario::Scenario;
use crate::standard::{self, Standard, StandardWorkload};
use crate::time::WorldTime;
use crate::world::{Failure, World};

/// A false account of a run.
#[derive(Clone, Copy)]
enum Lie {
    Settings(fn(&mut Limits, &mut Timeouts)),
    /// Hides the steps with such an effect.
    Hides(fn(&NodeEffect) -> bool),
}

struct Misled(Box<dyn Oracle>, Lie);

impl Oracle for Misled {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match (seen, self.1) {
            (&Observed::Begin { nodes, groups, limits, timeouts }, Lie::Settings(change)) => {
                let mut limits = *limits;
                let mut timeouts = *timeouts;
                change(&mut limits, &mut timeouts);
                self.0.observe(
                    at,
                    &Observed::Begin { nodes, groups, limits: &limits, timeouts: &timeouts },
                    found,
                );
            }
            (Observed::Step { effects, .. }, Lie::Hides(is_hidden)) if effects.iter().any(is_hidden) => {}
            _ => self.0.observe(at, seen, found),
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        self.0.wants(kind)
    }

    fn invariants(&self) -> &'static [&'static str] {
        self.0.invariants()
    }

    fn count(&self, counts: &mut Counts) {
        self.0.count(counts);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(Self(self.0.fork(), self.1))
    }
}

/// Runs three nodes for five seconds, and asserts that the oracle of `invariant` reports it with the
/// text `what` if it is told `lie`, and nothing otherwise.
#[track_caller]
fn assert_reported(rest: &str, lie: Lie, (invariant, what): (&str, &str)) {
    let text =
        format!("name = 'a'\nlength = '5s'\nclients = {{ think = '200ms' }}\n[cluster]\nnodes = 3\n{rest}");
    let scenario = Scenario::parse(&text, standard::simulation().kinds())
        .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
    let failure = |lie| {
        let is_its = |oracle: &dyn Oracle| {
            let mut counts = Counts::default();
            oracle.count(&mut counts);
            counts.iter().any(|(name, _)| name == invariant)
        };
        let own = oracle::all().into_iter().filter(|oracle| is_its(oracle.as_ref()));
        let oracles = own.map(|oracle| Box::new(Misled(oracle, lie)) as Box<dyn Oracle>).collect();
        let world =
            World::of_run(scenario.run_config(), Standard, StandardWorkload::default(), oracles, false);
        let mut world = world.expect("the cluster configuration is valid");
        world.run();
        world.failure().cloned()
    };
    assert_eq!(failure(Lie::Settings(|_, _| {})), None);
    let Some(Failure::Violation(violation)) = failure(lie) else { panic!("{invariant} held") };
    assert!(violation.invariant == invariant && violation.what.contains(what), "{violation:?}");
}

/// Node 2 leads the first view.
const PRIMARY_CUT_OFF: &str =
    "[[group]]\nkind = 'register'\n[[fault]]\ncut = { at = '1s', for = '4s', from = [2], to = [1, 3] }";
const SILENT_SINK: &str = "attempt = '300ms'\n[[group]]\nkind = 'post'\n[sinks]\nsilent = 0.5";
const QUIET: &str = "[[group]]\nkind = 'register'";

#[test]
fn a_backup_that_suspects_early_or_late_is_reported() {
    let longer = Lie::Settings(|_, timeouts| timeouts.primary_silence = Nanos::from_secs(2));
    assert_reported(PRIMARY_CUT_OFF, longer, ("SuspicionTimely", "only after"));
    let shorter = Lie::Settings(|_, timeouts| timeouts.primary_silence = Nanos::from_millis(150));
    assert_reported(PRIMARY_CUT_OFF, shorter, ("SuspicionTimely", "has not asked"));
}

#[test]
fn a_primary_that_steps_down_early_is_reported() {
    let longer = Lie::Settings(|_, timeouts| timeouts.abdicate = Nanos::from_secs(9));
    assert_reported(PRIMARY_CUT_OFF, longer, ("SuspicionTimely", "step down"));
}

#[test]
fn a_view_change_that_is_given_up_early_is_reported() {
    let stuck =
        format!("{PRIMARY_CUT_OFF}\n[[fault]]\ndrop = {{ at = '1s', for = '3s', kind = 'do-view-change' }}");
    let longer = Lie::Settings(|_, timeouts| timeouts.view_change = Nanos::from_secs(2));
    assert_reported(&stuck, longer, ("SuspicionTimely", "give up"));
}

#[test]
fn a_view_that_is_entered_on_expired_requests_is_reported() {
    let shorter = Lie::Settings(|_, timeouts| timeouts.resend = Nanos::from_nanos(1));
    assert_reported(PRIMARY_CUT_OFF, shorter, ("SuspicionTimely", "recent requests"));
}

#[test]
fn a_transfer_that_blocks_commands_for_too_long_is_reported() {
    let blocked = format!(
        "view_change = '2s'\n{QUIET}\n[[fault]]\ndrop = {{ at = '1s', for = '4s', kind = 'prepare', to = 3 }}\n\
         [[fault]]\ndrop = {{ at = '1s', for = '4s', kind = 'entries', to = 3 }}\n\
         [[change]]\nlead = {{ at = '1500ms', node = 3 }}"
    );
    let shorter = Lie::Settings(|_, timeouts| timeouts.view_change = Nanos::from_millis(200));
    assert_reported(&blocked, shorter, ("QueueMoves", "idle primary"));
}

#[test]
fn a_command_that_is_admitted_beside_a_full_outbox_is_reported() {
    let smaller = Lie::Settings(|limits, _| limits.outbox_bytes_max = 20);
    assert_reported(SILENT_SINK, smaller, ("Bounded", "full outbox"));
}

#[test]
fn a_query_that_is_given_up_early_or_late_is_reported() {
    let down = "[[group]]\nkind = 'register'\n[[fault]]\ncut = { at = '1s', for = '4s', from = [1], to = [2, 3] }\n\
                [[fault]]\ncut = { at = '1s', for = '4s', from = [2], to = [3] }";
    let longer = Lie::Settings(|_, timeouts| timeouts.abdicate = Nanos::from_secs(9));
    assert_reported(down, longer, ("QueryTimely", "answered Busy"));
    let shorter = Lie::Settings(|_, timeouts| timeouts.abdicate = Nanos::from_secs(1));
    assert_reported(down, shorter, ("QueryTimely", "still waits"));
}

#[test]
fn a_command_that_is_admitted_above_its_limit_is_reported() {
    let shorter = Lie::Settings(|limits, _| limits.command_bytes_max = 1);
    assert_reported(QUIET, shorter, ("RefusalJustified", "too long"));
}

#[test]
fn an_attempt_that_times_out_early_is_reported() {
    let longer = Lie::Settings(|_, timeouts| timeouts.attempt = Nanos::from_secs(1));
    assert_reported(SILENT_SINK, longer, ("LeaseHolds", "to have another"));
}

#[test]
fn a_retry_that_waits_although_there_is_room_is_reported() {
    let more = Lie::Settings(|limits, _| limits.side_effects_max = 64);
    assert_reported(&format!("side_effects = 1\n{SILENT_SINK}"), more, ("BackoffHolds", "still waits"));
}

#[test]
fn a_result_that_no_executor_gave_is_reported() {
    let shorter = Lie::Settings(|limits, _| limits.batch_bytes_max = 65);
    assert_reported(SILENT_SINK, shorter, ("ResultIsTrue", "came in time"));
}

#[test]
fn a_read_without_confirmations_is_reported() {
    let unconfirmed = Lie::Hides(|effect| {
        matches!(
            effect,
            NodeEffect::Send {
                message: PeerMessage::Group { body: GroupMessage::Vsr(VsrMessage::ViewConfirmed { .. }), .. },
                ..
            }
        )
    });
    assert_reported(QUIET, unconfirmed, ("ReadConfirmed", "majority"));
}
