//! Tests that the event oracle names each violated invariant and accepts correct histories.

mod answers;
mod backups;
mod claims;
mod generations;
mod late;
mod logs;
mod plans;
mod sources;
mod steps;

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::types::{Nanos, Op, Timestamp};
use chronon_db::events::{
    DeadLetter, Deliveries, Delivery, DeliveryState, Disposition, Due, EventState, EventView, EventsAnswer,
    EventsCommand, EventsQuery, EventsView, Expires, GrantId, GroupOptions, GroupView, KeptFrom, KeptView,
    MemberId, Mode, PartitionView, Published, RecurringView, SettleNotes, Settled, Settlement, Start, Stored,
    TopicConfig,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::broken::Broken;
use super::mixes::samples::{ANNE, BERT, MS, name, new_event};
use super::model::Model;

/// A scripted history of one topic with one consumer group, at one entry per millisecond.
pub(super) struct Script {
    model: Model,
    compared: Compared,
    pub(super) ms: u64,
    /// The time at which each event was accepted, by offset.
    accepted: SortedMap<u64, u64>,
}

impl Script {
    /// Creates a topic with a deduplication window of one second. Its consumer group has two
    /// members, each with two credits and a lease of ten seconds.
    pub(super) fn new(mode: Mode) -> Self {
        let mut script = Self {
            model: Model::default(),
            compared: Compared::default(),
            ms: 1000,
            accepted: SortedMap::new(),
        };
        let config = TopicConfig { revision: 1, dedup_window: Nanos::from_secs(1), ..TopicConfig::default() };
        assert_eq!(
            script.does(EventsCommand::Open { topic: topic(), config, id: 1 }, EventsAnswer::Opened),
            None
        );
        for member in [ANNE, BERT] {
            let attach = EventsCommand::Attach {
                topic: topic(),
                group: group(),
                options: options(mode),
                insists: true,
                member,
                credits: 2,
                lease: Nanos::from_secs(10),
                worker: None,
            };
            let attached = EventsAnswer::Attached { options: options(mode), open: Deliveries::default() };
            assert_eq!(script.does(attach, attached), None);
        }
        script
    }

    /// Returns the current op.
    pub(super) fn op(&self) -> Op {
        Op::new(self.ms)
    }

    pub(super) fn entry(&mut self, at_ms: u64, wakes: bool) {
        self.ms = at_ms;
        let now = Timestamp::from_nanos(at_ms * MS);
        self.model.entry(self.op(), now, wakes, &mut self.compared);
        if wakes {
            self.model.woken(None);
        }
    }

    pub(super) fn does(&mut self, command: EventsCommand, answer: EventsAnswer) -> Option<&'static str> {
        self.entry(self.ms + 1, false);
        name_of(self.model.command(0, (command, Ok(answer)), &mut self.compared))
    }

    pub(super) fn publishes(&mut self, id: &str, due: Due, result: Published) -> Option<&'static str> {
        self.publishes_for(id, due, None, result)
    }

    fn publishes_for(
        &mut self,
        id: &str,
        due: Due,
        expires: Option<Expires>,
        result: Published,
    ) -> Option<&'static str> {
        if let Published::Accepted { offset, .. } = result {
            self.accepted.insert(offset, self.ms + 1);
        }
        let events = vec![new_event(id, due, expires)];
        self.does(EventsCommand::Publish { topic: topic(), events }, EventsAnswer::Published(vec![result]))
    }

    /// Publishes an event that is due at once.
    pub(super) fn accepts(&mut self, id: &str, offset: u64) {
        let due_ms = (self.ms + 1) as i64;
        assert_eq!(self.publishes(id, Due::In(0), Published::Accepted { offset, due_ms }), None);
    }

    /// Publishes an event that is due in the future.
    pub(super) fn schedules(&mut self, id: &str, offset: u64, due_ms: i64) {
        assert_eq!(self.publishes(id, Due::At(due_ms), Published::Accepted { offset, due_ms }), None);
    }

    pub(super) fn settles(
        &mut self,
        member: MemberId,
        settlements: Vec<Settlement>,
        granted: Vec<Delivery>,
    ) -> Option<&'static str> {
        let results = vec![Settled::Done; settlements.len()];
        let after = GrantId::default();
        let settle = EventsCommand::Settle {
            topic: topic(),
            group: group(),
            member,
            settlements,
            after: Some(after),
            notes: SettleNotes::default(),
        };
        let granted = Deliveries { deliveries: granted, more: false };
        self.does(settle, EventsAnswer::Settled { results, granted, floor: 0, in_hand: after })
    }

    /// Grants a delivery to a member in the next entry.
    pub(super) fn grants(
        &mut self,
        member: MemberId,
        (seq, offset): (u64, u64),
        attempt: u32,
    ) -> Option<&'static str> {
        let grant = GrantId { op: Op::new(self.ms + 1), seq };
        let until = Timestamp::from_nanos((self.ms + 500) * MS);
        let delivery = Delivery { grant, attempt, until, offset, due_ms: 0, stored: stored(0) };
        self.settles(member, Vec::new(), vec![delivery])
    }

    pub(super) fn acks(&mut self, member: MemberId, seq: u64, attempt: u32) -> Option<&'static str> {
        let granted = Op::new(self.ms + 1);
        let disposition = Disposition::Ack;
        self.settles(member, vec![Settlement { seq, attempt, granted, disposition }], Vec::new())
    }

    /// Audits the reported state `seen`. Returns the violated invariant, if any.
    pub(super) fn shows(&mut self, seen: &Seen<'_>) -> Option<&'static str> {
        let accepted = &self.accepted;
        let ask = |question| match question {
            EventsQuery::Partition { .. } => EventsView::Partition(seen.partition()),
            EventsQuery::Event { event, .. } => {
                let found = seen.events.iter().find(|(id, ..)| name(id) == event);
                EventsView::Event(found.map(|(_, offset, state, delivery)| EventView {
                    offset: *offset,
                    accepted_at: Timestamp::default(),
                    state: *state,
                    open: None,
                    deliveries: delivery.iter().map(|state| (group(), state.clone())).collect(),
                }))
            }
            EventsQuery::AllUnplanned => EventsView::Recurring(seen.unplanned.clone()),
            EventsQuery::Kept { from, .. } => {
                let mut rows = seen.kept.clone();
                for row in &mut rows {
                    row.stored = accepted.get(&row.offset).copied().map_or(row.stored, stored);
                }
                if let KeptFrom::Time(at) = from {
                    rows.retain(|row| row.at >= seen.found_from.unwrap_or(at));
                }
                EventsView::Kept { rows, is_end: true, statuses: Vec::new() }
            }
            other => panic!("unexpected query {other:?}"),
        };
        name_of(self.model.audit(ask, &mut self.compared))
    }
}

