//! Sequences of commands that random draws seldom make. A mix may begin with one, and goes on from the state that it leaves.

use chronon_core::types::Nanos;
use chronon_db::events::{
    Delivery, Disposition, Due, EventPlace, EventsCommand, GroupLimits, GroupOptions, JobOptions, MemberId,
    Mode, NewEvent, PlacedEvent, RestoredEvent, SettleNotes, Settlement, Share, Start, TopicConfig,
};
use chronon_db::model::Retention;

use super::Users;
use super::run::Order;
use super::samples::{ANNE, BERT, MS, new_event};

/// Steps, each with its number of entries. A step without an order is a wake-up.
pub(super) type Story = &'static [(usize, Step)];
pub(super) type Step = fn(&mut Users) -> Option<Order>;

pub(super) const STORIES: [Story; 5] = [TWINS, STALE_RANGE, REOPENED_RECORD, TWO_TIME_PAGES, LEAVING_MEMBER];
pub(super) const JOB_STORIES: [Story; 2] = [CANCEL_AT_THE_LIMIT, DEBOUNCE_ACROSS_A_RESET];

/// One cancel meets several scheduled events of an id.
const TWINS: Story = &[
    (1, Users::open_queue),
    (3, |users| users.publish_all(vec![NewEvent { allow_duplicate: true, ..distant_event("twin") }])),
    (1, |users| {
        Some(EventsCommand::Cancel { topic: users.topic.clone(), event: distant_event("twin").name }.into())
    }),
];

/// A member acknowledges a range of deliveries that it has been granted again.
const STALE_RANGE: Story = &[
    (1, Users::open_queue),
    (1, Users::publish_three),
    (1, |users| users.attach("g", ANNE, patient_options())),
    (1, |users| users.settle_together(0, 3, &Disposition::Release)),
    (1, |users| users.settle_together(3, 3, &Disposition::Ack)),
];

/// A log fills while a new consumer group needs its oldest record, and has finished a later one.
const REOPENED_RECORD: Story = &[
    (1, Users::open_small_log),
    (1, Users::publish_three),
    (1, |users| users.attach("g", ANNE, patient_options())),
    (1, |users| users.settle_together(0, 3, &Disposition::Ack)),
    (1, |users| users.attach("h", ANNE, patient_options())),
    (1, |users| users.settle_together(0, 1, &Disposition::Ack)),
    (8, |users| {
        let event = users.ready_event("");
        users.publish_all(vec![event])
    }),
];

/// A restored log has a gap that is longer than a page of the index of times.
const TWO_TIME_PAGES: Story = &[
    (1, Users::open_small_log),
    (1, |users| {
        let placed = |seq| {
            let restored = RestoredEvent { event: users.ready_event(""), endings: Vec::new() };
            PlacedEvent { seq, timestamp: 0, is_named: true, restored, statuses: Vec::new() }
        };
        let events = [0, 2000].map(placed).into();
        Some(EventsCommand::RestoreLog { log: users.log(), events, end: 2001 }.into())
    }),
];

/// A member leaves during the last attempts of its keys, whose next events may be on disk.
const LEAVING_MEMBER: Story = &[
    (1, Users::open_queue),
    (1, |users| {
        let events = (0..40).map(|index| users.ready_event(&format!("k{}", index % 10))).collect();
        users.publish_all(events)
    }),
    (1, |users| users.attach("g", ANNE, last_attempt_options())),
    (1, |users| users.attach("g", BERT, last_attempt_options())),
    (IDLE_ENTRIES, |_| None),
    (1, |users| {
        let (group, member, delivery) = users.deliveries.first()?.clone();
        Some(
            EventsCommand::Detach { topic: users.topic.clone(), group, member, begun: delivery.grant }.into(),
        )
    }),
];

