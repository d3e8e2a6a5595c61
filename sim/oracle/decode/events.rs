//! The envelope that precedes a command of the event database in the tagged form.

use std::borrow::Cow;

use chronon_core::codec;
use chronon_core::events::{AttemptReport, Compressed, EventsCommand, JobOptions, LogCommand, LogId};
use chronon_core::model::{PartitionName, Retention};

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

/// Returns the folded form of the command in a body, without the optional fields of its events. A body
/// without a whole envelope is returned as it is.
pub(crate) fn open(body: &[u8]) -> (Cow<'_, [u8]>, FieldSizes) {
    unwrap(body).unwrap_or((Cow::Borrowed(body), Vec::new()))
}

/// Like [`open`], for a valid command about Kafka logs or transactions.
pub(crate) fn open_log(body: &[u8]) -> Option<(LogCommand, FieldSizes)> {
    if let Some(compressed) = Compressed::of(body) {
        return open_log(&compressed.expand().ok()?);
    }
    let (fields, positional) = body.strip_prefix(&TAGGED).map_or(Some((&[][..], body)), split_counted)?;
    let mut command: LogCommand = codec::decode(positional.strip_prefix(&LOG)?).ok()?;
    if let Some(positions) = field(fields, POSITIONS_FIELD) {
        let positions: Vec<Option<u32>> = codec::decode(positions).ok()?;
        for (log, position) in logs_of(&mut command).into_iter().zip(positions) {
            log.topic = PartitionName { topic: &log.topic, position }.encode();
        }
    }
    let sizes = field(fields, EVENTS_FIELD).map_or(Some(Vec::new()), field_sizes)?;
    Some((command, sizes))
}

pub(crate) fn is_tagged(body: &[u8]) -> bool {
    body.starts_with(&TAGGED) || Compressed::of(body).is_some()
}

/// Returns true if a folded command is one about fates, schedules or splits.
pub(crate) fn is_extended(command: &[u8]) -> bool {
    command.starts_with(&EXTENDED)
}

fn unwrap(body: &[u8]) -> Option<(Cow<'_, [u8]>, FieldSizes)> {
    let (fields, positional) = split_counted(body.strip_prefix(&TAGGED)?)?;
    let mut command = Cow::Borrowed(positional);
    if let Some(positions) = field(fields, POSITIONS_FIELD) {
        let [Some(position)] = codec::decode::<Vec<Option<u32>>>(positions).ok()?[..] else { return None };
        command = with_position(positional, position)?.into();
    }
    if field(fields, LOG_RETENTION_FIELD).is_some() {
        let EventsCommand::Open { topic, mut config, id } = codec::decode(&command).ok()? else {
            return None;
        };
        config.set_retention(Retention::Log);
        command = codec::encode(&EventsCommand::Open { topic, config, id }).into();
    }
    let sizes = field(fields, EVENTS_FIELD).map_or(Some(Vec::new()), field_sizes)?;
    Some((command, sizes))
}

fn logs_of(command: &mut LogCommand) -> Vec<&mut LogId> {
    use LogCommand as C;
    match command {
        C::Append { log, .. }
        | C::Truncate { log, .. }
        | C::Compact { log, .. }
        | C::Cleaned { log, .. }
        | C::Hold { log, .. }
        | C::Readmit { log, .. }
        | C::RestoreSavings { log, .. }
        | C::Restore { log, .. } => vec![log],
        C::Stage { parts, .. } => parts.iter_mut().map(|part| &mut part.log).collect(),
        _ => Vec::new(),
    }
}

/// Every such command has its topic after its tag and its variant.
fn with_position(command: &[u8], position: u32) -> Option<Vec<u8>> {
    let (variant, rest) = command.split_at_checked(if is_extended(command) { 8 } else { 4 })?;
    let (topic, rest) = split_counted(rest)?;
    let name = PartitionName { topic: str::from_utf8(topic).ok()?, position: Some(position) };
    Some([variant, &codec::encode(&name.encode()), rest].concat())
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

const EXTENDED: [u8; 4] = [0, 0, 2, 0];
const LOG: [u8; 4] = [0, 0, 3, 0];
const TAGGED: [u8; 4] = [0, 0, 4, 0];
const POSITIONS_FIELD: u8 = 2;
const LOG_RETENTION_FIELD: u8 = 4;
const EVENTS_FIELD: u8 = 6;
const WORKER_FIELD: u8 = 14;
const REPORTS_FIELD: u8 = 16;
const ORIGIN_FIELD: u8 = 8;
const JOB_FIELD: u8 = 16;
const FOREIGN_FIELD: u8 = 26;
