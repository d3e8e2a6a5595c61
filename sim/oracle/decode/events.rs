//! Reads the envelope of a command of the event database without the core's code, and sorts commands by subject.

use chronon_core::codec;
use chronon_db::events::{AttemptReport, Compressed, EventsCommand, JobOptions};
use chronon_db::model::PartitionName;

/// The index of each event that has optional fields, with their size. That of an origin does not count.
pub(crate) type FieldSizes = Vec<(usize, u64)>;

/// The parts of an envelope that concern jobs.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobFields {
    /// The options of events, each with the event's index.
    options: Vec<(u32, JobOptions)>,
    /// The indexes of the events that belong to another partition, and come only to learn of a duplicate.
    foreign: Vec<u32>,
    /// The name of the member that claims or attaches.
    pub worker: Option<String>,
    pub reports: Vec<AttemptReport>,
}

impl JobFields {
    /// A body without a whole envelope has none.
    pub(crate) fn of(body: &[u8]) -> Self {
        if let Some(compressed) = Compressed::of(body) {
            return compressed.expand().map(|body| Self::of(&body)).unwrap_or_default();
        }
        let Some((fields, _)) = body.strip_prefix(&TAGGED).and_then(split_counted) else {
            return Self::default();
        };
        let rows = field(fields, EVENTS_FIELD).and_then(field_rows).unwrap_or_default();
        let foreign = rows.iter().filter(|(_, row)| field(row, FOREIGN_FIELD).is_some());
        let foreign = foreign.map(|(item, _)| *item).collect();
        let options = rows
            .into_iter()
            .filter_map(|(item, row)| Some((item, codec::decode(field(row, JOB_FIELD)?).ok()?)));
        Self {
            options: options.collect(),
            foreign,
            worker: field(fields, WORKER_FIELD).and_then(|bytes| codec::decode(bytes).ok()),
            reports: field(fields, REPORTS_FIELD)
                .and_then(|bytes| codec::decode(bytes).ok())
                .unwrap_or_default(),
        }
    }

    pub(crate) fn is_foreign(&self, item: u32) -> bool {
        self.foreign.contains(&item)
    }

    /// Returns the options of the event with this index.
    pub(crate) fn get(&self, item: u32) -> Option<&JobOptions> {
        self.options.iter().find(|(index, _)| *index == item).map(|(_, job)| job)
    }
}

/// A body without a whole envelope has none.
pub(crate) fn optional_field_sizes(body: &[u8]) -> FieldSizes {
    envelope_field(body, EVENTS_FIELD).and_then(|table| field_sizes(&table)).unwrap_or_default()
}

/// Returns true if a later revision of the topic must refuse the command.
pub(crate) fn limits_revision(body: &[u8]) -> bool {
    envelope_field(body, REVISION_MAX_FIELD).is_some()
}

/// Returns true for a command about Kafka logs or transactions.
pub(crate) fn is_about_logs(command: &EventsCommand) -> bool {
    use EventsCommand as C;
    matches!(
        command,
        C::Append { .. }
            | C::Stage { .. }
            | C::Seal(_)
            | C::Resolve { .. }
            | C::Truncate { .. }
            | C::Compact { .. }
            | C::Cleaned { .. }
            | C::Hold { .. }
            | C::Readmit { .. }
            | C::RestoreLog { .. }
            | C::RestoreSavings { .. }
            | C::BoundLostTopics { .. }
    )
}

/// Returns true for a command about the cancels, limits, notices or results of jobs.
pub(crate) fn is_about_jobs(command: &EventsCommand) -> bool {
    use EventsCommand as C;
    matches!(
        command,
        C::CancelUnfinished { .. }
            | C::CancelAt { .. }
            | C::Limit { .. }
            | C::MovePortions { .. }
            | C::DeclareTasks { .. }
            | C::NoticePause { .. }
            | C::Noticed { .. }
            | C::Reserve { .. }
            | C::RestoreNotices { .. }
            | C::RestoreResults { .. }
    )
}

/// Returns the partition of a command that names exactly one. The command stays as it is.
pub(crate) fn partition_of(command: &mut EventsCommand) -> PartitionName {
    command.partitions_mut().pop().expect("the command names a partition").clone()
}

fn envelope_field(body: &[u8], tag: u8) -> Option<Vec<u8>> {
    if let Some(compressed) = Compressed::of(body) {
        return envelope_field(&compressed.expand().ok()?, tag);
    }
    let (fields, _) = split_counted(body.strip_prefix(&TAGGED)?)?;
    field(fields, tag).map(<[u8]>::to_vec)
}

fn field_sizes(table: &[u8]) -> Option<FieldSizes> {
    let size = |(item, fields): (u32, &[u8])| {
        let origin_bytes = field(fields, ORIGIN_FIELD).map_or(0, |origin| 5 + origin.len());
        (item as usize, (fields.len() - origin_bytes) as u64)
    };
    Some(field_rows(table)?.into_iter().map(size).collect())
}

/// Returns the tagged fields of each event that has some, with its index.
fn field_rows(table: &[u8]) -> Option<Vec<(u32, &[u8])>> {
    let (count, mut rest) = table.split_first_chunk()?;
    let mut rows = Vec::new();
    for _ in 0..u64::from_le_bytes(*count) {
        let (item, row) = rest.split_first_chunk()?;
        let (fields, later_rows) = split_counted(row)?;
        rest = later_rows;
        rows.push((u32::from_le_bytes(*item), fields));
    }
    Some(rows)
}

/// Splits off the bytes that a `u64` at the start counts.
fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)
}

/// Returns the value of one among tagged fields.
fn field(mut fields: &[u8], wanted: u8) -> Option<&[u8]> {
    loop {
        let (tag, rest) = fields.split_first()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (value, later_fields) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        if *tag == wanted {
            return Some(value);
        }
        fields = later_fields;
    }
}

const TAGGED: [u8; 4] = [0, 0, 4, 0];
const EVENTS_FIELD: u8 = 6;
const REVISION_MAX_FIELD: u8 = 12;
const WORKER_FIELD: u8 = 14;
const REPORTS_FIELD: u8 = 16;
const ORIGIN_FIELD: u8 = 8;
const JOB_FIELD: u8 = 16;
const FOREIGN_FIELD: u8 = 26;
