//! Reads and writes the encoding of `NewEvent` directly. It is on the path of every event, and takes a third of the
//! time of the derived code. A test compares the two.

use alloc::vec::Vec;

use crate::events::event::EventRef;
use crate::events::in_place::JobField;
use crate::events::in_place::{EventInPlace, FieldBytes, PublishInPlace};
use crate::events::{Due, Expires};
use crate::model::PartitionName;
use chronon_core::types::u64_of;

/// Decodes a `Publish` command after its tag.
pub(super) fn publish(mut rest: &[u8]) -> Option<PublishInPlace<'_>> {
    let topic = PartitionName::of_text(take_text(&mut rest)?.into());
    let count = take_length(&mut rest).filter(|count| *count <= rest.len() / EVENT_BYTES_MIN)?;
    let mut events = Vec::with_capacity(count);
    for _ in 0..count {
        events.push(take_event(&mut rest)?);
    }
    rest.is_empty().then_some(PublishInPlace { topic, events, hashes: Vec::new() })
}

#[inline]
pub(super) fn take_event<'a>(rest: &mut &'a [u8]) -> Option<EventInPlace<'a>> {
    Some(EventInPlace {
        partition_key: take_text(rest)?,
        message_id: take_text(rest)?,
        ordering_key: take_text(rest)?,
        due: take_time(rest, Due::At, Due::In)?,
        expires: if take_flag(rest)? { Some(take_time(rest, Expires::At, Expires::After)?) } else { None },
        payload: take_bytes(rest)?,
        meta: take_meta(rest)?,
        allow_duplicate: take_flag(rest)?,
        field_bytes: FieldBytes(0),
        job: JobField::default(),
    })
}

/// Reverses [`take_event`].
#[inline]
pub(super) fn put_event(event: &EventRef<'_>, out: &mut Vec<u8>) {
    put_bytes(event.partition_key.as_bytes(), out);
    put_bytes(event.message_id.as_bytes(), out);
    put_bytes(event.ordering_key.as_bytes(), out);
    match event.due {
        Due::At(at) => put_time(ABSOLUTE, at.cast_unsigned(), out),
        Due::In(delay) => put_time(RELATIVE, delay, out),
    }
    out.push(event.expires.is_some().into());
    match event.expires {
        None => {}
        Some(Expires::At(at)) => put_time(ABSOLUTE, at.cast_unsigned(), out),
        Some(Expires::After(span)) => put_time(RELATIVE, span, out),
    }
    put_bytes(event.payload, out);
    out.extend_from_slice(&u64_of(event.meta.len()).to_le_bytes());
    for (key, value) in &event.meta {
        put_bytes(key.as_bytes(), out);
        put_bytes(value.as_bytes(), out);
    }
    out.push(event.allow_duplicate.into());
}

#[inline]
fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&u64_of(bytes.len()).to_le_bytes());
    out.extend_from_slice(bytes);
}

#[inline]
fn put_time(variant: u32, ms: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(&variant.to_le_bytes());
    out.extend_from_slice(&ms.to_le_bytes());
}

/// Like [`take_event`], but checks only the lengths.
#[inline]
pub(super) fn skip_event(bytes: &mut &[u8]) -> Option<()> {
    let rest = &mut &**bytes;
    // The partition key, the message id and the ordering key.
    take_bytes(rest)?;
    take_bytes(rest)?;
    take_bytes(rest)?;
    skip(rest, TIME_BYTES)?;
    if take_flag(rest)? {
        skip(rest, TIME_BYTES)?;
    }
    take_bytes(rest)?;
    for _ in 0..take_length(rest)? {
        take_bytes(rest)?;
        take_bytes(rest)?;
    }
    take_flag(rest)?;
    *bytes = *rest;
    Some(())
}

#[inline]
fn take_meta<'a>(rest: &mut &'a [u8]) -> Option<Vec<(&'a str, &'a str)>> {
    let mut meta = Vec::new();
    for _ in 0..take_length(rest)? {
        meta.push((take_text(rest)?, take_text(rest)?));
    }
    Some(meta)
}

#[inline]
fn take_time<T>(rest: &mut &[u8], absolute: fn(i64) -> T, relative: fn(u64) -> T) -> Option<T> {
    match u32::from_le_bytes(take_array(rest)?) {
        ABSOLUTE => Some(absolute(i64::from_le_bytes(take_array(rest)?))),
        RELATIVE => Some(relative(u64::from_le_bytes(take_array(rest)?))),
        _ => None,
    }
}

#[inline]
fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let bytes = take_bytes(rest)?;
    if bytes.is_empty() { Some("") } else { str::from_utf8(bytes).ok() }
}

#[inline]
pub(super) fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(rest)?;
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(bytes)
}

#[inline]
pub(super) fn take_length(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(u64::from_le_bytes(take_array(rest)?)).ok()
}

#[inline]
fn take_flag(rest: &mut &[u8]) -> Option<bool> {
    let [byte] = take_array(rest)?;
    (byte <= 1).then_some(byte == 1)
}

#[inline]
fn take_array<const BYTES: usize>(rest: &mut &[u8]) -> Option<[u8; BYTES]> {
    let (array, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*array)
}

#[inline]
pub(super) fn skip(rest: &mut &[u8], bytes: usize) -> Option<()> {
    *rest = rest.get(bytes..)?;
    Some(())
}

// The variants of `Due` and of `Expires`.
const ABSOLUTE: u32 = 0;
const RELATIVE: u32 = 1;
/// A `Due` or an `Expires`.
const TIME_BYTES: usize = 12;
const EVENT_BYTES_MIN: usize = 54;
