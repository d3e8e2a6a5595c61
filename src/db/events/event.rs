//! The working type of an event. It grows by [`OptionalFields`].
//!
//! A command holds only the positional part of each event, a [`NewEvent`]. The optional fields
//! travel beside the command, in a [`FieldTable`].

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::events::api::jobs::JobOptions;
use crate::events::api::planning::{EarlyDue, ScheduleRole, ScheduleTerms};
use crate::events::api::split::SplitKey;
use crate::events::api::values::{Due, Expires, NewEvent};
use crate::events::name::EventName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Timestamp};

/// An event. Its derived encoding serves only recordings, which belong to one build.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventData {
    /// The partition key and message id.
    pub name: EventName,
    /// An ordered consumer group receives events with the same key one at a time, in order.
    pub ordering_key: String,
    /// The due time.
    pub due: Due,
    /// The expiry time.
    pub expires: Option<Expires>,
    /// Opaque bytes for consumers.
    pub payload: Blob,
    /// Key-value pairs for consumers.
    pub meta: Vec<(String, String)>,
    /// True to accept the event even if its message id is already known.
    pub allow_duplicate: bool,
    /// `None` unless a field is set.
    pub fields: Option<Box<OptionalFields>>,
}

/// An [`EventData`] that borrows its parts.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the owned type")]
pub struct EventRef<'a> {
    pub partition_key: &'a str,
    pub message_id: &'a str,
    pub ordering_key: &'a str,
    pub due: Due,
    pub expires: Option<Expires>,
    pub payload: &'a [u8],
    pub meta: Vec<(&'a str, &'a str)>,
    pub allow_duplicate: bool,
    pub fields: Option<&'a OptionalFields>,
}

/// The fields that most events lack.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct OptionalFields {
    /// The names and values of a scheduled webhook's headers. They are secrets, and may be invalid.
    pub webhook_headers: Option<Vec<(String, String)>>,
    /// The terms of the schedule whose template this is. Occurrences have none.
    pub schedule_terms: Option<ScheduleTerms>,
    /// The Kafka record that the event was made from.
    pub kafka_record: Option<RecordParts>,
    /// The first acceptance of an event that was restored from a backup.
    pub origin: Option<EventOrigin>,
    /// The role of the record of a schedule whose template this is. Occurrences and backups have none.
    pub schedule_role: Option<ScheduleRole>,
    /// The latest log time at which the schedule whose template this is has left a partition, or from which
    /// a restore continues it. Occurrences and backups have none.
    pub schedule_left_ms: Option<i64>,
    /// The identity whose quotas pay for the schedule whose template this is. Occurrences have none.
    pub schedule_owner: Option<String>,
    /// The event's priority, flow, retries and timeout.
    pub job: Option<JobOptions>,
    /// The method and the signing secret of a scheduled webhook.
    pub webhook_terms: Option<WebhookTerms>,
    /// The last instant up to which the partition has copied the ids of the schedule whose template this is from
    /// the partitions that the schedule has left. Occurrences and backups have none.
    pub schedule_copied_ms: Option<i64>,
    /// The occurrence whose jitter an edit has cut short, in the schedule whose template this is. Occurrences have none.
    pub schedule_early_due: Option<EarlyDue>,
    /// The instant from which the interval of the schedule whose template this is counts, if not from 1970.
    /// Occurrences have none.
    pub schedule_anchor_ms: Option<i64>,
    /// True if the event belongs to another partition, so that this one may only answer that it has the id.
    /// No stored event has it.
    pub is_foreign: bool,
}

/// The settings of one scheduled webhook beside its headers.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct WebhookTerms {
    /// The HTTP method, or empty for POST.
    pub method: String,
    /// The secret that signs it in place of its endpoint's, or empty.
    pub secret: String,
}

/// The place and time at which a cluster first accepted an event. Its text is the event's delivery key.
/// Clusters share partition ids and offsets, so the time tells their events apart.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventOrigin {
    /// The partition's own id.
    pub partition_id: i32,
    /// The offset in that partition.
    pub offset: u64,
    /// The time of the log entry.
    pub accepted_at: Timestamp,
}

impl EventOrigin {
    /// Returns the parts of the text before and after the offset.
    pub fn text_ends(self) -> [String; 2] {
        [alloc::format!("{}:", self.partition_id), alloc::format!(":{:x}", self.accepted_at.as_nanos())]
    }
}

impl fmt::Display for EventOrigin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}:{:x}", self.partition_id, self.offset, self.accepted_at.as_nanos())
    }
}

/// A Kafka record without its value, which is the event's payload.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RecordParts {
    /// In milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The exact key.
    pub key: Option<Blob>,
    /// False for a null value.
    pub has_value: bool,
    /// The headers in Kafka's encoding.
    pub headers: Blob,
}

