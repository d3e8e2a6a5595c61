//! Decoders of the on-disk formats, which share no code with the engine that they check, and
//! readers of consensus messages and the catalog.

pub(crate) mod archive;
pub(crate) mod catalog;
pub(crate) mod chunk_file;
pub(crate) mod events;
pub(crate) mod fields;
pub(crate) mod freezes;
pub(crate) mod journal;
pub(crate) mod messages;