/// The state that a partition reports.
pub(super) struct Seen<'a> {
    events: Vec<(&'a str, u64, EventState, Option<DeliveryState>)>,
    next_seq: u64,
    scheduled: u64,
    floor: u64,
    members: u32,
    is_paused: bool,
    kept: Vec<KeptView>,
    unplanned: Vec<RecurringView>,
    /// If set, a listing by time starts here instead of at the requested time.
    found_from: Option<Timestamp>,
}

impl<'a> Seen<'a> {
    pub(super) fn of(events: Vec<(&'a str, u64, EventState, Option<DeliveryState>)>) -> Self {
        let is_scheduled = |state: &EventState| *state == EventState::Scheduled;
        let scheduled = events.iter().filter(|(_, _, state, _)| is_scheduled(state)).count() as u64;
        let is_cancelled = |state: &EventState| *state == EventState::Cancelled;
        let cancelled = events.iter().filter(|(_, _, state, _)| is_cancelled(state)).count() as u64;
        let next_seq = events.len() as u64 - scheduled - cancelled;
        let kept = events.iter().filter_map(|(_, offset, state, _)| match *state {
            EventState::Ready { seq } | EventState::Expired { seq } => Some(kept(seq, *offset)),
            EventState::Scheduled | EventState::Settled | EventState::Cancelled => None,
        });
        let mut kept: Vec<KeptView> = kept.collect();
        kept.order_by_key(|row| row.seq);
        Self {
            events,
            next_seq,
            scheduled,
            floor: 0,
            members: 2,
            is_paused: false,
            kept,
            unplanned: Vec::new(),
            found_from: None,
        }
    }

    /// Reports that this schedule needs a plan.
    pub(super) fn that_wants(self, plan: RecurringView) -> Self {
        Self { unplanned: vec![plan], ..self }
    }

    /// Reports the group as paused.
    pub(super) fn of_paused(self) -> Self {
        Self { is_paused: true, ..self }
    }

    fn partition(&self) -> PartitionView {
        let group = GroupView {
            name: group(),
            options: options(Mode::Shared),
            is_paused: self.is_paused,
            floor: self.floor,
            lag: 0,
            open: 0,
            resting: 0,
            dead: 0,
            dead_dropped: 0,
            expired: 0,
            members: self.members,
        };
        PartitionView {
            ids_since: None,
            config: TopicConfig::default(),
            next_offset: self.events.len() as u64,
            next_seq: self.next_seq,
            scheduled: self.scheduled,
            ready: 0,
            kept: self.kept.len() as u64,
            kept_bytes: 0,
            first_seq: self.kept.first().map_or(self.next_seq, |row| row.seq),
            ids: 0,
            groups: vec![group],
        }
    }
}

/// Returns a retained event that became ready long after it was due.
fn kept(seq: u64, offset: u64) -> KeptView {
    let at = Timestamp::from_nanos((1_000_000 + seq) * MS);
    KeptView { seq, offset, due_ms: 0, at, stored: stored(0), ended: false, delivery: None }
}

fn name_of(judged: Result<(), Broken>) -> Option<&'static str> {
    judged.err().map(|broken| broken.invariant)
}

