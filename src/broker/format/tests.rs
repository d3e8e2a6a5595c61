//! Tests of both forms of optional fields.

use chronon_core::codec;
use chronon_core::types::Prng;
use chronon_db::events::{
    CatchUp, Due, Encoding, EventData, EventName, EventsCommand, LogId, ScheduleOptions, ScheduleTerms,
    StagedPart,
};

use super::meta::HEADERS_KEY;
use super::{hide_headers_in, packed, unfold, unpack, unreadable_terms};
use crate::api::event_bytes;
use crate::records::{Headers, Record};
use crate::units::{u64_of, usize_of};

/// Returns an event with one optional field for each of the three lowest bits.
fn event(bits: u8) -> EventData {
    let mut event = EventData {
        name: EventName { partition_key: String::new(), message_id: format!("id-{bits}") },
        ordering_key: "key".to_owned(),
        due: Due::In(0),
        expires: None,
        payload: codec::encode(&(HEADERS_KEY, "imitation")).into(),
        meta: vec![("a".to_owned(), "b".to_owned())],
        allow_duplicate: false,
        fields: None,
    };
    if bits & 1 != 0 {
        event.fields_mut().webhook_headers = Some(vec![("X-Token".to_owned(), "a:s3cret".to_owned()); 2]);
    }
    if bits & 2 != 0 {
        let options =
            ScheduleOptions { count: Some(3), catch_up: CatchUp::Skip, ..ScheduleOptions::default() };
        event.fields_mut().schedule_terms = Some(ScheduleTerms { options, from_ms: Some(5), to_ms: Some(9) });
    }
    if bits & 4 != 0 {
        let record = Record { timestamp: 1, key: Some(b"k"), value: None, headers: Headers::NONE };
        event.fields_mut().kafka_record = Some(record.parts());
    }
    event
}

/// Returns `event(7)` as versions 0.1.0 and 0.2.0 stored it.
fn folded() -> EventData {
    let meta = [
        ("\0chronon-schedule", "catch_up=skip count=3 jitter=0 from=5 to=9"),
        ("\0chronon-headers", "X-Token:a:s3cret\nX-Token:a:s3cret"),
        ("a", "b"),
        ("\0chronon-record", "DgACAAJrAQA="),
    ];
    let meta = meta.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    EventData { meta, fields: None, ..event(7) }
}

fn staged(events: &[EventData]) -> Vec<u8> {
    let body = packed(Encoding::default(), |packer| {
        let part = |events: &[EventData]| StagedPart {
            log: LogId { topic: "t".into(), id: 1 },
            events: events.iter().map(|event| packer.pack(event.clone())).collect(),
            acks: Vec::new(),
        };
        EventsCommand::Stage { transaction: None, parts: events.chunks(3).map(part).collect() }
    });
    body.0.to_vec()
}

fn published(events: &[EventData]) -> Vec<u8> {
    EventData::publish_body(Encoding::default(), &"t".into(), events).0.to_vec()
}

fn read(body: &[u8]) -> Option<Vec<EventData>> {
    let (mut command, fields) = EventsCommand::decode_with_fields(body).ok()?;
    Some((0..).zip(command.events_mut()).map(|(item, event)| unpack(event, fields.get(item))).collect())
}

fn has(body: &[u8], text: &str) -> bool {
    body.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
fn each_event_keeps_its_own_fields() {
    let events: Vec<_> = (0..8).map(event).collect();
    let body = staged(&events);
    assert_eq!(read(&body).unwrap(), events);
    assert!(!has(&body, "chronon-schedule"));
}

#[test]
fn a_folded_command_gives_the_same_fields() {
    const PUBLISH: u32 = 1;
    let events = vec![folded().into_parts().0];
    let body = codec::encode(&(PUBLISH, "t", events));
    assert_eq!(read(&body).unwrap(), [event(7)]);
}

#[test]
fn the_charged_size_covers_the_command() {
    let empty = published(&[]).len();
    for event in (0..8).map(event) {
        let charged = event_bytes(&event);
        assert!(published(&[event]).len() <= empty + charged);
    }
}

#[test]
fn unreadable_terms_are_kept() {
    let mut event = event(0);
    event.meta.push(("\0chronon-schedule".to_owned(), "moon=full".to_owned()));
    unfold(&mut event);
    assert_eq!(unreadable_terms(&event), Some("moon=full"));
}

#[test]
fn whatever_a_damaged_body_decodes_to_can_be_stored_again() {
    let mut random = Prng::from_key([3; 32]);
    for _ in 0..600 {
        let mut body = staged(&[event(0), event(7), folded()]);
        let index = usize_of(random.below(u64_of(body.len())));
        assert_eq!(read(&body[..index]), None);
        body[index] ^= 1 << random.below(8);
        if let Some(events) = read(&body) {
            assert_eq!(read(&staged(&events)), Some(events));
        }
    }
}

#[test]
fn headers_are_hidden_in_a_valid_command() {
    for events in [[event(7)], [folded()]] {
        for mut body in [staged(&events), published(&events)] {
            assert!(has(&body, "s3cret"));
            hide_headers_in(&mut body);
            assert!(has(&body, "id-7") && !has(&body, "s3cret"));
        }
    }
}

#[test]
fn headers_are_hidden_in_a_malformed_body_even_after_a_payload_that_imitates_their_key() {
    let pair = (HEADERS_KEY, "Authorization:s3cret");
    let mut body = codec::encode(&("before", &pair, "between", &pair));
    hide_headers_in(&mut body);
    assert!(has(&body, "before") && has(&body, "between") && !has(&body, "s3cret"));
    for length in 0..80_u64 {
        let mut body = codec::encode(&(HEADERS_KEY, length, 0_u32, &pair));
        hide_headers_in(&mut body);
        assert!(!has(&body, "s3cret"), "{length}");
    }
}