/// The optional fields of a command's events, by ascending `Stored::item`.
#[derive(Clone, Debug, Default)]
pub struct FieldTable(pub Vec<FieldRow>);

/// The optional fields of one event.
#[derive(Clone, Debug)]
pub struct FieldRow {
    pub(in crate::events) item: u32,
    /// The size that counts towards limits, with any fields that this build skips.
    pub(in crate::events) bytes: u32,
    /// The fields.
    pub fields: Box<OptionalFields>,
}

impl<'a> EventRef<'a> {
    /// Returns the event's options as a job.
    #[inline]
    pub fn job(&self) -> Option<&'a JobOptions> {
        self.fields?.job.as_ref()
    }

    /// Returns the key of the event's flow, which may be empty.
    #[inline]
    pub fn flow(&self) -> &'a str {
        self.job().map_or("", |job| &job.flow)
    }

    /// See [`EventData::split_key`].
    pub fn split_key(&self) -> SplitKey {
        SplitKey::new(self.ordering_key, self.partition_key, self.job(), self.message_id)
    }
}

impl OptionalFields {
    /// Returns true if only builds that support schema 4 can read a field.
    #[inline]
    pub fn need_newest_schema(&self) -> bool {
        self.schedule_anchor_ms.is_some()
            || self.is_foreign
            || self.job.as_ref().is_some_and(|job| job.step.is_some())
    }
}

impl EventData {
    /// Borrows the parts.
    #[inline]
    pub fn borrowed(&self) -> EventRef<'_> {
        EventRef {
            partition_key: &self.name.partition_key,
            message_id: &self.name.message_id,
            ordering_key: &self.ordering_key,
            due: self.due,
            expires: self.expires,
            payload: self.payload.as_slice(),
            meta: self.meta.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            allow_duplicate: self.allow_duplicate,
            fields: self.fields.as_deref(),
        }
    }

    /// Reverses [`Self::into_parts`].
    #[inline]
    pub fn from_parts(event: NewEvent, fields: Option<Box<OptionalFields>>) -> Self {
        let NewEvent { name, ordering_key, due, expires, payload, meta, allow_duplicate } = event;
        Self { name, ordering_key, due, expires, payload, meta, allow_duplicate, fields }
    }

    /// Returns the positional part and the optional fields.
    #[inline]
    pub fn into_parts(self) -> (NewEvent, Option<Box<OptionalFields>>) {
        let Self { name, ordering_key, due, expires, payload, meta, allow_duplicate, fields } = self;
        (NewEvent { name, ordering_key, due, expires, payload, meta, allow_duplicate }, fields)
    }

    /// Returns the optional fields, of which the caller sets one.
    pub fn fields_mut(&mut self) -> &mut OptionalFields {
        self.fields.get_or_insert_default()
    }

    /// Returns the event's options as a job.
    #[inline]
    pub fn job(&self) -> Option<&JobOptions> {
        self.fields.as_ref()?.job.as_ref()
    }

    /// Changes the event's options as a job. If none is left, the event has no such field.
    pub fn edit_job(&mut self, edit: impl FnOnce(&mut JobOptions)) {
        let mut job = self.take_field(|fields| &mut fields.job).unwrap_or_default();
        edit(&mut job);
        if job != JobOptions::default() {
            self.fields_mut().job = Some(job);
        }
    }

    /// Returns the key of the event's flow, which may be empty.
    #[inline]
    pub fn flow(&self) -> &str {
        self.job().map_or("", |job| &job.flow)
    }

    /// Removes an optional field, and returns it.
    #[inline]
    pub fn take_field<T>(&mut self, field: fn(&mut OptionalFields) -> &mut Option<T>) -> Option<T> {
        let value = field(self.fields.as_deref_mut()?).take();
        self.fields.take_if(|fields| **fields == OptionalFields::default());
        value
    }

    /// Returns true if the meta has all pairs of a filter.
    pub fn matches(&self, filter: &[(String, String)]) -> bool {
        filter.iter().all(|pair| self.meta.contains(pair))
    }

    /// Returns the part that decides whether a split moves the event.
    pub fn split_key(&self) -> SplitKey {
        self.borrowed().split_key()
    }
}

impl FieldTable {
    /// Returns the optional fields of the command's event with this index.
    #[inline]
    pub fn get(&self, item: u32) -> Option<Box<OptionalFields>> {
        self.row(item).map(|row| row.fields.clone()).filter(|fields| **fields != OptionalFields::default())
    }

    #[inline]
    pub(in crate::events) fn row(&self, item: u32) -> Option<&FieldRow> {
        self.0.binary_search_by_key(&item, |row| row.item).ok().map(|index| &self.0[index])
    }
}

/// The maximum stored size of an event's optional fields. All that fitted the meta of schema 2 fits.
pub(in crate::events) const FIELDS_BYTES_MAX: u32 = 768 << 10;
