//! The tagged fields that precede a command, or follow the head of a partition in a snapshot.
//!
//! ```text
//! body   TAGGED u32 | length u64 | tagged field ... | positional command
//! ```
//!
//! The positional part then holds nothing that the folded form would hide in it.
//!
//! `TAGGED` is `0x40000`. `codec::fields` has the layout of a field.
//!
//! | Tag | Value |
//! |---|---|
//! | 2 | The position of each partition that the command names |
//! | 4 | Present for a Kafka log |
//! | 6 | The optional fields of its events (`fields.rs`) |
//! | 8 | The id that its topic must have |
//! | 10 | The hash of a schedule's name, and the revision that the schedule must have |
//! | 12 | The highest revision that its topic may have |
//! | 14 | The name of the worker that claims or attaches |
//! | 16 | The results and stack traces that go with settlements |
//! | 17 | A count `u64`, and for each event of a publish, the hashes of its name `u128` and its key `u64` |
//! | 18 | The Kafka records that cancel or move scheduled events |
//!
//! In a cluster, the broker computes the hashes of tag 17. They add 24 bytes to an event in the log, and save each
//! replica two hashes. A lone node would save nothing, so its commands have none.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;

use crate::events::api::jobs::AttemptReport;
use crate::events::api::log_values::RecordChange;
use crate::events::api::planning::ScheduleGuard;
use crate::events::event::FieldTable;
use crate::events::name::EventHashes;
use crate::events::topic::TopicConfig;
use crate::format::tags;
use crate::model::{Form, PartitionName, Retention};
use chronon_core::codec::fields::{Fields, put};
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{self, Decode, Decoder, Encode, Encoder};
use chronon_core::codec::{self, CodecError};
use chronon_core::types::Blob;

// The tags are even, because a build that skipped one of these fields would misread the command.
const POSITIONS: u8 = 2;
const LOG_RETENTION: u8 = 4;
const EVENT_FIELDS: u8 = 6;
const TOPIC_ID: u8 = 8;
const SCHEDULE_GUARD: u8 = 10;
const REVISION_MAX: u8 = 12;
const WORKER: u8 = 14;
const REPORTS: u8 = 16;
/// This tag is odd, because a replica can compute the hashes itself.
const HASHES: u8 = 17;
const CHANGES: u8 = 18;

/// The conditions under which a partition executes a command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Encoding {
    /// The id of the topic that the sender means. A later topic of the same name routes keys differently.
    pub topic_id: Option<u32>,
    /// The schedule that the sender has read.
    pub guard: Option<ScheduleGuard>,
    /// The revision of the topic that the sender has read, if a later one must refuse the command.
    pub revision_max: Option<u64>,
}

/// The tagged fields of a command.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    /// The position of each partition that the command names. It is empty if none has one.
    pub(super) positions: Vec<Option<u32>>,
    /// True if the command's configuration has [`Retention::Log`].
    pub(super) is_log: bool,
    /// The optional fields of the command's events.
    pub events: FieldTable,
    pub(super) conditions: Encoding,
    /// The name of the member that claims or attaches.
    pub(super) worker: Option<String>,
    /// The reports that go with the settlements of a `Settle`.
    pub(super) reports: Vec<AttemptReport>,
    /// Empty, or the hashes of each event of a publish.
    pub(super) hashes: Vec<EventHashes>,
    /// The records of an `Append` that change scheduled events, in ascending order.
    pub(super) changes: Vec<RecordChange>,
}

/// The values of which an [`Envelope`] holds a part, so that their own bytes hide nothing.
pub(in crate::events) struct Carriers<'a> {
    pub(in crate::events) names: Vec<&'a mut PartitionName>,
    pub(in crate::events) config: Option<&'a mut TopicConfig>,
}

impl Envelope {
    /// The size of the envelope of a publish, without its events' optional fields and hashes.
    pub const PUBLISH_BYTES_MAX: usize = 4 + 8 + (5 + 8 + 5) + (5 + 4);

    /// Splits a body into its envelope, which is empty in the folded form, and its positional command.
    ///
    /// # Errors
    /// [`CodecError`] if the envelope is malformed, or needs a later version.
    pub fn open(body: &[u8]) -> Result<(Self, &[u8]), CodecError> {
        let Some(mut rest) = tags::strip(body, tags::TAGGED) else { return Ok((Self::default(), body)) };
        let fields: &[u8] = codec::take_in_place(&mut rest)?;
        Ok((Self::from_bytes(fields)?, rest))
    }

    /// Like [`Self::open`], but returns only the range of the body that has the rows of optional fields.
    pub(super) fn locate_field_rows(body: &[u8]) -> Option<(Range<usize>, &[u8])> {
        let Some(mut positional) = tags::strip(body, tags::TAGGED) else { return Some((0..0, body)) };
        let mut reader = Fields::new(codec::take_in_place(&mut positional).ok()?);
        reader.take_bytes(POSITIONS).ok()?;
        let Some(table) = reader.take_bytes(EVENT_FIELDS).ok()? else { return Some((0..0, positional)) };
        let end = body.len() - positional.len() - reader.bytes_left();
        Some((end - table.len().checked_sub(size_of::<u64>())?..end, positional))
    }

