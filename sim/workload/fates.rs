//! Extends the event workload with richer commands and status queries.

use std::collections::VecDeque;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{EventName, EventsAnswer, EventsCommand, EventsQuery, NewEvent, Published};
use chronon_db::model::PartitionName;

use super::Asking;
use super::events::EventClients;
use super::variants::{elementary, vary};
use crate::config::{Setup, TopicModel};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND};

/// [`EventClients`], which also send the richer variants of their commands.
#[derive(Clone, Debug, Default)]
pub(super) struct FateClients {
    base: EventClients,
    /// The time at which the operator activates the newest schema. `None` in runs that stay at schema 3.
    activates_at_ns: Option<u64>,
    /// The dead-letter limit of the run's topics, if it is lower than usual.
    dead_max: Option<u32>,
    /// The latest accepted events of each topic, so that some commands name events that exist.
    recent: SortedMap<(GroupId, PartitionName), VecDeque<(EventName, u64)>>,
}

impl FateClients {
    pub(super) fn begin(&mut self, config: &Setup) {
        self.base.begin(config);
        let mut draw = Randomness::new(config.seed, 0).draw(Purpose::Operator, 0, &[SCHEMA_DRAW]);
        self.activates_at_ns = match draw.below(4) {
            0 => None,
            1 => Some(draw.between(SECOND, 10 * SECOND)),
            _ => Some(draw.between(100 * MILLISECOND, 500 * MILLISECOND)),
        };
        self.dead_max = self.activates_at_ns.and(*draw.pick(&[None, Some(0), Some(2)]));
        self.dead_max.take_if(|_| config.topics.dead_max != TopicModel::default().dead_max);
    }

    pub(super) fn activates_at(&self) -> Option<u64> {
        self.activates_at_ns
    }

    pub(super) fn command(&mut self, group: GroupId, asking: Asking, draw: &mut Draw) -> Vec<u8> {
        let mut command = self.base.command(group, asking, draw);
        if let (EventsCommand::Open { config, .. }, Some(dead_max)) = (&mut command, self.dead_max) {
            config.dead_max = dead_max;
        }
        let offset = self.aim(group, &mut command, draw);
        vary(&command, offset.as_slice(), draw).unwrap_or(command).body().as_slice().to_vec()
    }

    pub(super) fn question(&self, group: GroupId, draw: &mut Draw) -> BuiltinQuery {
        match self.base.question(group, draw) {
            question if draw.coin() => BuiltinQuery::events(question),
            EventsQuery::Event { topic, event } => BuiltinQuery::events(EventsQuery::Named { topic, event }),
            question => BuiltinQuery::events(question),
        }
    }

    /// Handles a reply.
    ///
    /// # Errors
    /// If the reply does not decode or does not match the command.
    pub(super) fn answered(&mut self, group: GroupId, body: &[u8], answer: &[u8]) -> Result<(), String> {
        let unreadable =
            |error| format!("expected an event command and its reply to decode, but one does not: {error}");
        let command = EventsCommand::decode(body).map_err(unreadable)?;
        let answer = EventsAnswer::from_body(answer).map_err(unreadable)?;
        elementary(command, answer).into_iter().try_for_each(|(command, answer)| {
            if let (EventsCommand::Publish { topic, events }, EventsAnswer::Published(results)) =
                (&command, &answer)
            {
                self.note_accepted((group, topic.clone()), events, results);
            }
            self.base.answered(group, command, answer)
        })
    }

    pub(super) fn refused(&mut self, group: GroupId, body: &[u8]) {
        if let Ok(command) = EventsCommand::decode(body) {
            self.base.refused(group, &command);
        }
    }

    /// Points some commands at a recently accepted event, and returns that event's offset.
    fn aim(&self, group: GroupId, command: &mut EventsCommand, draw: &mut Draw) -> Option<u64> {
        let (topic, name) = match command {
            EventsCommand::CancelHolder { topic, event }
            | EventsCommand::RescheduleHolder { topic, event, .. } => (topic, event),
            EventsCommand::Publish { topic, events } if !events.is_empty() && draw.below(4) == 0 => {
                events[0].allow_duplicate = draw.coin();
                (topic, &mut events[0].name)
            }
            _ => return None,
        };
        let recent = self.recent.get(&(group, topic.clone())).filter(|recent| !recent.is_empty())?;
        let (known, offset) = &recent[draw.below(recent.len() as u64) as usize];
        name.clone_from(known);
        Some(*offset)
    }

    fn note_accepted(&mut self, topic: (GroupId, PartitionName), events: &[NewEvent], results: &[Published]) {
        let recent = self.recent.entry(topic).or_default();
        for (event, result) in events.iter().zip(results) {
            if let Published::Accepted { offset, .. } = result {
                recent.push_back((event.name.clone(), *offset));
            }
        }
        recent.drain(..recent.len().saturating_sub(RECENT_MAX));
    }
}

/// Keeps this draw apart from the operator's other draws.
const SCHEMA_DRAW: u64 = 2;
const RECENT_MAX: usize = 6;
