//! The rows in which a partition's events lie on disk. An event's row has all that the partition knows of it.
//!
//! ```text
//! scheduled  flags | name and acceptance, or else the name's tag | op | command | item | bytes | key hash | options
//! retained   flags | any followers | ready time | due time | any expiry | name and acceptance, or else any tag
//!            | op | command | item | bytes | settlements | any key hash | any options and deliveries
//! follower   bytes, and a bit for the next field | any key hash
//! finished   name and acceptance | fate | any delay of the window
//! ```
//!
//! In the first two, a flag announces a delay of the id's window, which follows the acceptance.
//! Hashes and times have a fixed size. The key of a row has the event's offset, and the due time of a scheduled one
//! or the last sequence number of a retained row.
//!
//! | Lane | Row | Tags |
//! |---|---|---|
//! | By due time | A scheduled event | Its name, and its message id if it has a partition key |
//! | By offset | The id of a finished event | Its name |
//! | By sequence number | A ready event that has not ended, with its deliveries | Its name |
//! | By sequence number | One that every consumer group has settled | Its name |
//! | Two by arrival | A part of a result, or of the details of an attempt | The event's offset |
//!
//! Consecutive records of a Kafka batch share one row as *followers*, unless they have ids or wait in a queue.

use alloc::vec::Vec;

use super::super::NANOS_PER_MS;
use crate::events::api::values::Stored;
use crate::events::backlog::{Ready, Stage};
use crate::events::group::DeliveryRow;
use crate::events::ids::{Fate, Named};
use crate::events::job_state::Job;
use crate::events::name::{NameHash, NameTag};
use crate::events::schedule::Record;
use chronon_core::codec::{self, wire};
use chronon_core::kernel::runs::{RowKey, varint};
use chronon_core::types::{Op, TimeReset, Timestamp, u64_of, usize_of};

pub(super) struct ScheduledRow {
    pub record: Record,
    /// `None` for a Kafka record without a message id.
    pub holder: Option<Holder>,
    pub expires_ms: Option<i64>,
    /// The tag of its message id alone, if it has a partition key.
    pub bare_id: Option<NameTag>,
    pub job: Option<Job>,
}

/// The row of a ready event, or of consecutive records of a Kafka batch.
pub(super) struct RetainedRow {
    pub seq: u64,
    pub ready: Ready,
    /// `None` for a Kafka record without a message id, and for an event whose name is finished or given up.
    pub holder: Option<Holder>,
    pub job: Option<Job>,
    pub deliveries: Vec<DeliveryRow>,
    pub followers: Vec<Follower>,
}

/// The fields in which a further record differs from the first of its row, other than by its position.
#[derive(Clone, Copy)]
pub(super) struct Follower {
    key: u64,
    bytes: u32,
}

/// A name, and its entry in the id table.
pub(super) struct Holder {
    pub name: NameHash,
    pub named: Named,
}

/// The steps by which the log was set back while the partition had runs. A row says how many of them it has followed.
pub(super) type Resets<'a> = &'a [TimeReset];

