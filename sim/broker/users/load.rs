//! Publishers that saturate the cluster: each sends its next event as soon as the last is answered.
//! The count of `LoadKept` is the number of events that the cluster accepted during the fault phase.

use chronon_broker::api::{DescribeTopics, Publish, Refused, Response, WhenFull};

use super::super::names::LOAD;
use super::calls::{Caller, Turn};
use super::setup::{create, event, padded};
use crate::config::BrokerSetup;

#[derive(Clone, Default)]
pub(super) struct Load {
    /// Zero once the accepted events have been checked.
    writers: u32,
    partitions: u32,
    has_topic: bool,
    open: u32,
    sent: u64,
    accepted: u64,
}

impl Load {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let writers = setup.placement.as_ref().map_or(0, |placement| placement.writers);
        Self { writers, partitions: setup.spread_partitions(), ..Self::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.writers == 0
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let most = if self.has_topic && !turn.is_healed { self.writers } else { self.writers.min(1) };
        while self.open < most {
            (self.open, self.sent) = (self.open + 1, self.sent + 1);
            let request = if !self.has_topic {
                create(LOAD, self.partitions, 0)
            } else if turn.is_healed {
                DescribeTopics { topic: Some(LOAD.to_owned()) }.into()
            } else {
                let event = padded(event(&self.sent.to_string(), turn.wall_ms), PAYLOAD_BYTES);
                Publish { topic: LOAD.to_owned(), event, when_full: WhenFull::Wait }.into()
            };
            turn.call(Caller::Load, request);
        }
    }

    pub(super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        self.open -= 1;
        match result {
            Ok(Response::Publish(_)) => {
                self.accepted += 1;
                turn.history.findings.counts.add("LoadKept", u64::from(!turn.is_healed));
                self.tick(turn);
            }
            Ok(Response::DescribeTopics(topics)) => {
                let partitions = topics.iter().flat_map(|topic| &topic.partitions);
                let stored: Option<u64> = partitions.map(|of| Some(of.view.as_ref()?.next_offset)).sum();
                let Some(stored) = stored else { return };
                turn.history.findings.check(
                    "LoadKept",
                    (self.accepted..=self.sent).contains(&stored),
                    || {
                        format!(
                            "expected {} to {} stored events, but there are {stored}",
                            self.accepted, self.sent
                        )
                    },
                );
                self.writers = 0;
            }
            Ok(_) => self.has_topic = true,
            Err(_) => {}
        }
    }
}

const PAYLOAD_BYTES: usize = 2048;
