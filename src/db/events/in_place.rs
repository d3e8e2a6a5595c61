//! Zero-copy decoding of `Publish` commands.
//!
//! Publishing is the most frequent command, and a partition stores none of an event's strings or
//! payload. These types therefore borrow from the log entry.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::events::api::jobs::JobOptions;
use crate::events::api::values::{Due, Expires, NewEvent};
use crate::events::event::{EventRef, FieldRow, FieldTable, OptionalFields};
use crate::events::name::{EventHashes, EventName, NameHash, ordering_hash};
use crate::model::PartitionName;
use chronon_core::types::usize_of;

/// A borrowed [`NewEvent`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct EventInPlace<'a> {
    pub partition_key: &'a str,
    pub message_id: &'a str,
    pub ordering_key: &'a str,
    pub due: Due,
    pub expires: Option<Expires>,
    pub payload: &'a [u8],
    pub meta: Vec<(&'a str, &'a str)>,
    pub allow_duplicate: bool,
    pub field_bytes: FieldBytes,
    pub job: JobField,
}

/// The size of an event's optional fields. It comes from the command's [`FieldTable`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) struct FieldBytes(pub u32);

/// The optional fields that a partition acts on. They too come from the [`FieldTable`].
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct JobField {
    pub options: Option<Box<JobOptions>>,
    pub is_foreign: bool,
}

impl JobField {
    pub(in crate::events) fn of(row: &FieldRow) -> Self {
        Self { options: row.fields.job.clone().map(Box::new), is_foreign: row.fields.is_foreign }
    }
}

/// The borrowed fields of [`EventsCommand::Publish`](super::EventsCommand::Publish).
#[derive(Debug)]
pub(in crate::events) struct PublishInPlace<'a> {
    pub topic: PartitionName,
    pub events: Vec<EventInPlace<'a>>,
    /// Empty, or the hashes of each event, which the broker has computed for all replicas.
    pub hashes: Vec<EventHashes>,
}

impl<'a> EventInPlace<'a> {
    #[inline]
    pub(in crate::events) fn with_fields(self, fields: Option<&'a OptionalFields>) -> EventRef<'a> {
        let Self {
            partition_key,
            message_id,
            ordering_key,
            due,
            expires,
            payload,
            meta,
            allow_duplicate,
            ..
        } = self;
        EventRef {
            partition_key,
            message_id,
            ordering_key,
            due,
            expires,
            payload,
            meta,
            allow_duplicate,
            fields,
        }
    }

    pub(in crate::events) fn hashes(&self) -> EventHashes {
        EventHashes { name: self.name(), key: self.key_hash() }
    }

    /// Hashes the ordering key. It defaults to the partition key, and then to the message id.
    pub(in crate::events) fn key_hash(&self) -> u64 {
        let key = [self.ordering_key, self.partition_key].into_iter().find(|key| !key.is_empty());
        ordering_hash(key.unwrap_or(self.message_id).as_bytes())
    }

    pub(in crate::events) fn name(&self) -> NameHash {
        NameHash::new(self.partition_key, self.message_id)
    }

    /// Returns the bytes of payload, meta and optional fields.
    pub(in crate::events) fn bytes(&self) -> usize {
        self.payload.len() + self.meta_bytes() + usize_of(u64::from(self.field_bytes.0))
    }

    pub(in crate::events) fn meta_bytes(&self) -> usize {
        self.meta.iter().map(|(key, value)| key.len() + value.len()).sum()
    }
}

impl FieldTable {
    /// Borrows the command's event with this index.
    pub(in crate::events) fn in_place<'a>(&self, event: &'a NewEvent, item: u32) -> EventInPlace<'a> {
        let NewEvent { name, ordering_key, due, expires, payload, meta, allow_duplicate } = event;
        let EventName { partition_key, message_id } = name;
        EventInPlace {
            partition_key,
            message_id,
            ordering_key,
            due: *due,
            expires: *expires,
            payload: payload.as_slice(),
            meta: meta.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            allow_duplicate: *allow_duplicate,
            field_bytes: FieldBytes(self.row(item).map_or(0, |row| row.bytes)),
            job: self.row(item).map(JobField::of).unwrap_or_default(),
        }
    }
}
