//! Counts the job options and limits that format 1 cannot hold. The last record of a backup has the counts.

use chronon_broker::api::internal::{BackedUpEvent, BackupRecord, SetSchedule};
use chronon_wire::internal::ext::BackupEnd;

/// Adds the part of a record that format 1 drops.
pub(super) fn count(end: &mut BackupEnd, record: &BackupRecord) {
    match record {
        BackupRecord::Event(BackedUpEvent { event, .. })
        | BackupRecord::Schedule(SetSchedule { event, .. }) => {
            end.dropped_job_options += u64::from(event.job().is_some());
        }
        BackupRecord::GroupLimits(_) => end.dropped_limits += 1,
        _ => {}
    }
}

/// Returns the warning for a backup that lacks job options or limits.
pub fn loss_warning(end: &BackupEnd) -> Option<String> {
    let BackupEnd { dropped_job_options: options, dropped_limits: limits, .. } = *end;
    (options > 0 || limits > 0).then(|| {
        format!(
            "format 1 has no job options and no limits of consumer groups, so this backup lacks them \
             (events and schedules: {options}; groups and endpoints: {limits}); format 2 keeps them"
        )
    })
}
