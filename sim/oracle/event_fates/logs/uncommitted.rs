//! Follows the records that transactions append to a log at once.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{EventsQuery, EventsState, EventsView, KeptFrom, RecordBatch};
use chronon_db::model::{PartitionName, Retention};

use super::Target;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::steps::Effect;
use crate::oracle::event_fates::topic::Topic;

impl Target<'_> {
    pub(super) fn is_log(&self) -> bool {
        self.topic.config.retention == Retention::Log
    }

    pub(super) fn appends_at_once(&self, transaction: u64, batch: &RecordBatch) -> bool {
        let has_staged = self.log.staged.keys().any(|(stager, _)| *stager == transaction);
        self.is_log() && batch.marked.is_empty() && !has_staged
    }

    /// An abort removes the records as a cancel would.
    pub(super) fn resolve_records(&mut self, transaction: u64, commits: bool) {
        let records = self.topic.uncommitted.remove_where(|_, (owner, _)| *owner == transaction);
        for (seq, (_, offset)) in records.filter(|_| !commits) {
            self.topic.jobs.revoked.insert(offset);
            self.topic.records.remove(&offset);
            self.topic.contents.remove(&offset);
            self.topic.groups.values_mut().for_each(|group| group.cancelled(seq));
            self.effects.push(Effect::Aborted { seq });
        }
    }
}

/// Its listings also have the records of open transactions, which count for retention.
pub(in crate::oracle::event_fates) fn ask_with_uncommitted(
    state: &EventsState,
    question: &EventsQuery,
) -> EventsView {
    if let EventsQuery::Kept { topic, group, from } = question
        && let Some(view) = state.kept_with_uncommitted(topic, group, *from)
    {
        return view;
    }
    state.view(question)
}

/// Checks that listings and backups have all retained events except the records of open transactions.
pub(in crate::oracle::event_fates) fn audit_listings(
    topics: &SortedMap<PartitionName, Topic>,
    state: &EventsState,
) -> Result<(), Broken> {
    for (name, topic) in topics.iter().filter(|(_, topic)| !topic.uncommitted.is_empty()) {
        let Some(mut expected) = state.kept_with_uncommitted(name, "", KeptFrom::Seq(0)).and_then(seqs_of)
        else {
            continue;
        };
        expected.retain(|seq| !topic.uncommitted.contains_key(seq));
        let kept = EventsQuery::Kept { topic: name.clone(), group: String::new(), from: KeptFrom::Seq(0) };
        for query in [kept, EventsQuery::Endings { topic: name.clone(), from: 0 }] {
            let view = state.view(&query);
            if let Some(listed) = seqs_of(view).filter(|listed| *listed != expected) {
                let what = format!(
                    "expected topic {name} to list the committed events {expected:?}, but it lists {listed:?}"
                );
                return Err(Broken::new("KeptInOrder", what));
            }
        }
    }
    Ok(())
}

/// Returns `None` unless the page is the whole listing.
fn seqs_of(view: EventsView) -> Option<Vec<u64>> {
    match view {
        EventsView::Kept { rows, is_end: true, .. } => Some(rows.iter().map(|row| row.seq).collect()),
        EventsView::Endings { rows, is_end: true, .. } => Some(rows.iter().map(|(row, _)| row.seq).collect()),
        _ => None,
    }
}
