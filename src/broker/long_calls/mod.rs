//! Jobs: calls that run for long and report their progress. Each can be repeated after a failure.

mod access_backup;
mod backup;
mod cancel;
mod clock;
mod cut;
mod edit_backup;
mod emit;
mod kafka_backup;
mod membership;
mod notice_backup;
mod redrive;
mod replay;
mod restore;
mod restored_limits;
mod restored_schedules;
mod restored_schema;
mod result_backup;
mod resume;
mod transaction_backup;

pub(crate) use backup::back_up;
pub(crate) use cancel::cancel_matching;
pub(crate) use clock::{advance_clock, cluster_time};
pub(crate) use membership::change_nodes;
pub(crate) use redrive::redrive;
pub(crate) use replay::{replay, sync, tail};
pub(crate) use restore::restore;
