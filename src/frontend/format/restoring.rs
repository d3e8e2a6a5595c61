//! Selects the records of a file that a restore sends.

use std::collections::HashMap;

use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackedUpEvent, BackupEnd, BackupRecord, PauseTopicRequest};

/// Tracks the latest record of each event. An event that falls due during the backup is written
/// again with its new state. Event records are numbered from 1.
#[derive(Debug, Default)]
pub struct Latest {
    number: u64,
    /// The number of the latest record, by partition and offset.
    of: HashMap<(i32, i64), u64>,
}

/// The second pass over a file.
#[derive(Debug)]
pub struct Restoring {
    latest: Latest,
    pauses_topics: bool,
    /// The number of the last event record.
    number: u64,
    /// The records added, less those left out.
    added: i64,
}

impl Latest {
    pub fn note(&mut self, record: &BackupRecord) {
        if let Some(What::Event(event)) = &record.what {
            self.number += 1;
            self.of.insert(position(event), self.number);
        }
    }

    /// Returns the number of distinct events.
    pub fn count(&self) -> u64 {
        self.of.len() as u64
    }
}

impl Restoring {
    /// `latest` must have noted every record of the file.
    pub fn new(latest: Latest, pauses_topics: bool) -> Self {
        Self { latest, pauses_topics, number: 0, added: 0 }
    }

    /// Returns the records to restore in place of the file's next one.
    pub fn records(&mut self, record: BackupRecord) -> Vec<BackupRecord> {
        match &record.what {
            Some(What::Topic(topic)) if self.pauses_topics => {
                self.added += 1;
                let pause = What::PausedTopic(PauseTopicRequest { topic: topic.topic.clone() });
                return vec![record, pause.into()];
            }
            Some(What::Event(event)) => {
                self.number += 1;
                if self.latest.of.get(&position(event)) != Some(&self.number) {
                    self.added -= 1;
                    return Vec::new();
                }
            }
            Some(What::End(end)) => {
                let records = end.records.saturating_add_signed(self.added);
                return vec![What::End(BackupEnd { records }).into()];
            }
            _ => {}
        }
        vec![record]
    }
}

fn position(backed_up: &BackedUpEvent) -> (i32, i64) {
    backed_up.event.as_ref().map_or((0, 0), |event| (event.partition_id, event.offset))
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
        let end = |records| BackupRecord::from(What::End(BackupEnd { records }));
        let file = [event_at(1, 7), event_at(1, 8), event_at(2, 7), event_at(1, 7), end(4)];
        let mut latest = Latest::default();
        file.iter().for_each(|record| latest.note(record));
        assert_eq!(latest.count(), 3);
        let mut restoring = Restoring::new(latest, false);
        let kept: Vec<_> = file.into_iter().flat_map(|record| restoring.records(record)).collect();
        assert_eq!(kept, [event_at(1, 8), event_at(2, 7), event_at(1, 7), end(3)]);
    }
}
