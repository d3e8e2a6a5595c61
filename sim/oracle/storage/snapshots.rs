//! Checks that snapshots are atomic and identical across replicas.
//!
//! * `SnapshotAtomic` (invariant 43): a snapshot that a manifest names is complete and readable,
//!   unless a fault corrupted it. A boot reads every such snapshot, so a node that must fetch one
//!   from a peer has failed to read it. A replica's snapshot op never decreases: the replica has
//!   acknowledged more than an older snapshot covers.
//! * `SnapshotAgree` (invariant 24): all snapshots of a group at one op are identical, because a
//!   transfer may take chunks from any peer.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::node::Phase;
use chronon_core::types::{GroupId, NodeId, Op};

use crate::oracle::decode::journal;
use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that snapshots are complete, never go back, and agree across replicas.
#[derive(Clone, Debug, Default)]
pub struct SnapshotAtomic {
    /// The snapshots that a fault has ever corrupted, by node.
    corrupt: SortedSet<(NodeId, GroupId, Op)>,
    /// True for each node whose current process has not yet reported what it read at boot.
    starting: SmallMap<NodeId, bool>,
    /// The highest op that each replica's snapshot has covered.
    saved: SortedMap<(NodeId, GroupId), Op>,
    compared: u64,
    /// The hash of each snapshot, and the first node that wrote it.
    written: SortedMap<(GroupId, Op), ([u8; 32], NodeId)>,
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
                    let what = format!(
                        "expected the snapshot at op {op} to equal the one that node {by} wrote, but it \
                         differs"
                    );
                    found.push(Violation::new("SnapshotAgree", what).at(*node).of(group));
                }
            }
            Observed::Rot { node, file: FileId::Snapshot(_), flush, .. } => {
                let named = journal::snapshot_named(flush);
                self.corrupt.extend(named.map(|(group, op)| (*node, group, op)));
            }
            Observed::Step { node, status, changed, .. } if status.phase == Phase::Running => {
                for shown in *changed {
                    let most = self.saved.entry((*node, shown.group)).or_default();
                    if shown.saved < *most {
                        let what = format!(
                            "expected the op of the node's current snapshot never to decrease, but it \
                             went from op {most} to op {}",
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
                let rotted = |lost: &&(GroupId, Op)| self.corrupt.contains(&(*node, lost.0, lost.1));
                for (group, op) in status.waiting.iter().filter(|lost| !rotted(lost)) {
                    let what = format!(
                        "expected the current snapshot, at op {op}, to be readable because no fault \
                         corrupted it, but the node cannot read it"
                    );
                    found.push(Violation::new("SnapshotAtomic", what).at(*node).of(*group));
                }
            }
            _ => {}
        }
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.saved.remove(&(node, group));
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
