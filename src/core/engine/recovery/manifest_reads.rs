//! Reads the manifest at startup.
//!
//! Each copy is read separately, so that an unreadable copy hides no other. Each is read twice, so
//! that a single bad read cannot decide which version is current.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::engine::manifest::{COPY_BYTES, Manifest, PLACES};
use crate::types::{ClusterId, Marks, NodeId, u64_of};

/// The pending and completed reads of the manifest.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ManifestReads {
    /// The reads in flight, each with the index of its copy.
    asked: Vec<(DiskOpId, usize)>,
    places: Vec<Vec<Bytes>>,
    is_missing: bool,
}

impl ManifestReads {
    pub(in crate::engine) fn ask(ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) -> Self {
        let mut asked = Vec::new();
        let bytes = u32::try_from(COPY_BYTES).unwrap_or(u32::MAX);
        for _ in 0..READS_EACH {
            for place in 0..PLACES {
                let id = ids();
                let offset = u64_of(place * COPY_BYTES);
                out.push(DiskOp::Read { id, file: FileId::Manifest, offset, bytes });
                asked.push((id, place));
            }
        }
        Self { asked, places: vec![Vec::new(); PLACES], is_missing: false }
    }

    /// Handles a completion. Returns true once all reads have completed.
    pub(in crate::engine) fn take(&mut self, done: DiskDone) -> bool {
        if let Some(index) = self.asked.iter().position(|(id, _)| *id == done.id) {
            let (_, place) = self.asked.swap_remove(index);
            match done.outcome {
                DiskOutcome::Read(bytes) => self.places[place].push(bytes.0),
                DiskOutcome::Missing => self.is_missing = true,
                DiskOutcome::Done | DiskOutcome::Full | DiskOutcome::Failed => {}
            }
        }
        self.asked.is_empty()
    }

    /// Returns the current manifest after checking that it belongs to this node.
    ///
    /// # Errors
    /// A message for the operator if the manifest is missing, unusable or another node's.
    pub(in crate::engine) fn open(
        &self,
        (cluster, node): (ClusterId, NodeId),
        marks: &mut dyn Marks,
    ) -> Result<Manifest, String> {
        if self.is_missing {
            return Err(
                "it has no manifest: it was never formatted, or it was wiped; a wiped node comes back under \
                        a new id"
                    .to_string(),
            );
        }
        let manifest = Manifest::open(&self.places, marks)?;
        let owner = &manifest.body.identity;
        if owner.cluster != cluster {
            return Err(format!(
                "it belongs to cluster {:032x}, not to {:032x}",
                owner.cluster.get(),
                cluster.get()
            ));
        }
        if owner.node != node {
            return Err(format!("it belongs to node {}, not to {node}", owner.node));
        }
        Ok(manifest)
    }
}

/// Number of reads of each copy.
const READS_EACH: usize = 2;
