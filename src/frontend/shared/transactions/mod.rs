//! The parts of native transactions that gRPC and HTTP share.

pub(crate) mod metadata;
pub(crate) mod parts;
