//! ArchiveDurable: an archive is said to reach an op only when every chunk up to it that the process has written is durable. The
//! journal lets go of those entries on that word.
//!
//! Chunks that a peer keeps no more are excused: a node may skip them.

use std::collections::BTreeMap;

use chronon_core::engine::{DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::node::{Input, Message};
use chronon_core::types::{GroupId, NodeId};

use crate::oracle::decode::archive;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// The oracle.
#[derive(Clone, Debug, Default)]
pub struct ArchiveDurable {
    /// Of the processes that run.
    archives: BTreeMap<(NodeId, GroupId), Archive>,
    /// The group and the number of each chunk that is on its way to a disk.
    puts: BTreeMap<(NodeId, DiskOpId), (GroupId, u64)>,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Archive {
    /// The op that it was last said to reach. Nothing is said of a group that waits for its snapshot, whose chunks are repaired all the same.
    reaches: Option<u64>,
    /// The chunks beyond that, by number.
    coming: BTreeMap<u64, Coming>,
    /// Some peer keeps no chunk before this one.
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
                node, input: Input::Message { message: Message::ChunkGone(gone), .. }, ..
            } => {
                let archive = self.archives.entry((*node, gone.group)).or_default();
                archive.gone_below = archive.gone_below.max(gone.first);
            }
            Observed::DiskSubmitted {
                node,
                op: DiskOp::Put { id, file: FileId::Archive { group, number }, data },
            } => {
                let archive = self.archives.entry((*node, *group)).or_default();
                // What is no chunk breaks ArchiveAgree; and one that is reached already takes the place of what rotted.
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
                    for (number, chunk) in archive.coming.extract_if(.., |_, chunk| chunk.last_op <= reaches)
                    {
                        self.compared += 1;
                        if !chunk.is_durable && number >= archive.gone_below {
                            let what = format!(
                                "its archive reaches op {reaches}, and chunk {number} is not durable"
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
