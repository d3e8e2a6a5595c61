//! Writes new versions of the manifest safely: to one area and then to the other, each with a
//! write, a barrier and a read-back.
//!
//! A read may return bad data, so a mismatch is read again. A write may be lost, so it is then
//! repeated too. The other area holds an intact version throughout.

use alloc::string::String;

use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::engine::manifest::{AREA_BYTES, Manifest, ManifestBody};
use crate::types::{Blob, Mark};

/// The current manifest, and the version being written.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ManifestStore {
    current: Manifest,
    writing: Option<Writing>,
}

#[derive(Clone, Debug)]
struct Writing {
    next: Manifest,
    area: Blob,
    /// The offset of the area being written. `then` is the area to write next.
    offset: u64,
    then: Option<u64>,
    barrier: DiskOpId,
    read_back: DiskOpId,
    /// The remaining attempts to read back and to write.
    reads_left: u32,
    writes_left: u32,
}

/// Maximum number of read-backs per write, and of writes per area.
const READS_MAX: u32 = 3;
const WRITES_MAX: u32 = 3;

/// The effect of a disk completion on the manifest.
#[derive(Debug, Eq, PartialEq)]
pub(in crate::engine) enum ManifestEvent {
    /// The completion belongs to another component.
    NotMine,
    /// The update is still in progress.
    Step,
    /// The new version is now current.
    Installed,
}

impl ManifestStore {
    pub(in crate::engine) fn opened(current: Manifest) -> Self {
        Self { current, writing: None }
    }

    pub(in crate::engine) fn body(&self) -> &ManifestBody {
        &self.current.body
    }

    pub(in crate::engine) fn current(&self) -> &Manifest {
        &self.current
    }

    pub(in crate::engine) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Starts to write the next version. `ids` returns unused operation ids.
    ///
    /// # Errors
    /// A message for the operator if the body is too large.
    pub(in crate::engine) fn write(
        &mut self,
        body: ManifestBody,
        mut ids: impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), String> {
        assert!(self.writing.is_none(), "only one manifest write is in flight");
        let current = &self.current.body;
        assert!(body.identity == current.identity, "a directory's identity never changes");
        assert!(body.next_generation >= current.next_generation, "no generation is used twice");
        assert!(body.segment_slots >= current.segment_slots, "a slot that may be lent stays known");
        assert!(
            body.amnesia.is_some() || current.amnesia.is_none(),
            "a detected rollback is never forgotten"
        );
        assert!(!body.segments.is_empty(), "a manifest lists the open segment");
        let next = Manifest { sequence: self.current.sequence + 1, body };
        let area = Blob::from(next.to_area()?);
        let [offset, other] = next.offsets();
        let mut writing = Writing {
            next,
            area,
            offset,
            then: Some(other),
            barrier: DiskOpId(0),
            read_back: DiskOpId(0),
            reads_left: 0,
            writes_left: WRITES_MAX,
        };
        writing.write(&mut ids, out);
        self.writing = Some(writing);
        Ok(())
    }

    /// Handles a disk completion.
    ///
    /// # Errors
    /// A message for the operator if the read-back still differs after all retries.
    pub(in crate::engine) fn on_done(
        &mut self,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<ManifestEvent, String> {
        let Some(writing) = &mut self.writing else { return Ok(ManifestEvent::NotMine) };
        if done.id == writing.barrier && done.outcome == DiskOutcome::Done {
            writing.read(ids, out);
            return Ok(ManifestEvent::Step);
        }
        if done.id != writing.read_back {
            return Ok(ManifestEvent::NotMine);
        }
        match &done.outcome {
            DiskOutcome::Read(found) if *found == writing.area => {
                if let Some(other) = writing.then.take() {
                    writing.offset = other;
                    writing.writes_left = WRITES_MAX;
                    writing.write(ids, out);
                    return Ok(ManifestEvent::Step);
                }
                self.current = writing.next.clone();
                self.writing = None;
                Ok(ManifestEvent::Installed)
            }
            _ if writing.reads_left > 0 => {
                out.marks.hit(Mark::ManifestReadAgain);
                writing.read(ids, out);
                Ok(ManifestEvent::Step)
            }
            _ if writing.writes_left > 0 => {
                out.marks.hit(Mark::ManifestWrittenAgain);
                writing.write(ids, out);
                Ok(ManifestEvent::Step)
            }
            _ => Err(String::from("the manifest read back is not the one written")),
        }
    }
}

impl Writing {
    fn write(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        self.writes_left -= 1;
        self.reads_left = READS_MAX;
        let id = ids();
        self.barrier = ids();
        out.push(DiskOp::Write {
            id,
            file: FileId::Manifest,
            offset: self.offset,
            data: self.area.clone().into(),
        });
        out.push(DiskOp::Barrier { id: self.barrier });
    }

    fn read(&mut self, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        self.reads_left -= 1;
        self.read_back = ids();
        let bytes = u32::try_from(AREA_BYTES).unwrap_or(u32::MAX);
        out.push(DiskOp::Read { id: self.read_back, file: FileId::Manifest, offset: self.offset, bytes });
    }
}