impl ScheduledRow {
    pub(super) fn put(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        let has_options = self.expires_ms.is_some() || self.job.is_some();
        out.push(
            flag(self.holder.is_some(), HAS_NAME)
                | flag(self.bare_id.is_some(), HAS_BARE_ID)
                | flag(has_options, HAS_OPTIONS)
                | flag(self.holder.as_ref().is_some_and(Holder::has_delay), SCHEDULED_HAS_DELAY),
        );
        match &self.holder {
            Some(holder) => {
                holder.put_name(resets, out);
                holder.put_delay(out);
            }
            None => out.extend(self.record.name.number().to_le_bytes()),
        }
        put_payload(self.record, out);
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
            let name = NameHash::from_bytes(take_array(rest)?);
            let (accepted_at, later_resets) = take_time(rest, resets)?;
            let delay = if flags & SCHEDULED_HAS_DELAY != 0 { varint::take(rest)? } else { 0 };
            let named = Named::new(key.id, accepted_at, Fate::Scheduled { due_ms });
            holder = Some(Holder::as_written(name, named, delay, later_resets)?);
        }
        let name = holder.as_ref().map(|holder| holder.name.tag()).or_else(|| take_tag(rest))?;
        let (stored, bytes) = take_payload(rest)?;
        let record = Record {
            offset: key.id,
            due_ms,
            stored,
            name,
            key: u64::from_le_bytes(take_array(rest)?),
            bytes,
        };
        let bare_id = if flags & HAS_BARE_ID != 0 { Some(take_tag(rest)?) } else { None };
        let (expires_ms, mut job): (_, Option<Job>) =
            if flags & HAS_OPTIONS != 0 { decode(rest)? } else { (None, None) };
        // A wait starts no later than its event's acceptance, which has followed the resets.
        if let Some((job, holder)) = job.as_mut().zip(holder.as_ref())
            && let Some(since) = job.terms().debounced_since
        {
            job.set_debounced_since(since.min(holder.named.accepted_at));
        }
        Some(Self { record, holder, expires_ms, bare_id, job })
    }
}

impl RetainedRow {
    pub(super) fn key(&self) -> RowKey {
        let mark = if self.ready.expired && self.has_tag_alone() { BESIDE_FINISHED } else { 0 };
        RowKey { position: self.seq + u64_of(self.followers.len()), id: self.ready.record.offset | mark }
    }

    /// Returns the offset of the first event of the row with this key.
    pub(super) fn first_offset(key: RowKey) -> u64 {
        key.id & !BESIDE_FINISHED
    }

    /// Adds the event of another row, and returns true, if it is the next record of the same batch.
    pub(super) fn absorb(&mut self, next: &Self) -> bool {
        let Record { key, bytes, .. } = next.ready.record;
        let follower = Follower { key, bytes };
        let distance = u32::try_from(self.followers.len() + 1).expect("a row has few events");
        let follows = self.is_plain()
            && next.is_plain()
            && !next.seq.is_multiple_of(ROW_EVENTS_MAX)
            && self.event_at(distance, follower) == (next.seq, next.ready)
            && self.deliveries == next.deliveries;
        if follows {
            self.followers.push(follower);
        }
        follows
    }

    pub(super) fn events(&self) -> impl Iterator<Item = (u64, Ready)> {
        let followers =
            (1..).zip(&self.followers).map(|(distance, follower)| self.event_at(distance, *follower));
        core::iter::once((self.seq, self.ready)).chain(followers)
    }

    /// Returns true if the events of the row with this key have expired, and their names may be in other rows.
    pub(super) fn may_have_finished_ids(key: RowKey) -> bool {
        key.id & BESIDE_FINISHED != 0
    }

    fn has_tag_alone(&self) -> bool {
        self.holder.is_none() && self.ready.record.name != NameTag::default()
    }

    /// Returns true if nothing asks for this event alone: neither a name nor a queue.
    fn is_plain(&self) -> bool {
        self.holder.is_none() && self.job.is_none() && !self.deliveries.iter().any(DeliveryRow::is_queued)
    }

    fn event_at(&self, distance: u32, Follower { key, bytes }: Follower) -> (u64, Ready) {
        let first = self.ready.record;
        let stored = Stored { item: first.stored.item.wrapping_add(distance), ..first.stored };
        let record = Record { offset: first.offset + u64::from(distance), stored, key, bytes, ..first };
        (self.seq + u64::from(distance), Ready { record, ..self.ready })
    }

