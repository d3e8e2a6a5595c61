//! The surroundings of one draw, and the draws of the arguments that many calls share.

pub(super) mod job_options;

use chronon_broker::api::Coverage;
use chronon_core::types::{Blob, Nanos, NodeId, Timestamp};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::coordinator::TopicPartition;
use chronon_db::events::{Due, EventData, EventName, Expires, GroupView};

use super::super::model::{Logs, Place, Window};
use super::super::names::{BAD_PAGE, MIX_HOOK_TOPICS, MIX_TOPICS, NEVER_MS};
use super::memory::Memory;
use crate::random::Draw;
use crate::time::MILLISECOND;

pub(super) struct Scene<'a> {
    pub draw: &'a mut Draw,
    pub wall_ms: i64,
    /// Only for choosing arguments that exist. A call may be refused nonetheless.
    pub logs: &'a Logs,
    pub memory: &'a mut Memory,
    /// The topic that the call concerns. Successive calls often share it, and so race.
    pub focus: &'static str,
    pub nodes: &'a [NodeId],
    /// True if a scripted user turns access control on, and relies on that.
    pub has_officer: bool,
    /// True in the steady period, which has calls to spare for rare arguments.
    pub is_steady: bool,
}

impl Scene<'_> {
    /// Returns a topic that the generator may change.
    pub(super) fn topic(&self) -> String {
        self.focus.to_owned()
    }

    /// Like [`Self::topic`], but seldom a topic of scheduled webhooks.
    pub(super) fn topic_or_hooks(&mut self) -> String {
        if self.one_in(12) { self.text(&MIX_HOOK_TOPICS) } else { self.topic() }
    }

    /// Like [`Self::topic`], but half of the time another one.
    pub(super) fn nearby_topic(&mut self) -> String {
        if self.draw.coin() { self.topic() } else { self.text(&MIX_TOPICS) }
    }

    /// Returns another of the generator's topics. Most of those exist.
    pub(super) fn other_topic(&mut self) -> String {
        let mut others: Vec<&str> = MIX_TOPICS.into_iter().filter(|topic| *topic != self.focus).collect();
        self.draw.shuffle(&mut others);
        let existing = others.iter().find(|topic| self.logs.catalog().topic(topic).is_some());
        (*existing.unwrap_or(&others[0])).to_owned()
    }

    /// Returns a topic to read, which may be that of any user.
    pub(super) fn any_topic(&mut self) -> String {
        let names: Vec<&String> = self.logs.catalog().topics.keys().collect();
        if !names.is_empty() && self.one_in(6) { (*self.draw.pick(&names)).clone() } else { self.topic() }
    }

    /// Returns a partition of a topic, unless the topic is absent.
    pub(super) fn place(&mut self, topic: &str) -> Option<Place> {
        let places = self.present().places(topic);
        (!places.is_empty()).then(|| self.draw.pick(&places).clone())
    }

    pub(super) fn partition_id(&mut self, topic: &str) -> i32 {
        match self.place(topic) {
            Some(place) if !self.one_in(20) => place.id,
            _ => 999_999,
        }
    }

    pub(super) fn log_partition(&mut self, topic: String) -> TopicPartition {
        let position = self.place(&topic).filter(|_| !self.one_in(20)).map_or(7, |place| place.position());
        (topic, position)
    }

    pub(super) fn present(&self) -> Window<'_> {
        Window::present(self.logs)
    }

    /// Returns a consumer group for a consumer.
    pub(super) fn group(&mut self) -> String {
        if self.is_splitting() && !self.one_in(4) {
            return self.text(&["late", "later", "latest"]);
        }
        if let Some(limited) = self.memory.limited.as_ref().filter(|limited| limited.topic == self.focus)
            && self.draw.below(3) > 0
        {
            return limited.group.clone();
        }
        self.text(&["red", "red", "green", "blue"])
    }

    pub(super) fn is_splitting(&self) -> bool {
        self.logs.catalog().topic(self.focus).is_some_and(|entry| !entry.layout.pending.is_empty())
    }

    /// Returns a consumer group for an operator, which may be that of an endpoint.
    pub(super) fn any_group(&mut self) -> String {
        let groups = self.groups_of(self.focus);
        // One that some partition lacks is amid a change.
        let partition_count = self.present().places(self.focus).len();
        let is_partial = |view: &&GroupView| {
            groups.iter().filter(|other| other.name == view.name).count() < partition_count
        };
        if let Some(view) = groups.iter().find(is_partial)
            && self.draw.coin()
        {
            view.name.clone()
        } else if !groups.is_empty() && !self.one_in(5) {
            self.draw.pick(&groups).name.clone()
        } else if self.one_in(4) {
            format!("{ENDPOINT_GROUP_PREFIX}{}", self.text(&ENDPOINTS))
        } else {
            self.group()
        }
    }

    /// Like [`Self::any_group`], but moves the focus to a consumer group with dead letters if there is one.
    pub(super) fn group_with_letters(&mut self) -> String {
        let mut holders = Vec::new();
        for topic in MIX_TOPICS {
            holders.extend(
                self.groups_of(topic).into_iter().filter(|view| view.dead > 0).map(|view| (topic, view.name)),
            );
        }
        if holders.is_empty() {
            return self.any_group();
        }
        let (topic, group) = self.draw.pick(&holders).clone();
        self.focus = topic;
        group
    }

    /// Like [`Self::event_name`], but mostly that of a scheduled event.
    pub(super) fn known_name(&mut self) -> EventName {
        let names = self.present().scheduled_names(self.focus);
        if names.is_empty() || self.one_in(3) { self.event_name() } else { self.draw.pick(&names).clone() }
    }

    /// Returns the consumer groups of all partitions of a topic.
    fn groups_of(&self, topic: &str) -> Vec<GroupView> {
        let present = self.present();
        let partitions =
            present.places(topic).into_iter().filter_map(|place| present.partitions(&place).remove(0));
        partitions.flat_map(|partition| partition.groups).collect()
    }

    /// Like [`Self::valid_event`], but seldom with an option out of its range.
    pub(super) fn event(&mut self) -> EventData {
        let mut event = self.valid_event();
        event.edit_job(|job| job_options::spoil(self, job));
        event
    }

    pub(super) fn valid_event(&mut self) -> EventData {
        let message_id =
            if self.draw.coin() { self.event_name().message_id } else { format!("once-{}", self.serial()) };
        let mut event = EventData {
            name: EventName { message_id, ..self.event_name() },
            ordering_key: self.text(&["", "", "k0", "k1", "k2"]),
            due: self.due(),
            expires: self.expiry(),
            payload: self.payload(),
            meta: self.meta(),
            allow_duplicate: self.one_in(10),
            fields: None,
        };
        event.edit_job(|job| *job = job_options::options(self));
        event
    }

    /// Returns one of a few names, so that calls meet.
    pub(super) fn event_name(&mut self) -> EventName {
        let partition_key = if self.one_in(10) { "part".to_owned() } else { String::new() };
        EventName { partition_key, message_id: format!("id-{}", self.draw.below(6)) }
    }

    pub(super) fn due(&mut self) -> Due {
        match self.draw.below(8) {
            0..=2 => Due::In(0),
            3 | 4 => Due::In(self.draw.below(3000)),
            5 => Due::At(self.recent_ms() + 4000),
            6 => Due::In(self.draw.below(20_000)),
            _ => Due::At(NEVER_MS + self.draw.below(3) as i64),
        }
    }

    pub(super) fn expiry(&mut self) -> Option<Expires> {
        match self.draw.below(12) {
            0 | 2 => Some(Expires::After(self.draw.between(100, 5000))),
            1 => Some(Expires::At(self.recent_ms() + 8000)),
            _ => None,
        }
    }

    /// Returns bytes that no other payload has.
    pub(super) fn payload(&mut self) -> Blob {
        let padding = *self.draw.pick(&[0, 0, 0, 20, 150]);
        self.padded_payload(padding)
    }

    pub(super) fn padded_payload(&mut self, padding: usize) -> Blob {
        format!("#{}{}", self.serial(), ".".repeat(padding)).into_bytes().into()
    }

    pub(super) fn meta(&mut self) -> Vec<(String, String)> {
        let mut meta = self.filter(2);
        if self.one_in(4) {
            meta.push(("content-type".to_owned(), "text/plain".to_owned()));
        }
        meta
    }

    /// Returns a pair of meta once in `count` times, and else none.
    pub(super) fn filter(&mut self, count: u64) -> Vec<(String, String)> {
        if self.one_in(count) {
            vec![("color".to_owned(), self.text(&["red", "red", "blue"]))]
        } else {
            Vec::new()
        }
    }

    /// Returns a time within the last five seconds, in milliseconds since the Unix epoch.
    pub(super) fn recent_ms(&mut self) -> i64 {
        self.wall_ms - self.draw.below(5000) as i64
    }

    pub(super) fn recent_time(&mut self) -> Timestamp {
        Timestamp::from_nanos(self.recent_ms() as u64 * MILLISECOND)
    }

    pub(super) fn coverage(&self) -> Coverage {
        self.by_clock(&[Coverage::Whole, Coverage::Safe, Coverage::Partial])
    }

    /// Chooses without a draw, so that a saved scenario keeps its other calls.
    pub(super) fn by_clock<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.wall_ms.unsigned_abs() as usize % choices.len()]
    }

    pub(super) fn row_limit(&mut self) -> u32 {
        *self.draw.pick(&[0, 1, 2, 3, 10])
    }

    /// Returns the token of a first page, or seldom an invalid one.
    pub(super) fn first_page(&mut self) -> String {
        if self.one_in(20) { BAD_PAGE.to_owned() } else { String::new() }
    }

    pub(super) fn serial(&mut self) -> u64 {
        self.memory.serial += 1;
        self.memory.serial
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.draw.below(count) == 0
    }

    pub(super) fn text(&mut self, choices: &[&str]) -> String {
        (*self.draw.pick(choices)).to_owned()
    }

    /// Returns one of `choices` once in `count` times.
    pub(super) fn maybe<T: Copy>(&mut self, count: u64, choices: &[T]) -> Option<T> {
        self.one_in(count).then(|| *self.draw.pick(choices))
    }

    /// Like [`Self::maybe`], for a span in milliseconds.
    pub(super) fn maybe_span(&mut self, count: u64, choices_ms: &[u64]) -> Option<Nanos> {
        self.maybe(count, choices_ms).map(Nanos::from_millis)
    }
}

/// The first posts to a URL, and the second forwards to a topic.
pub(super) const ENDPOINTS: [&str; 2] = ["post", "copy"];
