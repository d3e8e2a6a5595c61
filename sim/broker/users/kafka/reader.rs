//! Readers without a group: one during the faults, and the auditor, who reads everything after them.

use std::time::Duration;

use chronon_broker::api::{
    DescribeTopics, Fetch, FetchFrom, ListOffset, LogError, Request, Response, SoughtOffset,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::coordinator::TopicPartition;

use super::super::super::history::kafka::{batches_of, number_of};
use super::super::super::names::{INPUT, TABLE};
use super::super::calls::Turn;
use super::session::{Action, Answer, call};
use crate::config::KAFKA_TOPICS;

/// The next offset to read in each partition.
#[derive(Clone, Default)]
pub(super) struct Positions(pub SortedMap<TopicPartition, i64>);

#[derive(Clone, Default)]
pub(super) struct Reader(Positions);

#[derive(Clone, Default)]
pub(super) struct Auditor(Positions);

impl Positions {
    /// Fetches the partitions in a random order, with limits that are drawn from `limits`.
    pub(super) fn fetch(&self, limits: &[u32], wait_ms: u64, turn: &mut Turn<'_>) -> Action {
        let from = |(at, offset): (&TopicPartition, &i64)| FetchFrom {
            partition: at.clone(),
            offset: *offset,
            bytes_max: *turn.draw.pick(limits),
        };
        let mut partitions: Vec<_> = self.0.iter().map(from).collect();
        turn.draw.shuffle(&mut partitions);
        let bytes_min = *turn.draw.pick(&[1, 1, 1, 200]);
        let bytes_max = *turn.draw.pick(limits);
        call(Fetch { partitions, bytes_min, wait: Duration::from_millis(wait_ms), bytes_max })
    }

    /// Advances past the answer to a fetch. Returns the numbers of its records, and true at the end of all logs.
    pub(super) fn advance(&mut self, answer: &Answer) -> (Vec<usize>, bool) {
        let (Request::Fetch(fetch), Some(Response::Fetch(results))) = (&answer.request, answer.response())
        else {
            return (Vec::new(), false);
        };
        let mut numbers = Vec::new();
        let mut is_at_end = true;
        for (from, result) in fetch.partitions.iter().zip(results) {
            let next = self.0.entry(from.partition.clone()).or_default();
            if let Err(LogError::OutOfRange { start, .. }) = result {
                *next = *start as i64;
            }
            for (_, batch) in result.iter().flat_map(|fetched| batches_of(&fetched.batches)) {
                numbers.extend(batch.iter().filter_map(|(_, record)| number_of(&record)));
                *next = batch.offsets().end;
            }
            is_at_end &= result.as_ref().is_ok_and(|fetched| *next as u64 == fetched.end);
        }
        (numbers, is_at_end)
    }

    fn discover(&mut self, turn: &Turn<'_>) -> Vec<TopicPartition> {
        let all = turn.history.kafka.logs.partitions(KAFKA_TOPICS);
        all.iter().for_each(|at| _ = self.0.entry(at.clone()).or_default());
        all
    }
}

impl Reader {
    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        let Self(positions) = self;
        if turn.is_healed {
            return Action::Finish;
        }
        if let Some(answer) = answer {
            positions.advance(&answer);
            return Action::Rest(200);
        }
        let all = positions.discover(turn);
        let partition = turn.draw.pick(&all).clone();
        let sought = match turn.draw.below(24) {
            0 => SoughtOffset::Start,
            1 => SoughtOffset::End,
            2 => SoughtOffset::StableEnd,
            3 => SoughtOffset::Newest,
            4 => SoughtOffset::Since(turn.wall_ms - turn.draw.below(10_000) as i64),
            // A time that a record has, exactly.
            9 | 10 => {
                let recent = turn.history.kafka.records.sent.iter().rev();
                let mut own =
                    recent.filter(|sent| sent.topic == partition.0 && sent.position == Some(partition.1));
                SoughtOffset::Since(own.nth(turn.draw.below(8) as usize).map_or(0, |sent| sent.timestamp))
            }
            choice => {
                if choice < 9 {
                    let end = turn.history.kafka.logs.bounds(&partition).end;
                    positions.0.insert(partition, turn.draw.between(end.saturating_sub(15), end + 1) as i64);
                }
                return positions.fetch(&[0, 1, 100, 250, 700, 4000, 4000], 300, turn);
            }
        };
        call(ListOffset { partition, sought })
    }
}

impl Auditor {
    /// Reads to the end in rounds. Each round reads the compacted topic from its start.
    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        let Self(positions) = self;
        match answer {
            None => {
                positions.0.retain(|(topic, _), _| topic != TABLE);
                positions.discover(turn);
            }
            Some(answer) if matches!(answer.request, Request::DescribeTopics(_)) => {
                turn.history.kafka.is_audited |= answer.response().is_some();
                return Action::Rest(500);
            }
            Some(answer) => {
                let before = positions.0.clone();
                if positions.advance(&answer).1 {
                    return call(DescribeTopics { topic: Some(INPUT.to_owned()) });
                } else if positions.0 == before {
                    return Action::Rest(200);
                }
            }
        }
        positions.fetch(&[8000], 0, turn)
    }
}
