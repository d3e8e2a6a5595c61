//! Checks that a node boots from its newest durable manifest, or a later one (`ManifestFresh`,
//! invariant 38).
//!
//! Each boot writes a manifest whose sequence number is one more than that of the manifest it
//! opened. A manifest counts as durable once its writer has read it back and does not then write it
//! elsewhere. After that no older manifest may be used, however many copies are corrupted.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskOp, DiskOutcome, FileId};
use chronon_core::types::{Blob, NodeId};

use crate::oracle::decode::journal;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that a node never boots from an outdated manifest.
#[derive(Clone, Debug, Default)]
pub struct ManifestFresh {
    disks: SortedMap<NodeId, Manifests>,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Manifests {
    /// The sequence number of the newest manifest that was read back.
    durable: u64,
    /// The sequence number of the one before it.
    before: u64,
    /// The manifest that the running process wrote last.
    written: Option<(u64, Blob)>,
    /// True until the running process writes its first manifest.
    is_starting: bool,
}

impl Oracle for ManifestFresh {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } => {
                let disk = self.disks.entry(*node).or_default();
                (disk.written, disk.is_starting) = (None, true);
            }
            Observed::DiskSubmitted { node, op: DiskOp::Write { file: FileId::Manifest, data, .. } } => {
                let data = Blob(data.joined());
                let Some(sequence) = journal::manifest_sequence(data.as_slice()) else { return };
                let disk = self.disks.entry(*node).or_default();
                disk.written = Some((sequence, data));
                if !std::mem::take(&mut disk.is_starting) {
                    if sequence == disk.durable {
                        disk.durable = disk.before;
                    }
                    return;
                }
                self.compared += 1;
                if sequence <= disk.durable {
                    let what = format!(
                        "expected the node to boot from durable manifest {} or later, but the first \
                         manifest that it wrote has sequence number {sequence}",
                        disk.durable
                    );
                    found.push(Violation::new("ManifestFresh", what).at(*node));
                }
            }
            Observed::DiskCompleted { node, done } => {
                if let DiskOutcome::Read(read) = &done.outcome
                    && let Some(disk) = self.disks.get_mut(node)
                    && let Some((sequence, _)) = disk.written.take_if(|(_, written)| written == read)
                {
                    (disk.before, disk.durable) = (disk.durable, sequence);
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Disk | Kind::Rest)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["ManifestFresh"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("ManifestFresh", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