pub(super) fn topic() -> PartitionName {
    "t".into()
}

pub(super) fn group() -> String {
    "g".to_owned()
}

pub(super) fn options(mode: Mode) -> GroupOptions {
    GroupOptions {
        mode,
        start: Start::Earliest,
        ack_timeout: Nanos::from_millis(500),
        attempts_max: 2,
        rest: Nanos::default(),
        rest_max: Nanos::default(),
        filter: Vec::new(),
    }
}

pub(super) fn processing(member: MemberId, attempt: u32, until_ms: u64) -> Option<DeliveryState> {
    Some(DeliveryState::Processing { member, attempt, until: Timestamp::from_nanos(until_ms * MS) })
}

fn rests(attempts: u32) -> Option<DeliveryState> {
    let until = Timestamp::from_nanos(9000 * MS);
    Some(DeliveryState::FailedRetryable { attempts, until, why: String::new() })
}

fn dead() -> Option<DeliveryState> {
    let letter = DeadLetter { attempts: 2, at: Timestamp::default(), why: String::new() };
    Some(DeliveryState::FailedTerminal(letter))
}

pub(super) fn ready(seq: u64) -> EventState {
    EventState::Ready { seq }
}

/// Returns the log position of an event accepted in the entry of millisecond `ms`.
pub(super) const fn stored(ms: u64) -> Stored {
    Stored { op: Op::new(ms), index: 0, item: 0 }
}

#[test]
fn a_correct_history_is_accepted() {
    let mut script = Script::new(Mode::Shared);
    script.schedules("a", 0, 1500);
    script.accepts("b", 1);
    assert_eq!(script.grants(ANNE, (0, 1), 1), None);
    let until = script.ms + 500;
    let waits = ("a", 0, EventState::Scheduled, None);
    assert_eq!(script.shows(&Seen::of(vec![waits, ("b", 1, ready(0), processing(ANNE, 1, until))])), None);
    assert_eq!(script.acks(ANNE, 0, 1), None);
    script.entry(1500, true);
    assert_eq!(script.grants(BERT, (1, 0), 1), None);
    let done = ("b", 1, EventState::Settled, None);
    assert_eq!(script.shows(&Seen::of(vec![("a", 0, ready(1), processing(BERT, 1, 2001)), done])), None);
    // Anne's lease expires. Bert renews his, but his delivery times out.
    script.entry(5000, false);
    assert_eq!(script.settles(BERT, Vec::new(), Vec::new()), None);
    script.entry(11_500, true);
    assert_eq!(script.grants(BERT, (1, 0), 2), None);
    let again = ("a", 0, ready(1), processing(BERT, 2, 12_000));
    assert_eq!(
        script.shows(&Seen { members: 1, ..Seen::of(vec![again, ("b", 1, EventState::Settled, None)]) }),
        None
    );
}

