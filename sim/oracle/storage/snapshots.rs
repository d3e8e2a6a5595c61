//! SnapshotAtomic (43): a snapshot that a manifest names is complete and as it was written, unless it rotted; and what
//! snapshots of a replica cover never goes back.
//!
//! A start reads every snapshot in force. A node that has to fetch one from a peer could not read it, and must not take part
//! with one that covers less: it has acknowledged more.
//!
//! SnapshotAgree (24): whoever writes a snapshot of a group at one op writes the same one. Chunks of it may come from any peer.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::engine::{DiskOp, FileId};
use chronon_core::node::Phase;
use chronon_core::types::{GroupId, NodeId, Op};

use crate::oracle::decode::journal;
use crate::oracle::small_map::Few;
use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// The oracle.
#[derive(Clone, Debug, Default)]
pub struct SnapshotAtomic {
    /// Snapshots that rotted at some time, on which disk.
    rotten: BTreeSet<(NodeId, GroupId, Op)>,
    /// Whether a node's process has still to show what it read.
    starting: Few<NodeId, bool>,
    /// What a snapshot in force covered of each replica at most.
    saved: BTreeMap<(NodeId, GroupId), Op>,
    compared: u64,
    /// The hash of each snapshot that was written, and by whom first.
    written: BTreeMap<(GroupId, Op), ([u8; 32], NodeId)>,
    written_again: u64,
}

impl Oracle for SnapshotAtomic {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } => {
                self.starting.insert(*node, true);
            }
            Observed::DiskSubmitted { node, op: DiskOp::Write { file: FileId::Snapshot(_), data, .. } } => {
                let data = data.joined();
                let named = journal::snapshot_named(&data).zip(journal::snapshot_hash(&data));
                let Some(((group, op), hash)) = named else { return };
                let (known, by) = *self.written.entry((group, op)).or_insert((hash, *node));
                self.written_again += u64::from(by != *node);
                if known != hash {
                    let what = format!("its snapshot at op {op} is not the one that node {by} wrote");
                    found.push(Violation::new("SnapshotAgree", what).at(*node).of(group));
                }
            }
            Observed::Rot { node, file: FileId::Snapshot(_), flush, .. } => {
                let named = journal::snapshot_named(flush);
                self.rotten.extend(named.map(|(group, op)| (*node, group, op)));
            }
            Observed::Step { node, status, changed, .. } if status.phase == Phase::Running => {
                for shown in *changed {
                    let most = self.saved.entry((*node, shown.group)).or_default();
                    if shown.saved < *most {
                        let what = format!(
                            "a snapshot covers it up to op {}, and one up to op {most} did",
                            shown.saved
                        );
                        found.push(Violation::new("SnapshotAtomic", what).at(*node).of(shown.group));
                    }
                    *most = shown.saved.max(*most);
                }
                if !std::mem::take(self.starting.or_default(*node)) {
                    return;
                }
                self.compared += status.groups.iter().filter(|group| group.saved.get() > 0).count() as u64;
                let rotted = |lost: &&(GroupId, Op)| self.rotten.contains(&(*node, lost.0, lost.1));
                for (group, op) in status.waiting.iter().filter(|lost| !rotted(lost)) {
                    let what = format!(
                        "the snapshot in force, which covers it up to op {op}, cannot be read, and rotted nowhere"
                    );
                    found.push(Violation::new("SnapshotAtomic", what).at(*node).of(*group));
                }
            }
            _ => {}
        }
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["SnapshotAgree", "SnapshotAtomic"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("SnapshotAtomic", self.compared);
        counts.add("SnapshotAgree", self.written_again);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
