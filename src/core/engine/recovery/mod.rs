//! Recovery: reads the manifest, the journal and the snapshots at startup.

pub(super) mod log_reader;
pub(super) mod manifest_reads;
pub(super) mod opening;
pub(super) mod read_verification;
pub(crate) mod recovered_log;
pub(super) mod segment_reads;
pub(super) mod snapshot_reads;
