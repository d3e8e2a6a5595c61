//! Encodes records into the bodies of frames.

use chronon_core::codec;

use super::frame::FRAME_BYTES_MAX;
use super::record::RecordRef;

/// Encoded records that wait to be written. A record never spans two frames.
#[derive(Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    /// The end of each full frame in `bytes`.
    ends: Vec<usize>,
}

/// The error for a record that does not fit into a frame. The batch is unchanged.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("an input is longer than {FRAME_BYTES_MAX} bytes")]
pub struct RecordTooLong;

impl Batch {
    /// Appends a record.
    ///
    /// # Errors
    /// [`RecordTooLong`].
    pub fn push(&mut self, record: &RecordRef<'_>) -> Result<(), RecordTooLong> {
        let frame = self.ends.last().copied().unwrap_or(0);
        let before = self.bytes.len();
        codec::encode_to(record, &mut self.bytes);
        let length = self.bytes.len() - frame;
        if length > FRAME_BYTES_MAX {
            self.bytes.truncate(before);
            return Err(RecordTooLong);
        }
        // A constructor's arguments get a frame of their own, so the steps begin at a frame.
        let is_constructor =
            matches!(record, RecordRef::NodeCreated { .. } | RecordRef::BrokerCreated { .. });
        if is_constructor || length >= FRAME_BYTES_TARGET {
            self.ends.push(self.bytes.len());
        }
        Ok(())
    }

    /// Returns the size of the encoded records.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bodies of the frames, in order.
    pub fn bodies(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        let ends = self.ends.iter().copied().chain([self.bytes.len()]);
        starts.zip(ends).map(|(start, end)| &self.bytes[start..end]).filter(|body| !body.is_empty())
    }

    /// Removes all records, and frees the memory of a burst.
    pub fn clear(&mut self) {
        self.ends.clear();
        self.bytes.clear();
        self.bytes.shrink_to(RETAINED_BYTES_MAX);
    }
}

/// A frame ends with the record that brings it to this size.
const FRAME_BYTES_TARGET: usize = 256 << 10;
const RETAINED_BYTES_MAX: usize = 16 << 20;
