//! Calls that run for long and report their progress. Each can be repeated after a failure.

mod cancel;
mod clock;
mod membership;
mod redrive;
mod replay;

pub(crate) use cancel::cancel_matching;
pub(crate) use clock::{advance_clock, cluster_time};
pub(crate) use membership::change_nodes;
pub(crate) use redrive::redrive;
pub(crate) use replay::{replay, sync, tail};
