//! The operator who adds, replaces and removes nodes through any broker, one change at a time. It
//! repeats a call until the change is done or refused.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{ChangeNodes, NodeChange, Refused, Response};

use super::super::history::is_definite;
use super::super::names;
use super::calls::{Caller, Turn};
use crate::config::{BrokerSetup, NodeStep};
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct NodeOperator {
    /// The changes that have had no definite answer, each with the time of its next call.
    steps: VecDeque<(WorldTime, NodeStep)>,
    is_waiting: bool,
}

impl NodeOperator {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { steps: setup.node_changes.iter().copied().collect(), is_waiting: false }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let Some(&(at, step)) = self.steps.front() else { return };
        if self.is_waiting || at > turn.now {
            return;
        }
        self.is_waiting = true;
        // During the faults it also interrupts calls by itself, as with Ctrl-C.
        let patience_ns = if turn.is_healed {
            PATIENCE_NS
        } else {
            *turn.draw.pick(&[20 * MILLISECOND, 200 * MILLISECOND, 3 * SECOND, PATIENCE_NS])
        };
        let timeout = Duration::from_secs(*turn.draw.pick(&[1, 5]));
        let request = ChangeNodes { change: change_of(step), timeout };
        turn.call_for(Caller::NodeOperator, request.into(), patience_ns);
    }

    pub(super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        self.is_waiting = false;
        if is_definite(result) {
            self.steps.pop_front();
            // The next call may reach a node that has not yet heard of this change.
            self.tick(turn);
        } else if let Some((at, _)) = self.steps.front_mut() {
            *at = turn.in_about(200 * MILLISECOND);
        }
    }
}

fn change_of(step: NodeStep) -> NodeChange {
    match step {
        NodeStep::Add(node) => NodeChange::Join { node, address: names::address(node), votes: true },
        NodeStep::AddLearner(node) => NodeChange::Join { node, address: names::address(node), votes: false },
        NodeStep::Replace { node, by } => NodeChange::Replace { node, by, address: names::address(by) },
        NodeStep::Remove(node) => NodeChange::Leave { node },
    }
}

const PATIENCE_NS: u64 = 20 * SECOND;