    pub(super) fn put(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        let Ready { record, settled_by, at, expires, expired, .. } = self.ready;
        let has_options = self.job.is_some() || !self.deliveries.is_empty();
        let has_tag = self.has_tag_alone();
        out.push(
            flag(self.holder.is_some(), HAS_NAME)
                | flag(has_tag, HAS_TAG_ALONE)
                | flag(self.holder.as_ref().is_some_and(Holder::has_delay), RETAINED_HAS_DELAY)
                | flag(record.key != 0, HAS_KEY)
                | flag(expires.is_some(), HAS_EXPIRY)
                | flag(!self.followers.is_empty(), HAS_FOLLOWERS)
                | flag(expired, IS_EXPIRED)
                | flag(has_options, HAS_OPTIONS),
        );
        if !self.followers.is_empty() {
            varint::put(out, u64_of(self.followers.len()));
            self.followers.iter().for_each(|follower| follower.put(out));
        }
        put_time(at, resets, out);
        varint::put(out, (at.as_nanos() / NANOS_PER_MS).wrapping_sub(record.due_ms.cast_unsigned()));
        if let Some(expires) = expires {
            varint::put(out, expires.as_nanos().wrapping_sub(at.as_nanos()));
        }
        if let Some(holder) = &self.holder {
            out.extend(holder.name.to_bytes());
            varint::put(out, at.as_nanos().wrapping_sub(holder.named.accepted_at.as_nanos()));
            holder.put_delay(out);
        } else if has_tag {
            out.extend(record.name.number().to_le_bytes());
        }
        put_payload(record, out);
        varint::put(out, settled_by.into());
        if record.key != 0 {
            out.extend(record.key.to_le_bytes());
        }
        if has_options {
            codec::encode_to(&(&self.job, &self.deliveries), out);
        }
    }

    pub(super) fn of(stage: Stage, key: RowKey, mut value: &[u8], resets: Resets<'_>) -> Option<Self> {
        let rest = &mut value;
        let flags = *rest.split_off_first()?;
        let follower_count = if flags & HAS_FOLLOWERS != 0 { varint::take(rest)? } else { 0 };
        let followers = (0..follower_count).map(|_| Follower::take(rest)).collect::<Option<_>>()?;
        let seq = key.position.checked_sub(follower_count)?;
        let offset = Self::first_offset(key);
        let (at, later_resets) = take_time(rest, resets)?;
        let due_ms = (at.as_nanos() / NANOS_PER_MS).wrapping_sub(varint::take(rest)?).cast_signed();
        let lifetime = if flags & HAS_EXPIRY != 0 { Some(varint::take(rest)?) } else { None };
        let mut expires = lifetime.map(|nanos| Timestamp::from_nanos(at.as_nanos().wrapping_add(nanos)));
        let mut holder = None;
        let mut tag = NameTag::default();
        if flags & HAS_NAME != 0 {
            let name = NameHash::from_bytes(take_array(rest)?);
            let accepted_at = Timestamp::from_nanos(at.as_nanos().wrapping_sub(varint::take(rest)?));
            let delay = if flags & RETAINED_HAS_DELAY != 0 { varint::take(rest)? } else { 0 };
            let named = Named::new(offset, accepted_at, Fate::Ready { seq });
            holder = Some(Holder::as_written(name, named, delay, later_resets)?);
            tag = name.tag();
        } else if flags & HAS_TAG_ALONE != 0 {
            tag = take_tag(rest)?;
        }
        let (stored, bytes) = take_payload(rest)?;
        let settled_by = take_u32(rest)?;
        let key_hash = if flags & HAS_KEY != 0 { u64::from_le_bytes(take_array(rest)?) } else { 0 };
        let (job, mut deliveries): (_, Vec<DeliveryRow>) =
            if flags & HAS_OPTIONS != 0 { decode(rest)? } else { (None, Vec::new()) };
        for reset in later_resets {
            expires.iter_mut().for_each(|at| Ready::reset_expiry(at, *reset));
            deliveries.iter_mut().for_each(|delivery| delivery.reset_time(*reset));
        }
        let ready = Ready {
            record: Record { offset, due_ms, stored, name: tag, key: key_hash, bytes },
            settled_by,
            ended: stage == Stage::Ended,
            at: after_resets(at, later_resets),
            expires,
            expired: flags & IS_EXPIRED != 0,
        };
        Some(Self { seq, ready, holder, job, deliveries, followers })
    }
}