#[test]
fn an_event_is_accepted_and_becomes_ready_once() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let due_ms = (script.ms + 1) as i64;
    let result = Published::Accepted { offset: 7, due_ms };
    assert_eq!(script.publishes("b", Due::In(0), result), Some("FireOnce"), "an offset is left out");

    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    assert_eq!(script.grants(BERT, (1, 0), 1), Some("FireOnce"), "it is ready in two places");
}

#[test]
fn no_event_fires_early() {
    let mut script = Script::new(Mode::Shared);
    let early = Published::Accepted { offset: 0, due_ms: 1400 };
    assert_eq!(
        script.publishes("a", Due::At(1500), early),
        Some("NeverEarly"),
        "the event is reported as due early"
    );

    let mut script = Script::new(Mode::Shared);
    script.schedules("a", 0, 1500);
    assert_eq!(script.grants(ANNE, (0, 0), 1), Some("NeverEarly"), "the event is granted early");

    let mut script = Script::new(Mode::Shared);
    script.schedules("a", 0, 1500);
    let seen = Seen::of(vec![("a", 0, ready(0), Some(DeliveryState::Buffered))]);
    assert_eq!(script.shows(&seen), Some("NeverEarly"), "the event is ready early");
}

#[test]
fn scheduled_events_become_ready_in_due_order() {
    let mut script = Script::new(Mode::Shared);
    script.schedules("a", 0, 1600);
    script.schedules("b", 1, 1500);
    script.entry(1700, true);
    assert_eq!(script.grants(ANNE, (0, 0), 1), None);
    assert_eq!(script.grants(ANNE, (1, 1), 1), Some("FireBounded"));
}

#[test]
fn a_cancelled_event_stays_cancelled() {
    let cancelled = || {
        let mut script = Script::new(Mode::Shared);
        script.schedules("a", 0, 1500);
        let cancel = EventsCommand::CancelHolder { topic: topic(), event: name("a") };
        assert_eq!(script.does(cancel, EventsAnswer::CancelledHolder { offset: 0 }), None);
        script.entry(1500, true);
        script
    };
    assert_eq!(cancelled().grants(ANNE, (0, 0), 1), Some("CancelWins"));
    let seen = Seen::of(vec![("a", 0, ready(0), Some(DeliveryState::Buffered))]);
    assert_eq!(cancelled().shows(&Seen { scheduled: 0, next_seq: 0, ..seen }), Some("CancelWins"));
    let cancel = EventsCommand::CancelHolder { topic: topic(), event: name("a") };
    let again = cancelled().does(cancel, EventsAnswer::CancelledHolder { offset: 0 });
    assert_eq!(again, Some("TerminalStays"));
    let event = name("a");
    let due = Due::At(9000);
    let put_off = EventsCommand::RescheduleHolder { topic: topic(), event, due };
    let put_off = cancelled().does(put_off, EventsAnswer::Rescheduled { offset: 0, due_ms: 9000 });
    assert_eq!(put_off, Some("TerminalStays"));
}

#[test]
fn a_cancel_affects_only_the_event_with_that_id() {
    let mut script = Script::new(Mode::Shared);
    script.schedules("a", 0, 1500);
    script.schedules("b", 1, 1500);
    let cancel = EventsCommand::CancelHolder { topic: topic(), event: name("a") };
    assert_eq!(script.does(cancel, EventsAnswer::CancelledHolder { offset: 1 }), Some("OwnerOnly"));
}

