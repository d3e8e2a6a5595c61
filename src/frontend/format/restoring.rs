//! Applies the broker's selection to the records of a file, which stay in their format.

use chronon_broker::api::{
    self as api, LatestRecords, PauseTopic, RecordChoice, RecordOutline, RecordSelection,
};
use chronon_broker::format::backup;
use chronon_db::catalog::access::SavedAccess;
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackedUpEvent, BackupEnd, BackupRecord, PauseTopicRequest};

/// The first pass over a file.
#[derive(Debug, Default)]
pub struct Latest {
    records: LatestRecords,
    /// The records of access control that follow an event, as they did before version 0.4.0.
    late_access: Vec<BackupRecord>,
}

/// The second pass over a file. It moves access control before the events, so that those are never unprotected.
#[derive(Debug)]
pub struct Restoring {
    selection: RecordSelection,
    /// `None` from the first event on.
    late_access: Option<Vec<BackupRecord>>,
}

impl Latest {
    pub fn note(&mut self, record: &BackupRecord) {
        let outline = outline(record);
        if matches!(outline, RecordOutline::Access) && self.count() > 0 {
            self.late_access.push(record.clone());
        }
        self.records.note(outline);
    }

    /// Returns the number of distinct events.
    pub fn count(&self) -> u64 {
        self.records.event_count()
    }
}

impl Restoring {
    /// `latest` must have noted every record of the file.
    pub fn new(latest: Latest, pauses_topics: bool) -> Self {
        Self { selection: latest.records.select(pauses_topics), late_access: Some(latest.late_access) }
    }

    /// Leaves out the records of access control.
    pub fn leave_out_access(&mut self) {
        self.selection.leave_out_access();
        self.late_access = Some(Vec::new());
    }

    /// Returns the records to restore in place of the file's next one.
    pub fn records(&mut self, record: BackupRecord) -> Vec<BackupRecord> {
        let mut records =
            if is_event(&record) { self.late_access.take().unwrap_or_default() } else { Vec::new() };
        records.extend(self.select(record));
        records
    }

    fn select(&mut self, record: BackupRecord) -> Vec<BackupRecord> {
        let is_moved = self.late_access.is_none() && matches!(outline(&record), RecordOutline::Access);
        match self.selection.choose(outline(&record)) {
            RecordChoice::Keep if is_moved => Vec::new(),
            RecordChoice::Keep => vec![record],
            RecordChoice::KeepAndPause(topic) => {
                let pause = if matches!(record.what, Some(What::Encoded(_))) {
                    let pause = api::BackupRecord::PausedTopic(PauseTopic { topic, pauses: true });
                    What::Encoded(backup::encode(&pause).into())
                } else {
                    What::PausedTopic(PauseTopicRequest { topic })
                };
                vec![record, pause.into()]
            }
            RecordChoice::SupersededBy(_) | RecordChoice::Unwanted => Vec::new(),
            RecordChoice::End { records } => {
                vec![What::End(BackupEnd { records, ..BackupEnd::default() }).into()]
            }
        }
    }
}

/// Returns true if the message holds an event.
pub fn is_event(record: &BackupRecord) -> bool {
    matches!(outline(record), RecordOutline::Event { .. })
}

/// Returns the name of the topic that the message creates.
pub fn topic_of(record: &BackupRecord) -> Option<&str> {
    if let RecordOutline::Topic(topic) = outline(record) { Some(topic) } else { None }
}

/// Returns true if the message turns access control on.
pub fn enables_access(record: &BackupRecord) -> bool {
    let Some(What::Encoded(encoded)) = &record.what else { return false };
    matches!(outline(record), RecordOutline::Access)
        && backup::decode(encoded) == Ok(api::BackupRecord::Access(SavedAccess::Enabled))
}

pub(super) fn outline(record: &BackupRecord) -> RecordOutline<'_> {
    match &record.what {
        Some(What::Topic(topic)) => RecordOutline::Topic(&topic.topic),
        // A record without an outline is passed on, and the node refuses it with the reason.
        Some(What::Encoded(encoded)) => backup::outline(encoded).unwrap_or(RecordOutline::Other),
        Some(What::Event(BackedUpEvent { event: Some(event), .. })) => {
            RecordOutline::Event { partition_id: event.partition_id, offset: event.offset.cast_unsigned() }
        }
        Some(What::End(end)) => RecordOutline::End { records: end.records },
        _ => RecordOutline::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::{BackedUpEvent, BackupEnd, BackupRecord, Latest, Restoring, What};
    use chronon_wire::proto::cronos_db::Event;

    #[test]
    fn the_last_record_of_an_event_counts() {
        let event_at = |partition_id, offset| {
            let event = Some(Event { partition_id, offset, ..Event::default() });
            BackupRecord::from(What::Event(BackedUpEvent { event, ..BackedUpEvent::default() }))
        };
        let end = |records| BackupRecord::from(What::End(BackupEnd { records, ..BackupEnd::default() }));
        let file = [event_at(1, 7), event_at(1, 8), event_at(2, 7), event_at(1, 7), end(4)];
        let mut latest = Latest::default();
        file.iter().for_each(|record| latest.note(record));
        assert_eq!(latest.count(), 3);
        let mut restoring = Restoring::new(latest, false);
        let kept: Vec<_> = file.into_iter().flat_map(|record| restoring.records(record)).collect();
        assert_eq!(kept, [event_at(1, 8), event_at(2, 7), event_at(1, 7), end(3)]);
    }
}
