//! Checks the index by which a read of a log seeks a time.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{EventsQuery, EventsState, EventsView, LogId, LogRead};
use chronon_db::model::PartitionName;

use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::topic::Topic;

/// Checks that a seek to the earliest of all times skips no record.
pub(in crate::oracle::event_fates) fn audit_times(
    topics: &SortedMap<PartitionName, Topic>,
    state: &EventsState,
) -> Result<(), Broken> {
    for (name, topic) in topics {
        let first_offset = |since_ms| {
            let log = LogId { topic: name.clone(), id: topic.id };
            let reads = vec![LogRead { log, from: 0, since_ms, bytes_max: 0 }];
            let EventsView::Logs(mut pages) = state.view(&EventsQuery::Logs { reads, bytes_max: 0 }) else {
                return None;
            };
            let page = pages.pop()?;
            Some(page.runs.first().map_or(page.next, |run| run.seq))
        };
        let first = first_offset(None);
        let sought = first_offset(Some(i64::MIN));
        if sought != first {
            let what = format!(
                "expected a seek to the earliest time in topic {name} to find offset {first:?}, but it finds {sought:?}"
            );
            return Err(Broken::new("KeptInOrder", what));
        }
    }
    Ok(())
}
