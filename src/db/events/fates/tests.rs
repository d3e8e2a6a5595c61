//! Fates under schema 2. Every check also restores a snapshot and compares it with the state.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::EventStatus;
use super::EventStatus::{
    Buffered, Cancelled, Dead, Discarded, Dropped, Expired, Filtered, Open, Processed, Ready, Scheduled,
    Skipped,
};
use crate::events::tests::{Fixture, event, name, options, settlement};
use crate::events::{
    Disposition, Due, EventName, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, Expires,
    GroupOptions, MemberId, Mode, NamedEvents, NewEvent, Published, Rule, SettleNotes, Settlement, Start,
    Succession, TopicConfig, snapshot,
};
use crate::model::PartitionName;
use chronon_core::codec;
use chronon_core::types::{Blob, Nanos};

fn tracking(kept_max: u64, config: TopicConfig) -> Fixture {
    let mut fixture = Fixture::keeping(kept_max, config);
    fixture.upgrade();
    fixture
}

impl Fixture {
    pub(in crate::events) fn extended(
        &mut self,
        command: EventsCommand,
    ) -> Result<EventsAnswer, EventsError> {
        let moment = self.moment();
        self.state
            .apply(command.body().as_slice(), 0, moment)
            .map(|answer| codec::decode(&answer).expect("an answer"))
    }

    fn named(&self, event: EventName) -> NamedEvents {
        assert!(snapshot::resumes_anywhere(&self.state));
        assert_eq!(self.restored(), self.state);
        match self.state.view(&EventsQuery::Named { topic: "t".into(), event }) {
            EventsView::Named(named) => named,
            other => panic!("{other:?}"),
        }
    }

    /// The status of the first event of an id, and of its deliveries.
    fn fate(&self, id: &str) -> (EventStatus, Vec<EventStatus>) {
        let statuses = self.named(name(id)).events.remove(0).statuses;
        (statuses.event, statuses.deliveries)
    }

    fn all(&self, id: &str) -> Vec<(u64, EventStatus)> {
        self.named(name(id)).events.iter().map(|report| (report.view.offset, report.statuses.event)).collect()
    }

    fn end(&mut self, group: &str, seq: u64, disposition: Disposition) {
        self.settle(group, 1, vec![settlement(seq, 1, disposition)]).expect("a member");
    }

    fn give_up(&mut self, group: &str, seq: u64) {
        self.end(group, seq, Disposition::Term { why: "no".to_string() });
    }

    fn leave_out(&mut self, group: &str) {
        let grant = self.deliveries(group, 1)[0].grant;
        let settlement = Settlement { granted: grant.op, ..settlement(grant.seq, 1, Disposition::Ack) };
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let settlements = vec![settlement];
        let settle = EventsCommand::Settle {
            topic,
            group,
            member: MemberId(1),
            settlements,
            after: None,
            notes: SettleNotes { filtered: vec![true], ..SettleNotes::default() },
        };
        self.extended(settle).expect("a member");
    }

    fn send(&mut self, event: NewEvent) {
        self.ask(EventsCommand::Publish { topic: "t".into(), events: vec![event] }).expect("a topic");
    }

    fn evict_all(&mut self) {
        let retain = EventsCommand::Retain { topic: "t".into(), age: None, bytes: None, below: Some(99) };
        self.ask(retain).expect("a topic");
    }

    fn cancel_all(&mut self, id: &str) -> Result<EventsAnswer, EventsError> {
        self.extended(EventsCommand::Cancel { topic: "t".into(), event: name(id) })
    }

    fn replace(&mut self, event: NewEvent) -> (Published, Vec<u64>) {
        match self.extended(EventsCommand::Replace { topic: "t".into(), event, rearms: false }) {
            Ok(EventsAnswer::Replaced { published, cancelled }) => (published, cancelled),
            other => panic!("{other:?}"),
        }
    }
}

fn duplicate(id: &str, due: Due) -> NewEvent {
    NewEvent { allow_duplicate: true, ..event(id, "", due) }
}

#[test]
fn only_an_acknowledged_event_is_processed_before_and_after_it_leaves_the_backlog() {
    let mut fixture = tracking(10, TopicConfig { dead_max: 1, ..TopicConfig::default() });
    fixture.publish("skipped", "", Due::In(0));
    fixture.attach("g", 1, 10, GroupOptions { start: Start::Latest, ..options(Mode::Shared) });
    for id in ["filtered", "processed", "dropped", "discarded"] {
        fixture.publish(id, "", Due::In(0));
    }
    assert_eq!(fixture.fate("filtered"), (Ready, vec![Open]));
    fixture.leave_out("g");
    fixture.end("g", 2, Disposition::Ack);
    fixture.give_up("g", 3);
    assert_eq!(fixture.fate("dropped"), (Dead, vec![Dead]));
    fixture.give_up("g", 4);
    let discard = EventsCommand::Discard { topic: "t".into(), group: "g".to_string(), letters: vec![4] };
    fixture.ask(discard).expect("a group");
    let statuses = [Skipped, Filtered, Processed, Dropped, Discarded];
    for status in statuses {
        assert_eq!(fixture.fate(status.word()), (status, vec![status]));
    }
    fixture.evict_all();
    assert_eq!(fixture.fate("skipped"), (Expired, vec![]), "it waited for a group until retention ended");
    for status in &statuses[1..] {
        assert_eq!(fixture.fate(status.word()), (*status, vec![]));
    }
}