/// A running job is cancelled while another waits for its place.
const CANCEL_AT_THE_LIMIT: Story = &[
    (1, Users::open_queue),
    (1, |users| users.attach("g", ANNE, patient_options())),
    (1, |users| {
        let limit = EventsCommand::Limit {
            topic: users.topic.clone(),
            group: "g".to_owned(),
            limits: GroupLimits { concurrency: Some(1), ..GroupLimits::default() },
            share: Share { position: 0, count: 1 },
            is_copy: false,
        };
        Some(limit.into())
    }),
    (1, Users::publish_three),
    (1, |users| {
        Some(
            EventsCommand::CancelAt { topic: users.topic.clone(), places: vec![EventPlace::Ready(0)] }.into(),
        )
    }),
];

/// The time steps back while a debounced event may be on disk.
const DEBOUNCE_ACROSS_A_RESET: Story = &[
    (1, Users::open_queue),
    (1, |users| {
        users.at_ns += 1000 * MS;
        users.publish_all(["a", "b", "c", "d"].map(distant_event).into())
    }),
    (2, Users::debounce_for_long),
    (IDLE_ENTRIES, |_| None),
    (1, |users| {
        users.at_ns = MS;
        None
    }),
    (1, Users::debounce_for_long),
];

impl Users {
    fn open_queue(&mut self) -> Option<Order> {
        Some(self.open(TopicConfig::default()).into())
    }

    fn open_small_log(&mut self) -> Option<Order> {
        let config = TopicConfig {
            retention: Retention::Log,
            retain_bytes: Some(150),
            expires_unsettled: true,
            ..TopicConfig::default()
        };
        Some(self.open(config).into())
    }

    fn ready_event(&mut self, key: &str) -> NewEvent {
        let event = new_event(&self.new_id(), Due::In(0), None);
        NewEvent { ordering_key: key.to_owned(), payload: vec![b'x'; 20].into(), ..event }
    }

    fn publish_three(&mut self) -> Option<Order> {
        let events = ["a", "b", "c"].map(|key| self.ready_event(key));
        self.publish_all(events.into())
    }

    fn publish_all(&self, events: Vec<NewEvent>) -> Option<Order> {
        Some(EventsCommand::Publish { topic: self.topic.clone(), events }.into())
    }

    fn debounce_for_long(&mut self) -> Option<Order> {
        let event = distant_event("debounced");
        let job = JobOptions { wait_max: Some(Nanos::from_secs(30)), ..JobOptions::default() };
        let command = EventsCommand::Replace { topic: self.topic.clone(), event, rearms: true };
        Some(Order { command, jobs: vec![job] })
    }

    fn attach(&self, group: &str, member: MemberId, options: GroupOptions) -> Option<Order> {
        let attach = EventsCommand::Attach {
            topic: self.topic.clone(),
            group: group.to_owned(),
            options,
            insists: false,
            member,
            credits: 10,
            lease: MINUTE,
            worker: None,
        };
        Some(attach.into())
    }

    /// Settles `count` deliveries of one member, which precede the newest `skipped`.
    fn settle_together(&self, skipped: usize, count: usize, disposition: &Disposition) -> Option<Order> {
        let deliveries = self.deliveries.get(skipped..skipped + count)?;
        let settlement = |(.., Delivery { grant, attempt, .. }): &(_, _, Delivery)| Settlement {
            seq: grant.seq,
            attempt: *attempt,
            granted: grant.op,
            disposition: disposition.clone(),
        };
        let (group, member, _) = deliveries[0].clone();
        let settle = EventsCommand::Settle {
            topic: self.topic.clone(),
            group,
            member,
            settlements: deliveries.iter().rev().map(settlement).collect(),
            after: None,
            notes: SettleNotes::default(),
        };
        Some(settle.into())
    }
}

fn distant_event(id: &str) -> NewEvent {
    new_event(id, Due::In(60_000), None)
}

fn patient_options() -> GroupOptions {
    GroupOptions {
        mode: Mode::Shared,
        start: Start::Earliest,
        ack_timeout: MINUTE,
        attempts_max: 0,
        rest: Nanos::default(),
        rest_max: Nanos::from_millis(10),
        filter: Vec::new(),
    }
}

fn last_attempt_options() -> GroupOptions {
    GroupOptions { mode: Mode::Ordered, attempts_max: 1, ..patient_options() }
}

const MINUTE: Nanos = Nanos::from_secs(60);
/// Enough for rows to move to disk.
const IDLE_ENTRIES: usize = 12;
