//! Backups and restores. `save` and `restore` lead, and each other file has the part of one feature in both.

mod access_backup;
mod cut;
mod emit;
mod kafka_backup;
mod notice_backup;
mod restore;
mod restored_limits;
mod restored_schedules;
mod result_backup;
mod resume;
mod save;
mod transaction_backup;

pub(crate) use restore::restore;
pub(crate) use save::back_up;