#[test]
fn a_failure_in_one_group_outranks_an_acknowledgement_in_another() {
    assert_eq!(EventStatus::of_deliveries(&[Processed, Dropped]), Dropped);
    assert_eq!(EventStatus::of_deliveries(&[Filtered, Processed, Skipped]), Processed);
    assert_eq!(EventStatus::of_deliveries(&[Dead, Buffered]), Ready);
    assert_eq!(EventStatus::of_deliveries(&[]), Ready);
}

#[test]
fn a_dead_letter_that_retention_removes_is_dropped() {
    let config = TopicConfig { expires_unsettled: true, ..TopicConfig::default() };
    let mut fixture = tracking(10, config);
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.publish("a", "", Due::In(0));
    fixture.give_up("g", 0);
    fixture.evict_all();
    assert_eq!(fixture.fate("a"), (Expired, vec![]));
}

#[test]
fn a_seek_skips_what_was_open_and_keeps_what_was_acknowledged() {
    let mut fixture = tracking(10, TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.publish("done", "", Due::In(0));
    fixture.publish("open", "", Due::In(0));
    fixture.end("g", 0, Disposition::Ack);
    let seek = |to| EventsCommand::Seek { topic: "t".into(), group: "g".to_string(), to };
    fixture.ask(seek(Start::Latest)).expect("a group");
    assert_eq!(
        (fixture.fate("done"), fixture.fate("open")),
        ((Processed, vec![Processed]), (Skipped, vec![Skipped]))
    );
    fixture.ask(seek(Start::Earliest)).expect("a group");
    assert_eq!(fixture.fate("done"), (Ready, vec![Open]));
    fixture.ask(seek(Start::Latest)).expect("a group");
    fixture.evict_all();
    assert_eq!((fixture.fate("done").0, fixture.fate("open").0), (Processed, Skipped));
}

#[test]
fn an_acknowledgement_outlives_its_group_and_the_time_to_live() {
    let mut fixture = tracking(10, TopicConfig::default());
    fixture.attach("g", 1, 10, options(Mode::Shared));
    fixture.send(NewEvent { expires: Some(Expires::After(100)), ..event("a", "", Due::In(0)) });
    fixture.end("g", 0, Disposition::Ack);
    let delete = EventsCommand::DeleteGroup { topic: "t".into(), group: "g".to_string(), force: true };
    fixture.ask(delete).expect("a group");
    fixture.pass(200);
    assert_eq!(fixture.fate("a"), (Processed, vec![]));
}

#[test]
fn a_cancel_removes_every_scheduled_event_with_the_id_even_from_schema_1() {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.publish("a", "", Due::In(0));
    fixture.send(duplicate("a", Due::In(5000)));
    assert_eq!(fixture.cancel_all("a"), Err(EventsError::Malformed));
    assert_eq!(fixture.all("a"), [(0, Ready)]);
    fixture.upgrade();
    fixture.send(duplicate("a", Due::In(6000)));
    assert_eq!(fixture.all("a"), [(2, Scheduled), (1, Scheduled), (0, Ready)]);
    assert_eq!(fixture.cancel_all("a"), Ok(EventsAnswer::Cancelled(vec![2, 1])));
    assert_eq!(fixture.all("a"), [(2, Cancelled), (1, Cancelled), (0, Ready)]);
    assert_eq!(fixture.cancel_all("a"), Ok(EventsAnswer::Cancelled(vec![])));
}

#[test]
fn finished_duplicates_are_forgotten_after_the_window() {
    let mut fixture =
        tracking(0, TopicConfig { dedup_window: Nanos::from_secs(1), ..TopicConfig::default() });
    fixture.publish("a", "", Due::In(9000));
    fixture.send(duplicate("a", Due::In(9000)));
    fixture.cancel_all("a").expect("a topic");
    fixture.pass(1500);
    fixture.publish("b", "", Due::In(0));
    assert_eq!(fixture.all("a"), []);
}

#[test]
fn a_replacement_takes_over_the_id_and_never_fires_twice() {
    let mut fixture = tracking(10, TopicConfig { payload_bytes_max: 4, ..TopicConfig::default() });
    fixture.publish("a", "", Due::At(5000));
    let too_long = NewEvent { payload: Blob::from(vec![0; 5]), ..event("a", "", Due::At(2000)) };
    assert!(matches!(fixture.replace(too_long), (Published::Refused(_), _)));
    assert_eq!(fixture.all("a"), [(0, Scheduled)]);
    let accepted = Published::Accepted { offset: 1, due_ms: 2000 };
    assert_eq!(fixture.replace(event("a", "", Due::At(2000))), (accepted, vec![0]));
    assert_eq!(fixture.publish("a", "", Due::In(0)), Published::Duplicate { offset: 1 });
    fixture.pass(9000);
    assert_eq!(fixture.all("a"), [(1, Ready), (0, Cancelled)]);
    assert_eq!(fixture.replace(event("a", "", Due::At(2000))), (Published::Duplicate { offset: 1 }, vec![]));
}

#[test]
fn an_id_counts_as_cancelled_only_while_all_its_events_are() {
    let mut fixture = tracking(10, TopicConfig::default());
    let cancelled = |fixture: &Fixture| {
        fixture.state.view(&EventsQuery::Cancelled { topic: "t".into(), offsets: vec![0] })
    };
    fixture.publish("a", "", Due::At(5000));
    assert_eq!(cancelled(&fixture), EventsView::Cancelled(vec![]));
    fixture.cancel_all("a").expect("a topic");
    assert_eq!(cancelled(&fixture), EventsView::Cancelled(vec![0]));
    fixture.send(duplicate("a", Due::At(5000)));
    assert_eq!(cancelled(&fixture), EventsView::Cancelled(vec![]));
}

#[test]
fn a_time_to_live_moves_with_its_event_and_an_expiry_time_does_not() {
    let mut fixture = tracking(10, TopicConfig::default());
    fixture.attach("g", 1, 0, options(Mode::Shared));
    fixture.send(NewEvent { expires: Some(Expires::After(100)), ..event("ttl", "", Due::At(2000)) });
    fixture.send(NewEvent { expires: Some(Expires::At(2100)), ..event("fixed", "", Due::At(2000)) });
    let mut reschedule = |id, offset, ttl_ms| {
        let topic = PartitionName::from("t");
        let event = name(id);
        let due = Due::At(3000);
        fixture.extended(EventsCommand::Reschedule { topic, event, offset, due, ttl_ms }).map(|_| ())
    };
    assert_eq!(reschedule("ttl", 0, Some(100)), Ok(()));
    assert_eq!(reschedule("fixed", 1, None), Err(EventsError::ExpiresEarlier(2100)));
    assert_eq!(reschedule("ttl", 1, None), Err(EventsError::UnknownEvent("ttl".to_string())));
    fixture.pass(2099);
    assert_eq!(fixture.fate("ttl"), (Ready, vec![Buffered]));
    fixture.pass(1);
    assert_eq!(fixture.fate("ttl"), (Expired, vec![Expired]));
}

#[test]
fn a_scheduled_event_with_a_partition_key_is_found_by_its_bare_id() {
    let mut fixture = tracking(10, TopicConfig::default());
    let keyed = EventName { partition_key: "u".to_string(), ..name("a") };
    fixture.send(NewEvent { name: keyed.clone(), ..event("a", "", Due::At(2000)) });
    let reschedule =
        EventsCommand::RescheduleHolder { topic: "t".into(), event: keyed.clone(), due: Due::At(3000) };
    fixture.ask(reschedule).expect("it is scheduled");
    assert_eq!(fixture.named(name("a")).under_other_keys.len(), 1);
    assert_eq!(fixture.named(keyed).under_other_keys, []);
    fixture.pass(2000);
    assert_eq!(fixture.named(name("a")).under_other_keys, []);
}

#[test]
fn a_changed_schedule_stays_paused_and_a_stale_change_is_refused() {
    let mut fixture = tracking(10, TopicConfig::default());
    let recur = |revision| {
        let topic = PartitionName::from("t");
        let schedule = "s".to_string();
        let rule = Rule::Every { ms: 1000 };
        EventsCommand::Recur {
            topic,
            schedule,
            rule,
            event: event("s", "", Due::In(0)),
            succession: Succession::KeepsPause(revision),
        }
    };
    let Ok(EventsAnswer::Recurs { revision, .. }) = fixture.extended(recur(None)) else {
        panic!("no schedule")
    };
    let pause = EventsCommand::Pause { topic: "t".into(), schedule: "s".to_string(), pauses: true };
    fixture.ask(pause).expect("a schedule");
    assert_eq!(fixture.extended(recur(Some(revision))), Err(EventsError::StalePlan("s".to_string())));
    fixture.extended(recur(None)).expect("a schedule");
    let seen = fixture.state.view(&EventsQuery::Recurring { topic: "t".into() });
    assert!(matches!(&seen, EventsView::Recurring(rows) if rows[0].is_paused), "{seen:?}");
}
