//! A user who splits partitions during the fault phase. Around each split of [`ORDERS`], it has new and
//! old events published through several brokers at once, so that duplicates race the fence.

use chronon_broker::api::{Refused, Request, Response, SplitTopic};

use super::super::names::{MIRROR, ORDERS, TICKS, VAULT};
use super::calls::{Caller, Turn};
use super::publisher::Publisher;
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Splitter {
    /// The topics, each with its partition count once a reply has told it.
    topics: Vec<(&'static str, Option<u32>)>,
    splits: u32,
    calls: u32,
    /// A call whose outcome is unknown, and which is safe to repeat.
    unanswered: Option<SplitTopic>,
    /// The time of the next call, or `None` while one is open.
    calls_at: Option<WorldTime>,
    /// The ticks at which duplicates are still to be published.
    races: u32,
}

impl Splitter {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let all = [
            (ORDERS, true),
            (MIRROR, setup.forward),
            (TICKS, !setup.schedules.is_empty()),
            (VAULT, setup.restore),
        ];
        let topics =
            all.into_iter().filter(|(_, is_used)| *is_used).map(|(topic, _)| (topic, None)).collect();
        Self {
            topics,
            splits: setup.splits,
            calls: 0,
            unanswered: None,
            calls_at: Some(WorldTime::ZERO.after(2 * SECOND)),
            races: 0,
        }
    }

    /// Returns true while a split may still change a topic.
    pub(super) fn is_busy(&self, turn: &Turn<'_>) -> bool {
        let mut topics = turn.model.logs().catalog().topics.values();
        self.calls_at.is_none() || topics.any(|entry| !entry.layout.pending.is_empty())
    }

    pub(super) fn tick(&mut self, publisher: &mut Publisher, turn: &mut Turn<'_>) {
        if turn.is_healed {
            return;
        }
        let has_work = self.calls < self.splits || self.unanswered.is_some();
        if has_work && self.calls_at.take_if(|at| *at <= turn.now).is_some() {
            let call = self.unanswered.take().unwrap_or_else(|| self.next_call(turn));
            self.races = RACES;
            turn.call(Caller::Splitter, call);
        }
        if self.races > 0 {
            self.races -= 1;
            publisher.race(turn);
        }
    }

    pub(super) fn ended(
        &mut self,
        request: Request,
        result: &Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let Request::SplitTopic(call) = request else { return };
        let count = if let Ok(Response::SplitTopic(split)) = result {
            Some(split.topic.topic.partitions)
        } else {
            None
        };
        self.topics
            .iter_mut()
            .filter(|(topic, _)| *topic == call.topic)
            .for_each(|(_, known)| *known = count);
        // Otherwise the brokers must finish an interrupted split by themselves.
        let repeats =
            matches!(result, Err(Refused::Unavailable(_))) && call.from.is_some() && turn.draw.coin();
        self.unanswered = repeats.then_some(call);
        (self.calls_at, self.races) = (Some(turn.in_about(2 * SECOND)), RACES);
    }

    fn next_call(&mut self, turn: &mut Turn<'_>) -> SplitTopic {
        self.calls += 1;
        let (topic, from) = if self.calls == 1 { self.topics[0] } else { *turn.draw.pick(&self.topics) };
        let last = from.map_or(0, |count| count as i32 - 1);
        let mut partition_ids = turn.draw.pick(&[vec![0], vec![last], vec![0, last]]).clone();
        partition_ids.dedup();
        SplitTopic { topic: topic.to_owned(), partition_ids, moves_keys: turn.draw.coin(), from }
    }
}

/// The ticks with duplicates after the start of a split, and again after its end.
const RACES: u32 = 2;