    /// Reverses [`Self::open`] for the tagged form.
    pub fn seal(&self, positional: &[u8]) -> Blob {
        let mut body = codec::encode(&(tags::TAGGED, self));
        body.extend_from_slice(positional);
        body.into()
    }

    /// Takes those parts out of their carriers.
    pub(in crate::events) fn lift(carriers: Carriers<'_>) -> Self {
        let mut positions: Vec<Option<u32>> =
            carriers.names.into_iter().map(|name| name.position.take()).collect();
        if positions.iter().all(Option::is_none) {
            positions.clear();
        }
        let is_log = carriers.config.is_some_and(TopicConfig::lift_log_retention);
        Self { positions, is_log, ..Self::default() }
    }

    /// Reverses [`Self::lift`].
    pub(in crate::events) fn fill(&self, carriers: Carriers<'_>) -> Result<(), CodecError> {
        if !self.positions.is_empty() && self.positions.len() != carriers.names.len() {
            return Err(CodecError::Malformed("the positions do not match the partitions".into()));
        }
        for (name, position) in carriers.names.into_iter().zip(&self.positions) {
            if position.is_some() {
                *name = PartitionName { topic: name.text(), position: *position };
            }
        }
        if self.is_log {
            let no_config = || CodecError::Malformed("a retention belongs to no configuration".into());
            carriers.config.ok_or_else(no_config)?.retention = Retention::Log;
        }
        Ok(())
    }

    /// Returns true if [`Self::fill`] has anything to do.
    pub(super) fn has_lifted_values(&self) -> bool {
        self.is_log || !self.positions.is_empty()
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let Self {
            positions,
            is_log,
            events,
            conditions: Encoding { topic_id, guard, revision_max },
            worker,
            reports,
            hashes,
            changes,
        } = self;
        let mut bytes = Vec::new();
        if !positions.is_empty() {
            put(&mut bytes, POSITIONS, positions);
        }
        if *is_log {
            put(&mut bytes, LOG_RETENTION, &());
        }
        if !events.0.is_empty() {
            put(&mut bytes, EVENT_FIELDS, events);
        }
        if let Some(id) = topic_id {
            put(&mut bytes, TOPIC_ID, id);
        }
        if let Some(guard) = guard {
            put(&mut bytes, SCHEDULE_GUARD, guard);
        }
        if let Some(revision) = revision_max {
            put(&mut bytes, REVISION_MAX, revision);
        }
        if let Some(worker) = worker {
            put(&mut bytes, WORKER, worker);
        }
        if !reports.is_empty() {
            put(&mut bytes, REPORTS, reports);
        }
        if !hashes.is_empty() {
            put(&mut bytes, HASHES, hashes);
        }
        if !changes.is_empty() {
            put(&mut bytes, CHANGES, changes);
        }
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Fields::new(bytes);
        let positions = reader.take(POSITIONS)?.unwrap_or_default();
        let is_log = reader.take::<()>(LOG_RETENTION)?.is_some();
        let events = reader.take_bytes(EVENT_FIELDS)?.map(FieldTable::from_bytes).transpose()?;
        let topic_id = reader.take(TOPIC_ID)?;
        let guard = reader.take(SCHEDULE_GUARD)?;
        let revision_max = reader.take(REVISION_MAX)?;
        let worker = reader.take(WORKER)?;
        let reports = reader.take(REPORTS)?.unwrap_or_default();
        let hashes = reader.take(HASHES)?.unwrap_or_default();
        let changes = reader.take(CHANGES)?.unwrap_or_default();
        reader.finish()?;
        Ok(Self {
            positions,
            is_log,
            events: events.unwrap_or_default(),
            conditions: Encoding { topic_id, guard, revision_max },
            worker,
            reports,
            hashes,
            changes,
        })
    }
}

impl Encode for Envelope {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.to_bytes().as_slice().encode(encoder)
    }
}

impl<C> Decode<C> for Envelope {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let bytes = Blob::decode(decoder)?;
        Self::from_bytes(bytes.as_slice()).map_err(|error| DecodeError::OtherString(error.to_string()))
    }
}

wire::impl_borrow_decode!(Envelope);

impl Form {
    /// Returns the form of a command's body.
    pub fn of(body: &[u8]) -> Self {
        if matches!(tags::split(body), Some((tags::TAGGED | tags::COMPRESSED, _))) {
            Self::Tagged
        } else {
            Self::Folded
        }
    }
}

impl TopicConfig {
    /// Returns true if this configures a Kafka log, and then clears the field that says so.
    pub(crate) fn lift_log_retention(&mut self) -> bool {
        let is_log = self.retention == Retention::Log;
        if is_log {
            self.retention = Retention::Queue(0);
        }
        is_log
    }
}