#[test]
fn no_event_disappears_silently() {
    let accepted = || {
        let mut script = Script::new(Mode::Shared);
        script.schedules("a", 0, 1500);
        script
    };
    let waits = || Seen::of(vec![("a", 0, EventState::Scheduled, None)]);
    assert_eq!(accepted().shows(&waits()), None);
    assert_eq!(
        accepted().shows(&Seen { scheduled: 0, ..waits() }),
        Some("NeverSilent"),
        "the event is not scheduled"
    );
    let mut script = accepted();
    script.entry(1500, true);
    assert_eq!(script.shows(&waits()), Some("NeverSilent"), "it was due, and is not ready");
    let mut script = accepted();
    script.entry(1490, false);
    let nameless = Seen { events: vec![("b", 0, EventState::Scheduled, None)], ..waits() };
    assert_eq!(script.shows(&nameless), Some("NeverSilent"), "the event's id is unknown");
    let mut script = accepted();
    script.entry(7000, false);
    script.model.healed();
    assert_eq!(script.shows(&waits()), Some("NeverSilent"), "the partition was never woken");
}

#[test]
fn a_scheduled_event_keeps_its_id_beyond_the_dedup_window() {
    let scheduled = || {
        let mut script = Script::new(Mode::Shared);
        script.schedules("a", 0, 9000);
        script.entry(5000, true);
        script
    };
    let nameless = Seen { events: vec![("b", 0, EventState::Scheduled, None)], ..Seen::of(Vec::new()) };
    assert_eq!(scheduled().shows(&Seen { scheduled: 1, ..nameless }), Some("NeverSilent"));
    let again = Published::Accepted { offset: 1, due_ms: 9000 };
    assert_eq!(scheduled().publishes("a", Due::At(9000), again), Some("DedupHolds"));
}

#[test]
fn a_group_finishes_only_acknowledged_events() {
    let shown_after = |acked: bool| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        assert_eq!(script.grants(ANNE, (0, 0), 1), None);
        if acked {
            assert_eq!(script.acks(ANNE, 0, 1), None);
        }
        script.shows(&Seen::of(vec![("a", 0, ready(0), Some(DeliveryState::Processed))]))
    };
    assert_eq!(shown_after(true), None);
    assert_eq!(shown_after(false), Some("NeverSilent"));
}

#[test]
fn an_event_ends_with_what_its_groups_have_acknowledged() {
    let ended_after = |acked: bool| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        assert_eq!(script.shows(&Seen::of(vec![("a", 0, ready(0), Some(DeliveryState::Buffered))])), None);
        assert_eq!(script.grants(ANNE, (0, 0), 1), None);
        if acked {
            assert_eq!(script.acks(ANNE, 0, 1), None);
        }
        script.shows(&Seen::of(vec![("a", 0, EventState::Settled, None)]))
    };
    assert_eq!(ended_after(true), None);
    assert_eq!(ended_after(false), Some("NeverSilent"));
}

#[test]
fn only_silent_members_expire() {
    let mut script = Script::new(Mode::Shared);
    assert_eq!(script.shows(&Seen { members: 1, ..Seen::of(Vec::new()) }), Some("NeverSilent"));
    script.entry(12_000, true);
    assert_eq!(script.shows(&Seen { members: 0, ..Seen::of(Vec::new()) }), None);
    assert_eq!(script.shows(&Seen::of(Vec::new())), Some("NeverSilent"));
}

#[test]
fn only_the_owner_of_the_current_attempt_settles_a_delivery() {
    let granted_twice = || {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        assert_eq!(script.grants(ANNE, (0, 0), 1), None);
        script.entry(1600, true);
        assert_eq!(script.grants(BERT, (0, 0), 2), None);
        script
    };
    assert_eq!(granted_twice().acks(BERT, 0, 2), None);
    assert_eq!(granted_twice().acks(ANNE, 0, 1), Some("OwnerOnly"), "an earlier attempt");
    assert_eq!(granted_twice().acks(ANNE, 0, 2), Some("OwnerOnly"), "another member owns the delivery");
    let mut script = granted_twice();
    assert_eq!(script.acks(BERT, 0, 2), None);
    assert_eq!(script.acks(BERT, 0, 2), Some("TerminalStays"), "twice");
    assert_eq!(granted_twice().grants(ANNE, (0, 0), 3), Some("TerminalStays"), "one attempt too many");
}

