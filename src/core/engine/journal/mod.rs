//! The journal: a write-ahead log of segments that all groups of a node share.
//!
//! Recovery rests on these rules:
//!
//! * No written block is rewritten, so a torn write cannot damage acknowledged data.
//! * A hard state is written twice, in different blocks, because no peer has a copy of it.
//! * A truncation, the new entries and the hard state are records of the same journal. A view change thus needs no
//!   ordering between files.
//! * Every record has a node-wide *ordinal*, and the higher one wins. The newest record of an op is thus known
//!   wherever it lies.
//! * Each use of a segment has a new *generation*, stored in clear and under every flush's hash. A file is thus
//!   recycled without zeroing. Only its first block is rewritten, because recovery must be able to read it to find
//!   the journal's end.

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