impl Follower {
    fn put(self, out: &mut Vec<u8>) {
        varint::put(out, u64::from(self.bytes) << 1 | u64::from(self.key != 0));
        if self.key != 0 {
            out.extend(self.key.to_le_bytes());
        }
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let head = varint::take(rest)?;
        let key = if head & 1 == 1 { u64::from_le_bytes(take_array(rest)?) } else { 0 };
        Some(Self { key, bytes: (head >> 1).try_into().ok()? })
    }
}

impl Holder {
    /// Writes the row of a finished event.
    pub(super) fn put(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        self.put_name(resets, out);
        codec::encode_to(&self.named.fate, out);
        self.put_delay(out);
    }

    pub(super) fn of(key: RowKey, mut value: &[u8], resets: Resets<'_>) -> Option<Self> {
        let rest = &mut value;
        let name = NameHash::from_bytes(take_array(rest)?);
        let (accepted_at, later_resets) = take_time(rest, resets)?;
        let fate = codec::take_in_place(rest).ok()?;
        let delay = if rest.is_empty() { 0 } else { varint::take(rest)? };
        Self::as_written(name, Named::new(key.id, accepted_at, fate), delay, later_resets)
    }

    /// Returns the holder whose row had these times before the resets.
    fn as_written(name: NameHash, mut named: Named, delay: u64, later_resets: Resets<'_>) -> Option<Self> {
        let window_start = Timestamp::from_nanos(named.accepted_at.as_nanos().checked_add(delay)?);
        named.window_start = after_resets(window_start, later_resets);
        named.accepted_at = after_resets(named.accepted_at, later_resets);
        Some(Self { name, named })
    }

    fn has_delay(&self) -> bool {
        self.named.window_start > self.named.accepted_at
    }

    fn put_delay(&self, out: &mut Vec<u8>) {
        if self.has_delay() {
            varint::put(out, self.named.window_delay().as_nanos());
        }
    }

    fn put_name(&self, resets: Resets<'_>, out: &mut Vec<u8>) {
        out.extend(self.name.to_bytes());
        put_time(self.named.accepted_at, resets, out);
    }
}

fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

fn put_time(time: Timestamp, resets: Resets<'_>, out: &mut Vec<u8>) {
    out.extend(time.as_nanos().to_le_bytes());
    varint::put(out, u64_of(resets.len()));
}

/// Returns a time as it was written, and the resets since.
fn take_time<'a>(rest: &mut &[u8], resets: Resets<'a>) -> Option<(Timestamp, Resets<'a>)> {
    let time = Timestamp::from_nanos(u64::from_le_bytes(take_array(rest)?));
    Some((time, resets.get(usize_of(varint::take(rest)?)..)?))
}

fn after_resets(time: Timestamp, resets: Resets<'_>) -> Timestamp {
    resets.iter().map(|reset| reset.to).fold(time, Timestamp::min)
}

fn put_payload(record: Record, out: &mut Vec<u8>) {
    let Stored { op, index, item } = record.stored;
    for integer in [op.get(), index.into(), item.into(), record.bytes.into()] {
        varint::put(out, integer);
    }
}

/// Returns the place and the size of a payload.
fn take_payload(rest: &mut &[u8]) -> Option<(Stored, u32)> {
    let stored = Stored { op: Op::new(varint::take(rest)?), index: take_u32(rest)?, item: take_u32(rest)? };
    Some((stored, take_u32(rest)?))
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
const HAS_TAG_ALONE: u8 = 8;
const SCHEDULED_HAS_DELAY: u8 = 8;
/// A row with a name never has a tag alone, so the bit serves twice.
const RETAINED_HAS_DELAY: u8 = HAS_TAG_ALONE;
const HAS_KEY: u8 = 16;
const HAS_EXPIRY: u8 = 32;
const HAS_FOLLOWERS: u8 = 64;
const IS_EXPIRED: u8 = 128;
/// No two rows may have the same id, so that of an expired event differs from that of its finished name in this bit.
const BESIDE_FINISHED: u64 = 1 << 62;
/// No row crosses a multiple of this sequence number.
pub(in crate::events) const ROW_EVENTS_MAX: u64 = 128;
