//! Decodes a `PublishBatchRequest` in place, with a third of the generated decoder's instructions.
//!
//! It reads only the fields that every event has, and passes each other field to the generated decoder.

use prost::Message as _;
use prost::bytes::Bytes;

use crate::internal::cronos_db::{Event, PublishBatchRequest};

enum Value<'a> {
    Number(u64),
    Delimited(&'a [u8]),
}

/// Returns `None` if the request is malformed or has an unusual wire type. The generated decoder then judges it.
pub(crate) fn decode(bytes: &Bytes) -> Option<PublishBatchRequest> {
    let mut request = PublishBatchRequest::default();
    let mut bodies = Vec::new();
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        match take_field(&mut rest)? {
            (1, Value::Delimited(body), _) => bodies.push(body),
            (_, _, field) => request.merge(field).ok()?,
        }
    }
    request.events.resize_with(bodies.len(), Event::default);
    for (event, mut rest) in request.events.iter_mut().zip(bodies) {
        while !rest.is_empty() {
            match take_field(&mut rest)? {
                (1, Value::Delimited(id), _) => event.message_id = str::from_utf8(id).ok()?.into(),
                (2, Value::Number(due), _) => event.schedule_ts = due.cast_signed(),
                (3, Value::Delimited(payload), _) => event.payload = bytes.slice_ref(payload),
                (4, Value::Delimited(topic), _) => event.topic = str::from_utf8(topic).ok()?.into(),
                (_, _, field) => event.merge(field).ok()?,
            }
        }
    }
    Some(request)
}

/// Returns the next field's number, its value and its encoding.
#[inline(always)]
fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>, &'a [u8])> {
    let start = *rest;
    let key = take_varint(rest)?;
    let number = take_varint(rest)?;
    let value = match key & 7 {
        0 => Value::Number(number),
        2 => Value::Delimited(rest.split_off(..usize::try_from(number).ok()?)?),
        _ => return None,
    };
    Some((key >> 3, value, &start[..start.len() - rest.len()]))
}

#[inline(always)]
fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    match rest.first()? {
        ..0x80 => rest.split_off_first().copied().map(u64::from),
        _ => prost::encoding::decode_varint(rest).ok(),
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Prng;
    use prost::Message as _;

    use super::{Bytes, Event, PublishBatchRequest, decode};

    #[test]
    fn it_agrees_with_the_generated_decoder_on_damaged_requests() {
        let event = Event {
            message_id: "é".to_owned(),
            schedule_ts: -5,
            payload: Bytes::from_static(b"payload"),
            topic: "t".to_owned(),
            meta: [("k".to_owned(), "v".to_owned())].into(),
            delay_ms: Some(0),
            ..Event::default()
        };
        let request = PublishBatchRequest { events: vec![event, Event::default()], allow_duplicate: true };
        let intact = request.encode_to_vec();
        assert_eq!(decode(&intact.clone().into()), Some(request));
        let mut prng = Prng::from_key([7; 32]);
        for _ in 0..20_000 {
            let mut bytes = intact.clone();
            let [place, byte, other_place, bit, ..] = prng.next_u64().to_le_bytes();
            bytes[usize::from(place) % intact.len()] = byte;
            bytes[usize::from(other_place) % intact.len()] ^= 1 << (bit % 8);
            let bytes = Bytes::from(bytes);
            if let Some(decoded) = decode(&bytes) {
                assert_eq!(Ok(decoded), PublishBatchRequest::decode(bytes));
            }
        }
    }
}