#[test]
fn a_delivery_times_out_at_its_deadline() {
    let seen_after = |wakes_at: u64| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        assert_eq!(script.grants(ANNE, (0, 0), 1), None);
        assert_eq!(script.shows(&Seen::of(vec![("a", 0, ready(0), processing(ANNE, 1, 1500))])), None);
        script.entry(wakes_at, true);
        script.shows(&Seen::of(vec![("a", 0, ready(0), rests(1))]))
    };
    assert_eq!(seen_after(1500), None);
    assert_eq!(seen_after(1499), Some("OwnerOnly"));
}

#[test]
fn event_states_never_move_backwards() {
    let then = |before: (EventState, Option<DeliveryState>), after: (EventState, Option<DeliveryState>)| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        assert_eq!(script.shows(&Seen::of(vec![("a", 0, before.0, before.1)])), None);
        script.shows(&Seen { next_seq: 1, scheduled: 0, ..Seen::of(vec![("a", 0, after.0, after.1)]) })
    };
    let buffered = || Some(DeliveryState::Buffered);
    assert_eq!(then((ready(0), dead()), (ready(0), dead())), None);
    assert_eq!(then((ready(0), dead()), (ready(0), buffered())), Some("TerminalStays"));
    assert_eq!(then((ready(0), rests(2)), (ready(0), rests(1))), Some("TerminalStays"));
    assert_eq!(then((ready(0), Some(DeliveryState::Skipped)), (ready(0), buffered())), Some("TerminalStays"));
    assert_eq!(then((ready(0), buffered()), (EventState::Scheduled, None)), Some("OwnerOnly"));
    assert_eq!(then((ready(0), buffered()), (EventState::Cancelled, None)), Some("OwnerOnly"));
}

#[test]
fn a_message_id_is_accepted_once() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let other = script.publishes("a", Due::In(0), Published::Duplicate { offset: 3 });
    assert_eq!(other, Some("DedupHolds"), "it is not that event");
    let due_ms = (script.ms + 1) as i64;
    let again = script.publishes("a", Due::In(0), Published::Accepted { offset: 1, due_ms });
    assert_eq!(again, Some("DedupHolds"), "it is accepted within the window");
}

#[test]
fn no_member_exceeds_its_credits() {
    let mut script = Script::new(Mode::Shared);
    (0..3).for_each(|offset| script.accepts(["a", "b", "c"][offset as usize], offset));
    let seen = |last| {
        let open = |id, seq| (id, seq, ready(seq), processing(ANNE, 1, 2000));
        Seen::of(vec![open("a", 0), open("b", 1), ("c", 2, ready(2), last)])
    };
    assert_eq!(script.shows(&seen(Some(DeliveryState::Buffered))), None);
    assert_eq!(script.shows(&seen(processing(ANNE, 1, 2000))), Some("CreditRespected"));
}

#[test]
fn the_floor_stays_below_unsettled_events() {
    let shown_with = |floor| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        script.shows(&Seen { floor, ..Seen::of(vec![("a", 0, ready(0), rests(1))]) })
    };
    assert_eq!(shown_with(0), None);
    assert_eq!(shown_with(1), Some("FloorContiguous"));
}

#[test]
fn one_event_per_ordering_key_is_in_flight() {
    let shown = |first: Option<DeliveryState>, mode| {
        let mut script = Script::new(mode);
        script.accepts("a", 0);
        script.accepts("b", 1);
        script
            .shows(&Seen::of(vec![("a", 0, ready(0), first), ("b", 1, ready(1), processing(ANNE, 1, 2000))]))
    };
    assert_eq!(shown(dead(), Mode::Ordered), None);
    assert_eq!(shown(rests(1), Mode::Shared), None);
    assert_eq!(shown(rests(1), Mode::Ordered), Some("KeyOrder"));
    assert_eq!(shown(Some(DeliveryState::Buffered), Mode::Ordered), Some("KeyOrder"));
}

