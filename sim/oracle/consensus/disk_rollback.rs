//! Checks that a node whose disk was wiped or rolled back stays silent under its old id
//! (`AmnesiacMute`, invariant 21).
//!
//! The node may send heartbeats without group information, to learn whether its peers recognize it.
//! Once a peer has reported the rollback, the node must send nothing at all. Once one process has
//! found the rollback recorded on its disk, every later process must find it too.

use chronon_core::node::{Answer, NodeEffect, PeerMessage, Phase, QueryAnswer, Reply, WorkAnswer};
use chronon_core::types::NodeId;

use crate::oracle::small_map::SmallMap;
use crate::oracle::summary;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that a node stays silent after its disk was wiped or rolled back.
#[derive(Clone, Debug, Default)]
pub struct AmnesiacMute {
    /// Nodes whose disks were lost.
    lost: SmallMap<NodeId, Lost>,
    compared: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Lost {
    /// True if the running process has detected the rollback.
    has_learned: bool,
    /// True if the running process has finished reading its disk.
    has_started: bool,
    /// True if some process found the rollback recorded on its disk at boot.
    is_written: bool,
}

impl AmnesiacMute {
    fn judge(&mut self, node: NodeId, effects: &[NodeEffect], found: &mut Vec<Violation>) {
        let has_learned = self.lost.or_default(node).has_learned;
        for effect in effects {
            // A forbidden effect yields `Some`, with any detail that its kind does not convey.
            let what = match effect {
                NodeEffect::Send { message: PeerMessage::Heartbeat(beat), .. } if beat.groups.is_empty() => {
                    has_learned.then_some(" after it had detected the loss of its data")
                }
                NodeEffect::Send { message: PeerMessage::Heartbeat(_), .. } => {
                    Some(" that reports the status of its replicas")
                }
                NodeEffect::Send { .. } => Some(""),
                NodeEffect::Reply { reply: Reply { answer: Answer::Committed { .. }, .. }, .. }
                | NodeEffect::AdminReply { answer: Answer::Committed { .. }, .. } => {
                    Some(" that confirms a commit")
                }
                NodeEffect::Answer { answer: QueryAnswer::State { .. }, .. } => Some(""),
                NodeEffect::Execute { .. } => Some(""),
                NodeEffect::Worked {
                    answer: WorkAnswer::Granted(_) | WorkAnswer::Renewed | WorkAnswer::Recorded,
                    ..
                } => Some(" that grants, renews or records a side-effect attempt"),
                NodeEffect::Reply { .. }
                | NodeEffect::AdminReply { .. }
                | NodeEffect::Answer { .. }
                | NodeEffect::Disk(_)
                | NodeEffect::Worked { .. }
                | NodeEffect::Found { .. }
                | NodeEffect::Meet { .. }
                | NodeEffect::Halt(_) => None,
            };
            self.compared += u64::from(!matches!(effect, NodeEffect::Disk(_)));
            found.extend(what.map(|what| {
                let effect = summary::effect(node, effect);
                let what = format!(
                    "expected the node to stay silent after its disk was wiped or rolled back, but it \
                     emitted {effect}{what}"
                );
                Violation::new("AmnesiacMute", what).at(node)
            }));
        }
    }
}

impl Oracle for AmnesiacMute {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::DiskLost { node } => self.lost.insert(*node, Lost::default()),
            Observed::Start { node, .. } => {
                if let Some(lost) = self.lost.get_mut(*node) {
                    *lost = Lost { is_written: lost.is_written, ..Lost::default() };
                }
            }
            Observed::Step { node, effects, status, .. } => {
                self.judge(*node, effects, found);
                let lost = self.lost.or_default(*node);
                lost.has_learned = status.amnesia.is_some();
                if status.phase == Phase::Running && !std::mem::replace(&mut lost.has_started, true) {
                    if lost.is_written && !lost.has_learned {
                        let what = "expected the node to remember its disk rollback after a restart, but it \
                             has forgotten what an earlier boot read from this disk, and could rejoin \
                             with stale data"
                            .to_owned();
                        found.push(Violation::new("AmnesiacMute", what).at(*node));
                    }
                    lost.is_written |= lost.has_learned;
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Lost | Kind::Rest)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["AmnesiacMute"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("AmnesiacMute", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
