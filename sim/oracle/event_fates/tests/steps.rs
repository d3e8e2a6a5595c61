//! Tests of the checks on each log entry. The oracle reads one history, and then gets the state of
//! a slightly different one, as a bug in the application would produce it.

use chronon_core::kernel::Schema;
use chronon_core::types::{Entry, Nanos, Op};
use chronon_db::events::{
    Disposition, Due, EventsAnswer, EventsCommand, EventsError, GroupOptions, Mode, SettleNotes, Settlement,
    TopicConfig,
};
use chronon_db::model::Retention;

use super::{ANNE, MS, group, name_of, new_event, options, topic};
use crate::oracle::event_fates::steps::ranges;
use crate::oracle::event_fates::{Compared, Ledger};
use crate::scenario::{nodes_up_to, quiet_run};
use crate::workload::scripted::Scripted;

/// A command, or a wake-up, with its time in milliseconds.
type Line = (u64, Option<EventsCommand>);

fn run(scripted: &mut Scripted, (ms, command): &Line) -> Entry {
    match command {
        Some(command) => scripted.execute(ms * MS, command.body().as_slice()).0,
        None => scripted.wake(ms * MS),
    }
}

/// Returns the invariant that breaks if the application behaves as if line `place` of `history` had
/// been `instead`. The oracle must accept the history itself.
fn broken_by(history: &[Line], place: usize, instead: Line) -> Option<&'static str> {
    let init = &quiet_run(&nodes_up_to(1), &["events"]).groups[0];
    let mut told = Scripted::new(init);
    let mut real = Scripted::new(init);
    let mut ledger = Ledger::new(init);
    let compared = &mut Compared::default();
    real.activate(0, Schema(3));
    let activation = told.activate(0, Schema(3));
    for entry in [&told.registration, &activation] {
        assert_eq!(name_of(ledger.apply(entry, compared)), None);
    }
    let mut misled = ledger.clone();
    let mut broken = None;
    for (index, line) in history.iter().enumerate() {
        let entry = run(&mut told, line);
        assert_eq!(name_of(ledger.apply(&entry, compared)), None, "line {index}");
        let other = run(&mut real, if index == place { &instead } else { line });
        broken =
            broken.or_else(|| name_of(misled.apply(if index > place { &other } else { &entry }, compared)));
        if index == place {
            misled.executor = real.executor.clone();
        }
    }
    broken.or_else(|| name_of(misled.audit(compared)))
}

fn open(change: fn(&mut TopicConfig)) -> Line {
    let mut config = TopicConfig { revision: 1, ..TopicConfig::default() };
    change(&mut config);
    (1, Some(EventsCommand::Open { topic: topic(), config, id: 1 }))
}

fn attach(credits: u32) -> Line {
    let ack_timeout = Nanos::from_millis(500);
    let rest = Nanos::from_millis(100);
    let options =
        GroupOptions { ack_timeout, rest, rest_max: rest, attempts_max: 0, ..options(Mode::Shared) };
    let topic = topic();
    let group = group();
    let lease = Nanos::from_secs(10);
    (
        2,
        Some(EventsCommand::Attach {
            topic,
            group,
            options,
            insists: false,
            member: ANNE,
            credits,
            lease,
            worker: None,
        }),
    )
}

fn publish(ms: u64, id: &str, delay_ms: u64) -> Line {
    (
        ms,
        Some(EventsCommand::Publish { topic: topic(), events: vec![new_event(id, Due::In(delay_ms), None)] }),
    )
}

/// Settles the first event, which op 5 granted.
fn settle(ms: u64, disposition: Disposition) -> Line {
    let settlements = vec![Settlement { seq: 0, attempt: 1, granted: Op::new(5), disposition }];
    (
        ms,
        Some(EventsCommand::Settle {
            topic: topic(),
            group: group(),
            member: ANNE,
            settlements,
            after: None,
            notes: SettleNotes::default(),
        }),
    )
}

#[test]
fn an_early_or_late_ack_deadline_is_reported() {
    let history =
        [open(|_| {}), attach(1), publish(20, "a", 0), settle(30, Disposition::InProgress), (99, None)];
    for ms in [29, 31] {
        assert_eq!(broken_by(&history, 3, settle(ms, Disposition::InProgress)), Some("LeaseHolds"));
    }
}

#[test]
fn a_short_or_long_backoff_is_reported() {
    let nack = |ms| settle(ms, Disposition::Nack { rest: None, why: String::new() });
    let history = [open(|_| {}), attach(1), publish(20, "a", 0), nack(30), (99, None), (200, None)];
    for ms in [29, 31] {
        assert_eq!(broken_by(&history, 3, nack(ms)), Some("BackoffHolds"));
    }
}

#[test]
fn an_unused_credit_is_reported() {
    let history = [open(|_| {}), attach(2), publish(20, "a", 0), publish(21, "b", 0)];
    assert_eq!(broken_by(&history, 1, attach(1)), Some("CreditUsed"));
}

#[test]
fn another_setting_is_reported() {
    let history = [open(|_| {}), attach(1)];
    assert_eq!(
        broken_by(&history, 0, open(|config| config.retention = Retention::Queue(3))),
        Some("SettingsHold")
    );
}

#[test]
fn an_event_that_is_removed_within_the_limits_is_reported() {
    let retain = |below| (40, Some(EventsCommand::Retain { topic: topic(), age: None, bytes: None, below }));
    let acked = [open(|_| {}), attach(1), publish(20, "a", 0), settle(30, Disposition::Ack)];
    let history = [&acked[..], &[retain(Some(0)), (50, None)]].concat();
    assert_eq!(broken_by(&history, 4, retain(Some(1))), Some("RetentionHolds"));
}

#[test]
fn the_ready_order_comes_from_the_history() {
    let history = [open(|_| {}), publish(10, "a", 100), publish(11, "b", 200), (500, None)];
    assert_eq!(broken_by(&history, 2, publish(11, "b", 50)), Some("FireOnce"));
}

#[test]
fn a_value_is_refused_exactly_outside_its_range() {
    let verdict = |credits, result| {
        let command = attach(credits).1.expect("a command");
        name_of(ranges::check(&(command, result), |_| false))
    };
    let refused = || Err(EventsError::OutOfRange { what: String::new(), allowed: String::new() });
    let accepted = || Ok(EventsAnswer::GroupMade);
    assert_eq!([verdict(10_000, accepted()), verdict(10_001, refused())], [None; 2]);
    assert_eq!([verdict(10_000, refused()), verdict(10_001, accepted())], [Some("RefusalJustified"); 2]);
}
