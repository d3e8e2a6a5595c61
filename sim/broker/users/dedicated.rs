//! A user who creates a topic with groups of its own, publishes to it, deletes it, and starts again.

use chronon_broker::api::{
    CreateTopic, Dedicated, DeleteTopic, Publish, Refused, Request, Response, WhenFull,
};
use chronon_core::types::Protocol;
use chronon_db::events::TopicConfig;

use super::calls::{Caller, Turn};
use super::setup::{event, padded};
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct DedicatedUser {
    /// The remaining calls for the current topic, last first. Each is repeated until it succeeds.
    calls: Vec<Request>,
    topics: u32,
    /// `None` while a call is open, and in a run without this user.
    calls_at: Option<WorldTime>,
}

impl DedicatedUser {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let calls_at =
            setup.placement.as_ref().filter(|placement| placement.dedicated).map(|placement| placement.at);
        Self { calls: Vec::new(), topics: 0, calls_at }
    }

    pub(super) fn pending(&self) -> Option<&Request> {
        self.calls.last()
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.calls_at.take_if(|at| *at <= turn.now).is_none() {
            return;
        }
        if self.calls.is_empty() && !turn.is_healed {
            self.topics += 1;
            let topic = || format!("dedicated-{}", self.topics);
            let event = padded(event(&topic(), turn.wall_ms), 4096);
            let dedicated = Some(Dedicated { protocol: Some(*turn.draw.pick(Protocol::ALL)) });
            self.calls = vec![
                DeleteTopic { topic: topic() }.into(),
                Publish { topic: topic(), event, when_full: WhenFull::Wait }.into(),
                CreateTopic {
                    topic: topic(),
                    partitions: 1 + self.topics % 2,
                    config: TopicConfig::default(),
                    dedicated,
                }
                .into(),
            ];
        }
        if let Some(request) = self.pending() {
            turn.call(Caller::Dedicated, request.clone());
        }
    }

    pub(super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        // An earlier deletion may have succeeded although it failed.
        self.calls.pop_if(|call| {
            matches!((call, result), (_, Ok(_)) | (Request::DeleteTopic(_), Err(Refused::NotFound(_))))
        });
        self.calls_at = Some(turn.in_about(SECOND));
    }
}
