//! Short descriptions of effects, messages and outcomes for violation messages.
//!
//! A violation message names the kind of an effect and its endpoints. The trace has the contents.

use chronon_core::engine::DiskOp;
use chronon_core::kernel::{AttemptResult, Outcome};
use chronon_core::node::{NodeEffect, PeerMessage};
use chronon_core::types::{Blob, Hash, NodeId};

use crate::env::net::Label;

/// Describes an effect of `node` by its kind, sender and receiver.
pub(crate) fn effect(node: NodeId, effect: &NodeEffect) -> String {
    match effect {
        NodeEffect::Send { to, message: sent } => format!("{} from node {node} to node {to}", message(sent)),
        NodeEffect::Disk(op) => format!("{} from node {node} to its disk", disk_op(op)),
        NodeEffect::Reply { reply, .. } => format!("a reply from node {node} to client {}", reply.client),
        NodeEffect::AdminReply { .. } => format!("a reply from node {node} to an operator"),
        NodeEffect::Answer { .. } => format!("a query result from node {node} to a reader"),
        NodeEffect::Execute { attempt, .. } => {
            format!(
                "attempt {} of side effect {} from node {node} to its receiver",
                attempt.number, attempt.place
            )
        }
        NodeEffect::Worked { .. } => format!("a reply from node {node} to a worker"),
        NodeEffect::Found { .. } => format!("a log lookup result from node {node} to a reader"),
        NodeEffect::Meet { node: peer, .. } => format!("a request to connect node {node} to node {peer}"),
        NodeEffect::Halt(reason) => format!("a halt of node {node} ({reason})"),
    }
}

/// Describes a message between nodes by its kind.
pub(crate) fn message(message: &PeerMessage) -> String {
    let kind = Label::of(message).word();
    let article = if kind.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {kind} message")
}

/// Describes the outcome of a command without its body.
pub(crate) fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done(bytes) => body("result", bytes),
        Outcome::Refused(bytes) => body("rejection", bytes),
        Outcome::Registered { .. } | Outcome::Evicted | Outcome::OutOfOrder { .. } | Outcome::Skipped => {
            format!("`{outcome}`")
        }
    }
}

/// Describes the result of an attempt at a side effect without its body.
pub(crate) fn attempt_result(result: &AttemptResult) -> String {
    match result {
        AttemptResult::Done(answer) => body("success", answer),
        AttemptResult::Refused(why) => body("refusal", why),
        AttemptResult::Failed { why, .. } => body("failure", why),
    }
}

fn disk_op(op: &DiskOp) -> String {
    match op {
        DiskOp::Allocate { file, .. } => format!("a disk allocation of {file}"),
        DiskOp::Put { file, .. } | DiskOp::Write { file, .. } => format!("a write of {file}"),
        DiskOp::Read { file, .. } => format!("a read of {file}"),
        DiskOp::Barrier { .. } => "an fsync barrier".to_owned(),
    }
}

/// Gives a body's length and hash, which are enough to tell two bodies apart.
fn body(kind: &str, bytes: &Blob) -> String {
    let bytes = bytes.as_slice();
    format!("a {}-byte {kind} (hash {:?})", bytes.len(), Hash::of(bytes))
}

#[cfg(test)]
mod tests {
    use chronon_core::consensus::{GroupMessage, VsrMessage};
    use chronon_core::types::{CommitIndex, GroupId, View};

    use super::*;

    #[test]
    fn a_message_is_named_by_its_kind_sender_and_receiver() {
        let body =
            VsrMessage::Entries { log_view: View::new(1), commit: CommitIndex::None, entries: Vec::new() };
        let send = NodeEffect::Send {
            to: NodeId::new(3),
            message: PeerMessage::Group { group: GroupId::new(1), body: GroupMessage::Vsr(body) },
        };
        assert_eq!(effect(NodeId::new(2), &send), "an entries message from node 2 to node 3");
    }

    #[test]
    fn long_outcomes_get_short_descriptions_that_still_differ() {
        let [one, other] = [1, 2].map(|byte| outcome(&Outcome::Done(Blob::from(vec![byte; 5000]))));
        assert!(one.starts_with("a 5000-byte result") && one.len() < 120, "{one}");
        assert_ne!(one, other);
    }
}
