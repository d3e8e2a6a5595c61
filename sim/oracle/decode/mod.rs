//! Decoders of the on-disk formats. They share no code with the engine that they check.

pub(crate) mod archive;
pub(crate) mod fields;
pub(crate) mod journal;
