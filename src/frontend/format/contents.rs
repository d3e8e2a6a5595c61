//! Decodes every record of a backup file as a restore does, and counts what the file holds.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use serde::Serialize;

use super::file::Decoder;
use super::first::loss_warning;
use super::records::read_into;
use chronon_broker::api::{
    BackupRecord, KafkaRecord, LeftOutPartitions, RestoreBatch, RestoreProgress, SavedNotice,
    TransactionRecord,
};
use chronon_broker::format::backup::{FileError, Format};
use chronon_db::catalog::access::SavedAccess;
use chronon_wire::proto::ext::backup_record::What;

/// The contents of a whole backup.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Contents {
    pub format: u32,
    pub topics: BTreeMap<String, TopicContents>,
    pub kafka_groups: BTreeSet<String>,
    pub access: AccessContents,
    pub prepared_transactions: BTreeSet<String>,
    /// The reason for each prepared transaction that the backup only names.
    pub transactions_left_out: BTreeMap<String, String>,
    /// The deliveries that the prepared transactions acknowledge.
    pub prepared_acks: u64,
    pub partitions_left_out: LeftOutPartitions,
    /// It tells of the data that the file's format has dropped.
    pub warning: Option<String>,
    /// The partitions and offsets so far, in format 1, which may record an event twice.
    seen_events: BTreeSet<(i32, u64)>,
}

/// The access state of a backup.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct AccessContents {
    pub enabled: bool,
    pub identities: BTreeSet<String>,
    pub tokens: u64,
    pub jwt_issuer: Option<String>,
}

/// The counts of one topic.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct TopicContents {
    pub partitions: u64,
    pub events: u64,
    /// The ids of finished events.
    pub message_ids: u64,
    pub consumer_groups: u64,
    pub endpoints: u64,
    pub schedules: u64,
    pub dedicated: bool,
    /// The consumer groups and endpoints that have limits.
    pub limited_groups: u64,
}

impl Contents {
    /// Reads a file to its end.
    ///
    /// # Errors
    /// The file is truncated, corrupt or unreadable, or has a record that this version cannot restore.
    pub fn read(input: impl Read) -> Result<Self, FileError> {
        let mut decoder = Decoder::open(input)?;
        let mut contents = Self { format: Format::First.number(), ..Self::default() };
        let mut batch = RestoreBatch::default();
        let mut claimed = None;
        while let Some(message) = decoder.next_message()? {
            let number = batch.total() + 1;
            let corrupt = |why: &str| FileError::Corrupt(format!("record {number}: {why}"));
            match message.what.ok_or_else(|| corrupt("its kind is unknown"))? {
                What::Header(header) => contents.format = header.format,
                What::End(end) => {
                    claimed = Some(end.records);
                    contents.warning = loss_warning(&end);
                }
                what => read_into(&mut batch, what).map_err(|error| corrupt(&error.to_string()))?,
            }
            for record in batch.take(RestoreProgress::default(), false).records {
                contents.count(record).map_err(corrupt)?;
            }
        }
        let claimed = claimed.ok_or(FileError::Truncated)?;
        batch.check_end(Some(claimed)).map_err(|damage| FileError::Corrupt(damage.to_string()))?;
        Ok(contents)
    }

    fn count(&mut self, record: BackupRecord) -> Result<(), &'static str> {
        match record {
            BackupRecord::Topic { topic, partitions, dedicated, .. } => {
                let counts = self.topics.entry(topic).or_default();
                counts.partitions = partitions.into();
                counts.dedicated = dedicated.is_some();
            }
            BackupRecord::Access(SavedAccess::Enabled) => self.access.enabled = true,
            BackupRecord::Access(SavedAccess::Issuer(issuer, _)) => {
                self.access.jwt_issuer = Some(issuer.issuer)
            }
            BackupRecord::Access(SavedAccess::Identity { name, tokens, .. }) => {
                self.access.identities.insert(name);
                self.access.tokens += tokens.len() as u64;
            }
            BackupRecord::Transaction(TransactionRecord::Event { topic, .. })
            | BackupRecord::Notice(SavedNotice { topic, .. }) => {
                self.topic(&topic)?;
            }
            BackupRecord::Transaction(TransactionRecord::Ack { .. }) => self.prepared_acks += 1,
            BackupRecord::Transaction(TransactionRecord::Prepared { id, .. }) => {
                self.prepared_transactions.insert(id);
            }
            BackupRecord::Transaction(TransactionRecord::LeftOut { id, reason }) => {
                self.transactions_left_out.insert(id, reason);
            }
            BackupRecord::LeftOut(partitions) => self.partitions_left_out = partitions,
            BackupRecord::Split { topic, .. } => self.topic(&topic)?.partitions += 1,
            BackupRecord::Group(group) => self.topic(&group.topic)?.consumer_groups += 1,
            BackupRecord::GroupLimits(limits) => self.topic(&limits.topic)?.limited_groups += 1,
            BackupRecord::Endpoint(endpoint) => self.topic(&endpoint.topic)?.endpoints += 1,
            BackupRecord::Schedule(schedule) => self.topic(&schedule.topic)?.schedules += 1,
            BackupRecord::Ids { topic, ids, .. } => self.topic(&topic)?.message_ids += ids.len() as u64,
            BackupRecord::Event(event) => {
                if self.format != Format::First.number()
                    || self.seen_events.insert((event.partition_id, event.offset))
                {
                    self.topic(&event.topic)?.events += 1;
                }
            }
            BackupRecord::Kafka(KafkaRecord::Offsets { group, .. }) => {
                self.kafka_groups.insert(group);
            }
            BackupRecord::Kafka(KafkaRecord::Settings { .. } | KafkaRecord::Bounds { .. })
            | BackupRecord::KafkaSettings(_)
            | BackupRecord::KafkaSavings(..)
            | BackupRecord::Limits(_)
            | BackupRecord::PausedTopic(_)
            | BackupRecord::PausedGroup(_)
            | BackupRecord::PausedSchedule(_)
            | BackupRecord::SchedulePosition { .. } => {}
        }
        Ok(())
    }

    fn topic(&mut self, name: &str) -> Result<&mut TopicContents, &'static str> {
        self.topics.get_mut(name).ok_or("no earlier record creates its topic")
    }
}