#[test]
fn an_event_neither_expires_early_nor_is_delivered_after_expiry() {
    let useful = |script: &mut Script| {
        let due_ms = (script.ms + 1) as i64;
        let expires = Some(Expires::At(2000));
        let accepted = Published::Accepted { offset: 0, due_ms };
        assert_eq!(script.publishes_for("a", Due::In(0), expires, accepted), None);
    };
    let expired = || EventState::Expired { seq: 0 };
    for (at_ms, broken) in [(1990, None), (1999, Some("ExpiryHolds"))] {
        let mut script = Script::new(Mode::Shared);
        useful(&mut script);
        script.entry(at_ms, false);
        assert_eq!(script.grants(ANNE, (0, 0), 1), broken, "granted at {at_ms}");
    }
    for (at_ms, broken) in [(1990, Some("ExpiryHolds")), (2000, None)] {
        let mut script = Script::new(Mode::Shared);
        useful(&mut script);
        script.entry(at_ms, true);
        assert_eq!(script.shows(&Seen::of(vec![("a", 0, expired(), Some(DeliveryState::Expired))])), broken);
    }
    let mut script = Script::new(Mode::Shared);
    useful(&mut script);
    script.entry(2001, true);
    let waits = script.shows(&Seen::of(vec![("a", 0, ready(0), Some(DeliveryState::Buffered))]));
    assert_eq!(waits, Some("ExpiryHolds"), "the event has expired");
    let due_ms = (script.ms + 1) as i64;
    let accepted = Published::Accepted { offset: 1, due_ms };
    let over = script.publishes_for("b", Due::In(0), Some(Expires::At(900)), accepted);
    assert_eq!(over, Some("ExpiryHolds"), "the event has already expired");
}

#[test]
fn retention_never_drops_unsettled_events() {
    let mut script = Script::new(Mode::Shared);
    script.accepts("a", 0);
    let waits = vec![("a", 0, ready(0), Some(DeliveryState::Buffered))];
    assert_eq!(script.shows(&Seen::of(waits)), None);
    let retain = EventsCommand::Retain { topic: topic(), age: None, bytes: None, below: Some(1) };
    assert_eq!(script.does(retain, EventsAnswer::Retained { events: 1, bytes: 1 }), None);
    let gone = vec![("a", 0, EventState::Expired { seq: 0 }, Some(DeliveryState::Expired))];
    assert_eq!(script.shows(&Seen::of(gone)), Some("ExpiryHolds"));
}

#[test]
fn retained_events_are_listed_in_order_and_found_by_time() {
    let shown = |change: fn(&mut Seen<'_>)| {
        let mut script = Script::new(Mode::Shared);
        script.accepts("a", 0);
        script.accepts("b", 1);
        let buffered = || Some(DeliveryState::Buffered);
        let mut seen = Seen::of(vec![("a", 0, ready(0), buffered()), ("b", 1, ready(1), buffered())]);
        change(&mut seen);
        script.shows(&seen)
    };
    assert_eq!(shown(|_| {}), None);
    assert_eq!(shown(|seen| seen.kept.reverse()), Some("KeptInOrder"));
    assert_eq!(shown(|seen| seen.kept[0].at = seen.kept[1].at.next()), Some("KeptInOrder"));
    assert_eq!(shown(|seen| seen.kept[0].at = Timestamp::default()), Some("KeptInOrder"));
    assert_eq!(shown(|seen| seen.found_from = Some(Timestamp::default())), Some("KeptInOrder"));
}

#[test]
fn a_topic_does_not_disappear() {
    let mut script = Script::new(Mode::Shared);
    let gone = script.model.audit(|_| EventsView::Unknown, &mut script.compared);
    assert_eq!(name_of(gone), Some("NeverSilent"));
}
