//! The journal: a write-ahead log of segments that all groups of a node share.

pub(super) mod findings;
pub(super) mod flush;
pub(super) mod flush_buffers;
pub(super) mod flush_writer;
pub(super) mod footer;
pub(super) mod frontier;
pub(super) mod idle;
pub(super) mod large_segments;
pub(super) mod log_writer;
pub(super) mod payloads;
pub(super) mod record;
pub(super) mod retention;
pub(super) mod sizes;
pub(super) mod writer;
