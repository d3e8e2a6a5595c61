//! Requires a cause when the placement controller declares a node dead: a long enough silence.

use chronon_broker::io::{Effect, Input, NodeReply, NodeRequest, RequestId};
use chronon_broker::report::Report;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::NodeId;
use chronon_db::placement::PlacementCommand;

use super::history::Findings;

/// The requests for a status that one broker has made in vain. Times are on its monotonic clock.
#[derive(Clone)]
pub(super) struct Silences {
    replace_after_ns: u64,
    unanswered: SortedMap<RequestId, Asked>,
}

#[derive(Clone, Copy)]
struct Asked {
    node: NodeId,
    at: u64,
    timeout_ns: u64,
}

impl Silences {
    pub(super) fn new(replace_after_ns: u64) -> Self {
        Self { replace_after_ns, unanswered: SortedMap::new() }
    }

    pub(super) fn see_input(&mut self, at: u64, input: &Input) {
        if let Input::Reply { id, reply: Ok(NodeReply::Status(report)) } = input
            && report.amnesia.is_none()
            && !report.groups.is_empty()
            && self.unanswered.get(id).is_some_and(|asked| at < asked.at + asked.timeout_ns)
        {
            self.unanswered.remove(id);
        }
    }

    pub(super) fn see_effect(&mut self, at: u64, effect: &Effect, findings: &mut Findings) {
        match effect {
            Effect::Send { id, to, request: NodeRequest::Status, timeout } => {
                self.unanswered.insert(*id, Asked { node: *to, at, timeout_ns: timeout.as_nanos() as u64 });
            }
            Effect::Report(Report::Placement(PlacementCommand::Fail(node))) => {
                let first = self.unanswered.values().find(|asked| asked.node == *node);
                let silent_ns = first.map_or(0, |asked| at - asked.at);
                findings.check("DeathCaused", silent_ns >= self.replace_after_ns, || {
                    format!(
                        "expected node {node} to count as dead only after {} ns of silence, but it was silent for {silent_ns}",
                        self.replace_after_ns
                    )
                });
            }
            _ => {}
        }
    }
}
