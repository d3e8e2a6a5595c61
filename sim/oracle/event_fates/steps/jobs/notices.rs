//! Checks that a partition queues exactly one notice of each failure, and keeps it until it is published.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{EventsQuery, EventsView, Notice, NoticeSubject, WrittenNotice};

use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::steps::picture::Change;

/// The notices of one topic.
#[derive(Clone, Default)]
pub(in crate::oracle::event_fates::steps) struct Notices {
    /// True once a consumer group has had a failure topic.
    is_used: bool,
    /// True if the last listing may have lacked some.
    is_cut: bool,
    waiting: SortedSet<u64>,
    /// No notice so far has had this number or a higher one.
    next_number: u64,
    /// The notices from a backup that wait, by message id, each with its number once a listing has shown that.
    restored: SortedMap<String, Option<u64>>,
    /// Those that the current entry must have queued.
    arrivals: Vec<WrittenNotice>,
}

/// The notices that one consumer group must have queued in the current entry.
pub(in crate::oracle::event_fates::steps) enum Owed {
    /// The notice of a dead letter has its position and its attempts, and that of a pause has neither.
    Notice {
        group: String,
        target: String,
        letter: Option<(u64, u32)>,
        is_certain: bool,
    },
    Restored(WrittenNotice),
    /// The model does not know how an attempt has ended.
    Unknown,
}

impl Notices {
    pub(super) fn remove(&mut self, numbers: &[u64]) {
        self.waiting.retain(|number| !numbers.contains(number));
        self.restored.retain(|_, number| number.is_none_or(|number| !numbers.contains(&number)));
    }

    pub(super) fn restore(&mut self, notices: &[WrittenNotice]) {
        for notice in notices {
            if !self.restored.contains_key(&notice.message_id) {
                self.restored.insert(notice.message_id.clone(), None);
                self.arrivals.push(notice.clone());
            }
        }
    }

    pub(super) fn check(
        &mut self,
        mut owed: Vec<Owed>,
        is_used: bool,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        // A group may have had a failure topic only within the entry.
        self.is_used |= is_used || change.acts.iter().any(|act| act.job().is_some());
        if !self.is_used {
            return Ok(());
        }
        let rows = list(change);
        owed.extend(self.arrivals.drain(..).map(Owed::Restored));
        for (number, notice) in &rows {
            if let NoticeSubject::Restored(written) = &notice.subject {
                self.restored.insert(written.message_id.clone(), Some(*number));
            }
        }
        let (old, new): (Vec<_>, Vec<_>) = rows.iter().partition(|(number, _)| *number < self.next_number);
        let expected = std::mem::replace(&mut self.waiting, rows.iter().map(|(number, _)| *number).collect());
        self.next_number = rows.iter().map(|(number, _)| number + 1).fold(self.next_number, u64::max);
        let was_cut = std::mem::replace(&mut self.is_cut, rows.len() >= TARGET_PAGE_MAX);
        if was_cut || self.is_cut {
            return Ok(());
        }
        if old.len() != expected.len() || old.iter().any(|(number, _)| !expected.contains(number)) {
            return Err(Broken::new(
                "NoticeQueued",
                format!("expected the notices {expected:?} to wait, but those are {old:?}"),
            ));
        }
        let may_have_others =
            change.before.is_none() || owed.iter().any(|owed| matches!(owed, Owed::Unknown));
        for (_, notice) in new {
            compared.notices += 1;
            match owed.iter().position(|owed| owed.is_met_by(notice, change)) {
                Some(index) => drop(owed.swap_remove(index)),
                None if may_have_others => {}
                None => {
                    let what = format!(
                        "expected one notice for each failure, but op {} has also queued {notice:?}",
                        change.step.op
                    );
                    return Err(Broken::new("NoticeQueued", what));
                }
            }
        }
        for missing in owed {
            if let Owed::Restored(notice) = missing {
                let what = format!("expected op {} to queue {notice:?} from a backup", change.step.op);
                return Err(Broken::new("NoticeQueued", what));
            }
            if let Owed::Notice { group, target, letter, is_certain: true } = missing {
                let what = format!(
                    "expected a notice for topic {target} of the failure {letter:?} in consumer group {group}, but op {} has queued none",
                    change.step.op
                );
                return Err(Broken::new("NoticeQueued", what));
            }
        }
        Ok(())
    }
}

impl Owed {
    fn is_met_by(&self, notice: &Notice, change: &Change<'_>) -> bool {
        if let Self::Restored(owed) = self
            && let NoticeSubject::Restored(written) = &notice.subject
        {
            return *owed == **written && notice.target == owed.target;
        }
        let Self::Notice { group, target, letter, .. } = self else { return false };
        let subject = letter.map_or(NoticeSubject::PausedEndpoint, |(seq, attempts)| {
            NoticeSubject::DeadLetter { seq, offset: change.history().ready[&seq], attempts }
        });
        (&notice.group, &notice.target, &notice.subject, notice.at.as_nanos())
            == (group, target, &subject, change.step.now)
    }
}

fn list(change: &Change<'_>) -> Vec<(u64, Notice)> {
    let mut after = 0;
    while let EventsView::Notices(Some(page)) = (change.step.ask)(EventsQuery::Notices { after }) {
        if page.log.topic == *change.topic {
            return page.rows.into_iter().map(|(number, notice, _)| (number, notice)).collect();
        }
        after = page.partition_number;
    }
    Vec::new()
}

/// A listing has at most this many notices for one failure topic.
const TARGET_PAGE_MAX: usize = 64;
