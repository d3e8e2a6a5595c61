//! Restores an executor from a [snapshot](super::snapshot), at once or as its bytes arrive.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::{self, ByteReader, CodecError, Truncated};
use crate::kernel::application::ChrApplication;
use crate::kernel::executor::Executor;
use crate::kernel::snapshot::SnapshotHead;
use crate::types::{EntryHeader, GroupInit, usize_of};

/// The reason that a snapshot cannot be restored. Its checksum was valid, so an incompatible build
/// wrote it.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SnapshotError {
    /// The snapshot is truncated.
    #[error("the snapshot ends early")]
    Truncated,
    /// The head, a session or a side effect does not decode.
    #[error("the snapshot is not readable: {0}")]
    Codec(#[from] CodecError),
    /// The application rejected one of its slices.
    #[error("the application refuses a slice of {bytes} bytes: {reason:02x?}")]
    Slice {
        /// Length of the slice.
        bytes: usize,
        /// The application's error, encoded.
        reason: Vec<u8>,
    },
    /// The snapshot has a newer schema than this build supports.
    #[error("{0}")]
    Schema(String),
}

impl From<Truncated> for SnapshotError {
    fn from(_: Truncated) -> Self {
        Self::Truncated
    }
}

/// An incremental restore. Its executor is not available before the end.
#[derive(Clone)]
pub struct SnapshotReader<A: ChrApplication> {
    executor: Executor<A>,
    /// Its counts are of the records that are still to come.
    head: Option<SnapshotHead>,
    /// The number of bytes restored.
    offset: usize,
}

impl<A: ChrApplication> Executor<A> {
    /// Restores an executor from a snapshot. Also returns the header of the last applied entry.
    ///
    /// # Errors
    /// [`SnapshotError`] if an incompatible build wrote the snapshot.
    pub fn restore(
        application: A,
        init: GroupInit,
        snapshot: &[u8],
    ) -> Result<(Self, EntryHeader), SnapshotError> {
        SnapshotReader::new(application, init).finish(snapshot)
    }
}

impl<A: ChrApplication> SnapshotReader<A> {
    /// Starts a restore.
    pub fn new(application: A, init: GroupInit) -> Self {
        Self { executor: Executor::new(application, init), head: None, offset: 0 }
    }

    /// Restores further whole records and slices of `prefix`, until they add up to `bytes`. Every
    /// call must pass a prefix of the same snapshot, and none a shorter one than before.
    ///
    /// # Errors
    /// [`SnapshotError`] if an incompatible build wrote the snapshot.
    pub fn advance(mut self, prefix: &[u8], bytes: usize) -> Result<Self, SnapshotError> {
        let mut reader = ByteReader::new(&prefix[self.offset..]);
        let end = self.offset.saturating_add(bytes);
        while self.offset < end
            && let Ok(piece) = take_piece(&mut reader)
        {
            self.restore(piece)?;
            self.offset = prefix.len() - reader.rest().len();
        }
        Ok(self)
    }

    /// Restores the rest of `snapshot`. Returns the executor, and the header of its last entry.
    ///
    /// # Errors
    /// [`SnapshotError`] if an incompatible build wrote the snapshot.
    pub fn finish(self, snapshot: &[u8]) -> Result<(Executor<A>, EntryHeader), SnapshotError> {
        let Self { mut executor, head, offset } = self.advance(snapshot, usize::MAX)?;
        let head = head.filter(|head| [head.sessions, head.intents, head.dead] == [0; 3]);
        let head = head.filter(|_| offset == snapshot.len()).ok_or(SnapshotError::Truncated)?;
        let dead = executor.outbox.dead_mut();
        let schema = head.schema;
        dead.restore_dropped(head.dropped);
        executor.membership = head.membership;
        executor.schema = schema;
        (executor.applied, executor.digest) = (head.last.op(), head.digest);
        executor.skipped = head.skipped.into_iter().collect();
        Ok((executor, head.last))
    }

    fn restore(&mut self, piece: &[u8]) -> Result<(), SnapshotError> {
        let Executor { application, state, sessions, outbox, .. } = &mut self.executor;
        match &mut self.head {
            None => self.head = Some(read_head::<A>(piece)?),
            Some(SnapshotHead { sessions: left @ 1.., .. }) => {
                *left -= 1;
                sessions.restore(piece)?;
            }
            Some(SnapshotHead { intents: left @ 1.., .. }) => {
                *left -= 1;
                outbox.restore(piece)?;
            }
            Some(SnapshotHead { dead: left @ 1.., .. }) => {
                *left -= 1;
                outbox.dead_mut().restore(piece)?;
            }
            Some(head) => application.restore(state, head.schema, piece).map_err(|error| {
                SnapshotError::Slice { bytes: piece.len(), reason: codec::encode(&error) }
            })?,
        }
        Ok(())
    }
}

fn read_head<A: ChrApplication>(piece: &[u8]) -> Result<SnapshotHead, SnapshotError> {
    let head: SnapshotHead = codec::decode(piece)?;
    let schema = head.schema;
    let known = A::SCHEMA;
    if schema > known {
        let why = alloc::format!("the snapshot has schema {schema}; this build knows {known}");
        return Err(SnapshotError::Schema(why));
    }
    Ok(head)
}

fn take_piece<'a>(reader: &mut ByteReader<'a>) -> Result<&'a [u8], Truncated> {
    let length = reader.u32()?;
    reader.take(usize_of(u64::from(length)))
}
