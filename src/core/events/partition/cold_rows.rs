//! The rows in which a partition's events lie on disk. An event's row has all that the partition knows of it.
//!
//! ```text
//! scheduled  flags | name and acceptance, or else the name's tag | op | command | item | bytes | key hash | options
//! finished   name and acceptance | fate
//! ```
//!
//! Hashes and times have a fixed size. The key of a row has the event's offset, and the due time of a scheduled one.

use alloc::vec::Vec;

use crate::codec::{self, wire};
use crate::events::api::command::Stored;
use crate::events::ids::{Fate, Named};
use crate::events::job_state::Job;
use crate::events::name::{NameHash, NameTag};
use crate::events::schedule::Record;
use crate::kernel::runs::{RowKey, varint};
use crate::types::{Op, Timestamp, u64_of, usize_of};

pub(super) struct ScheduledRow {
    pub record: Record,
    /// `None` for a Kafka record without a message id.
    pub holder: Option<Holder>,
    pub expires_ms: Option<i64>,
    /// The tag of its message id alone, if it has a partition key.
    pub bare_id: Option<NameTag>,
    pub job: Option<Job>,
}

/// A name, and its entry in the id table.
pub(super) struct Holder {
    pub name: NameHash,
    pub named: Named,
}

/// The times to which the log was set back while the partition had runs. A row says how many of them it has followed.
pub(super) type Resets<'a> = &'a [Timestamp];

impl ScheduledRow {
    pub(super) fn put(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let has_options = self.expires_ms.is_some() || self.job.is_some();
        out.push(
            flag(self.holder.is_some(), HAS_NAME)
                | flag(self.bare_id.is_some(), HAS_BARE_ID)
                | flag(has_options, HAS_OPTIONS),
        );
        match &self.holder {
            Some(holder) => holder.put_name(resets, out),
            None => out.extend(self.record.name.number().to_le_bytes()),
        }
        let Stored { op, index, item } = self.record.stored;
        for integer in [op.get(), index.into(), item.into(), self.record.bytes.into()] {
            varint::put(out, integer);
        }
        out.extend(self.record.key.to_le_bytes());
        out.extend(self.bare_id.into_iter().flat_map(|id| id.number().to_le_bytes()));
        if has_options {
            codec::encode_to(&(self.expires_ms, &self.job), out);
        }
    }

    pub(super) fn of(key: RowKey, mut value: &[u8], resets: Resets<'_>) -> Option<Self> {
        let rest = &mut value;
        let flags = *rest.split_off_first()?;
        let due_ms = key.position.cast_signed();
        let mut holder = None;
        if flags & HAS_NAME != 0 {
            let (name, accepted_at) = take_name(rest, resets)?;
            holder = Some(Holder {
                name,
                named: Named { offset: key.id, accepted_at, fate: Fate::Scheduled { due_ms } },
            });
        }
        let name = holder.as_ref().map(|holder| holder.name.tag()).or_else(|| take_tag(rest))?;
        let stored =
            Stored { op: Op::new(varint::take(rest)?), index: take_u32(rest)?, item: take_u32(rest)? };
        let bytes = take_u32(rest)?;
        let record = Record {
            offset: key.id,
            due_ms,
            stored,
            name,
            key: u64::from_le_bytes(take_array(rest)?),
            bytes,
        };
        let bare_id = if flags & HAS_BARE_ID != 0 { Some(take_tag(rest)?) } else { None };
        let (expires_ms, job) = if flags & HAS_OPTIONS != 0 { decode(rest)? } else { (None, None) };
        Some(Self { record, holder, expires_ms, bare_id, job })
    }
}

impl Holder {
    /// Writes the row of a finished event.
    pub(super) fn put(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        self.put_name(resets, out);
        codec::encode_to(&self.named.fate, out);
    }

    pub(super) fn of(key: RowKey, mut value: &[u8], resets: Resets<'_>) -> Option<Self> {
        let (name, accepted_at) = take_name(&mut value, resets)?;
        Some(Self { name, named: Named { offset: key.id, accepted_at, fate: decode(value)? } })
    }

    fn put_name(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        out.extend(self.name.to_bytes());
        out.extend(self.named.accepted_at.as_nanos().to_le_bytes());
        varint::put(out, u64_of(resets.len()));
    }
}

fn take_name(rest: &mut &[u8], resets: Resets<'_>) -> Option<(NameHash, Timestamp)> {
    let name = NameHash::from_bytes(take_array(rest)?);
    let accepted_at = Timestamp::from_nanos(u64::from_le_bytes(take_array(rest)?));
    let later_resets = resets.get(usize_of(varint::take(rest)?)..)?;
    Some((name, later_resets.iter().copied().fold(accepted_at, Timestamp::min)))
}

fn take_tag(rest: &mut &[u8]) -> Option<NameTag> {
    take_array(rest).map(|bytes| NameTag::from_number(u64::from_le_bytes(bytes)))
}

fn take_u32(rest: &mut &[u8]) -> Option<u32> {
    varint::take(rest)?.try_into().ok()
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn decode<T: wire::Decode<()>>(bytes: &[u8]) -> Option<T> {
    codec::decode(bytes).ok()
}

const HAS_NAME: u8 = 1;
const HAS_BARE_ID: u8 = 2;
const HAS_OPTIONS: u8 = 4;
