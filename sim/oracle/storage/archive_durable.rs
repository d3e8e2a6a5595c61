//! Checks that a node reports an op as archived only when the chunks up to it are durable
//! (`ArchiveDurable`). The journal frees entries based on that report.
//!
//! Only chunks written by the running process are checked. A node may skip chunks that a peer no
//! longer retains.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::node::{NodeInput, PeerMessage};
use chronon_core::types::{GroupId, NodeId};

use crate::oracle::decode::archive;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that archive chunks are durable before a node relies on them.
#[derive(Clone, Debug, Default)]
pub struct ArchiveDurable {
    /// The archives of the running processes.
    archives: SortedMap<(NodeId, GroupId), Archive>,
    /// The group and number of each chunk that is being written.
    puts: SortedMap<(NodeId, DiskOpId), (GroupId, u64)>,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Archive {
    /// The last op reported as archived. `None` for a group that is waiting for its snapshot: it
    /// reports nothing, but its chunks are still repaired.
    reaches: Option<u64>,
    /// The chunks beyond that op, by number.
    coming: SortedMap<u64, Coming>,
    /// Some peer retains no chunk below this number.
    gone_below: u64,
}

#[derive(Clone, Copy, Debug)]
struct Coming {
    last_op: u64,
    is_durable: bool,
}

impl Oracle for ArchiveDurable {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } => {
                self.archives.retain(|(other, _), _| other != node);
                self.puts.retain(|(other, _), _| other != node);
            }
            Observed::Input {
                node,
                input: NodeInput::Message { message: PeerMessage::ChunkGone(gone), .. },
                ..
            } => {
                let archive = self.archives.entry((*node, gone.group)).or_default();
                archive.gone_below = archive.gone_below.max(gone.first);
            }
            Observed::DiskSubmitted {
                node,
                op: DiskOp::Put { id, file: FileId::Archive { group, number }, data },
            } => {
                let archive = self.archives.entry((*node, *group)).or_default();
                // `ArchiveAgree` reports invalid chunks. A chunk below the archived op replaces a
                // corrupt one.
                let is_beyond = |op: &u64| archive.reaches.is_some_and(|reaches| *op > reaches);
                let Some(last_op) = archive::last_op(data.as_slice()).ok().filter(is_beyond) else { return };
                archive.coming.entry(*number).or_insert(Coming { last_op, is_durable: false });
                self.puts.insert((*node, *id), (*group, *number));
            }
            Observed::DiskCompleted { node, done } => {
                if let Some((group, number)) = self.puts.remove(&(*node, done.id))
                    && let Some(archive) = self.archives.get_mut(&(*node, group))
                    && let Some(chunk) = archive.coming.get_mut(&number)
                {
                    chunk.is_durable |= done.outcome == DiskOutcome::Done;
                }
            }
            Observed::Step { node, changed, .. } => {
                for status in *changed {
                    let reaches = status.archived.get();
                    let archive = self.archives.entry((*node, status.group)).or_default();
                    archive.reaches = Some(reaches);
                    for (number, chunk) in archive.coming.remove_where(|_, chunk| chunk.last_op <= reaches) {
                        self.compared += 1;
                        if !chunk.is_durable && number >= archive.gone_below {
                            let what = format!(
                                "expected archive chunk {number} to be durable before the node \
                                 reported op {reaches} as archived, but it is not"
                            );
                            found.push(Violation::new("ArchiveDurable", what).at(*node).of(status.group));
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Step | Kind::Lost)
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.archives.remove(&(node, group));
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["ArchiveDurable"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("ArchiveDurable", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
