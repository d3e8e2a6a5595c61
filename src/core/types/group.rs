//! The bootstrap parameters of a consensus group.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{ClusterId, EntryHeader, EntryKind, GroupId, Hash, NodeId, Op, Protocol, Timestamp, View};

/// Maximum number of voters in a group.
pub const VOTERS_MAX: usize = 7;

/// The bootstrap parameters of a group, identical on all its replicas. The genesis hash covers
/// them, so the logs of groups with different parameters can never mix.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct GroupInit {
    /// The cluster the group belongs to.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// Name of the application that the group runs.
    pub kind: String,
    /// The initial voters, ascending. A replica's index is its position in this list.
    pub voters: Vec<NodeId>,
    /// Maximum number of client sessions. Beyond it, the least recently used session is evicted.
    /// Sessions are also evicted when their cached answers exceed
    /// [`crate::kernel::SESSION_BYTES_MAX`].
    pub sessions_max: u32,
    /// Settings for the archive of committed entries, or `None` if the group has no archive.
    pub archive: Option<Archiving>,
}

/// A group's archive settings. They are identical on all replicas, because they and the log
/// determine the chunk boundaries.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Archiving {
    /// Target chunk size. A chunk ends with the entry that brings its headers and payloads to this
    /// many bytes.
    pub chunk_bytes: u32,
    /// Maximum number of chunks retained. Beyond it, the oldest is dropped.
    pub chunks_max: u32,
}

/// The valid range of [`Archiving::chunk_bytes`].
pub const ARCHIVE_CHUNK_BYTES: core::ops::RangeInclusive<u32> = 1 << 10..=64 << 20;

/// The reason a group's bootstrap parameters are invalid.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum GroupInitError {
    /// Too few or too many voters.
    #[error("group {group} has {found} voters; 1 to {VOTERS_MAX} are allowed")]
    Voters {
        /// The group.
        group: u32,
        /// The number of voters given.
        found: usize,
    },
    /// The list of voters is not strictly ascending.
    #[error("group {group}: voters must be listed once each, in ascending order")]
    Order {
        /// The group.
        group: u32,
    },
    /// `sessions_max` is 0, so no client could open a session.
    #[error("group {group}: sessions_max is 0; at least 1 is needed")]
    Sessions {
        /// The group.
        group: u32,
    },
    /// The archive's chunk size is out of range, or `chunks_max` is 0.
    #[error(
        "group {group}: an archive of {chunks_max} chunks of {chunk_bytes} bytes; at least 1 chunk is needed, of {} to {} bytes",
        ARCHIVE_CHUNK_BYTES.start(),
        ARCHIVE_CHUNK_BYTES.end()
    )]
    Archive {
        /// The group.
        group: u32,
        /// The chunk size given.
        chunk_bytes: u32,
        /// The chunk count given.
        chunks_max: u32,
    },
}

impl GroupInit {
    /// Validates the bootstrap parameters.
    ///
    /// # Errors
    /// [`GroupInitError`] for the first invalid parameter.
    pub fn validate(&self) -> Result<(), GroupInitError> {
        let group = self.group.get();
        if !(1..=VOTERS_MAX).contains(&self.voters.len()) {
            return Err(GroupInitError::Voters { group, found: self.voters.len() });
        }
        if !self.voters.is_sorted_by(|a, b| a < b) {
            return Err(GroupInitError::Order { group });
        }
        if self.sessions_max == 0 {
            return Err(GroupInitError::Sessions { group });
        }
        if let Some(Archiving { chunk_bytes, chunks_max }) = self.archive
            && (chunks_max == 0 || !ARCHIVE_CHUNK_BYTES.contains(&chunk_bytes))
        {
            return Err(GroupInitError::Archive { group, chunk_bytes, chunks_max });
        }
        Ok(())
    }

    /// Returns the header of op 0 under VSR. Every replica derives it, and no journal stores it.
    pub fn genesis(&self) -> EntryHeader {
        self.genesis_under(Protocol::Vsr)
    }

    /// Returns the header of op 0 under `protocol`. It differs between protocols, so that their
    /// logs can never mix.
    pub fn genesis_under(&self, protocol: Protocol) -> EntryHeader {
        let mut bytes = codec::encode(self);
        match protocol {
            Protocol::Vsr => {}
            Protocol::Raft => bytes.push(1),
        }
        EntryHeader::genesis(self.group, Hash::of(&bytes))
    }

    /// Returns the first view. It depends on the group id, which spreads the groups' primaries over
    /// the voters.
    pub fn first_view(&self) -> View {
        let voters = crate::types::u64_of(self.voters.len());
        View::new(1 + u64::from(self.group.get()) % voters)
    }
}

impl EntryHeader {
    fn genesis(group: GroupId, init_hash: Hash) -> Self {
        Self::seal(
            group,
            EntryKind::Genesis,
            View::new(0),
            Op::GENESIS,
            Timestamp::default(),
            init_hash,
            Hash::ZERO,
            0,
        )
    }
}
