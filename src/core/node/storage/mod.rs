//! The node's use of its storage engine: recovery, snapshots, archives and disk space.

pub(super) mod archives;
pub(super) mod block_reads;
pub(super) mod eviction;
pub(super) mod excerpts;
pub(super) mod journal_length;
pub(super) mod pacer;
pub(super) mod reclaiming;
pub(super) mod recovery;
pub(super) mod restoring;
mod runs;
pub(super) mod snapshots;
pub(super) mod writing_snapshot;
