//! Oracles of the journal, manifest, snapshots and archives.

pub(super) mod archive_durable;
pub(super) mod archives;
pub(super) mod inspection;
pub(super) mod manifests;
pub(super) mod scrub;
pub(super) mod shadow;
pub(super) mod snapshots;
pub(super) mod space;
