//! Property tests of the direct decoder of events, and of slices.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use super::commands::Positional;
use super::slices::SLICER;
use super::{Encoding, Envelope, ExcerptContent, positional};
use crate::events::event::{FieldTable, OptionalFields};
use chronon_core::codec;

use crate::events::{
    Carried, Due, Ending, EventName, EventStatus, EventsCommand, Expires, Holder, LogId, NewEvent,
    RecordBatch, RestoredEvent, StagedPart,
};
use chronon_core::kernel::{Batch, Command};
use chronon_core::types::slices::{Excerpt, ItemPlace, ItemRun, SLICE_BYTES};
use chronon_core::types::{Blob, ClientId, Op, Prng, Timestamp, u64_of, usize_of};

fn below(prng: &mut Prng, bound: usize) -> usize {
    usize_of(prng.next_u64() % u64_of(bound))
}

fn text(prng: &mut Prng) -> String {
    "é-".repeat(below(prng, 4))
}

fn events(prng: &mut Prng, count: usize, payload_bytes_max: usize) -> Vec<NewEvent> {
    let event = |_| NewEvent {
        name: EventName { partition_key: text(prng), message_id: text(prng) },
        ordering_key: text(prng),
        due: [Due::At(-5), Due::In(7)][below(prng, 2)],
        expires: [None, Some(Expires::At(9)), Some(Expires::After(3))][below(prng, 3)],
        payload: vec![7; below(prng, payload_bytes_max)].into(),
        meta: (0..below(prng, 3)).map(|_| (text(prng), text(prng))).collect(),
        allow_duplicate: below(prng, 2) == 0,
    };
    (0..count).map(event).collect()
}

fn log() -> LogId {
    LogId { topic: "t".into(), id: 1 }
}

/// Returns one command of each kind that is cut into events.
fn commands(events: &[NewEvent]) -> [Vec<u8>; 4] {
    let carried = |event: &NewEvent| Carried {
        holder: Holder::Ready { seq: 1 },
        accepted_at: Timestamp::from_nanos(5),
        event: event.clone(),
    };
    let restored = |event: &NewEvent| {
        let endings = vec![Ending { group: "g".into(), dead: None }];
        (RestoredEvent { event: event.clone(), endings }, vec![EventStatus::Processed])
    };
    let part = |events: &[NewEvent]| StagedPart { log: log(), events: events.to_vec(), acks: Vec::new() };
    [
        EventsCommand::Publish { topic: "t".into(), events: events.to_vec() },
        EventsCommand::Carry {
            topic: "t".into(),
            id: 1,
            events: events.iter().map(carried).collect(),
            ended: vec![3],
        },
        EventsCommand::Restore { topic: "t".into(), events: events.iter().map(restored).collect() },
        EventsCommand::Stage { transaction: Some(4), parts: events.chunks(17).map(part).collect() },
    ]
    .map(|command| codec::encode(&Positional(&command)))
}

/// Reads one item of a command that is the second of its entry. Returns the size of its slice too.
fn read(body: &Blob, item: u32) -> Option<(u32, Excerpt)> {
    let first = Command::register(ClientId::new(1));
    let mut batch = Batch::default();
    batch.push(&first);
    batch.push(&Command { body: body.clone(), ..first });
    let payload = batch.finish();
    let run = ItemRun { first: ItemPlace { op: Op::new(1), index: 1, item }, count: 1 };
    let slice = (SLICER.cut)(&payload, 0..2).into_iter().find(|slice| slice.overlaps(run))?;
    let bytes = |range: &Range<u32>| payload.slice(usize_of(range.start.into())..usize_of(range.end.into()));
    Some((
        slice.bytes(),
        SLICER.excerpt(run, Timestamp::default(), &slice, [bytes(&slice.data), bytes(&slice.side)]),
    ))
}

fn fields_of(item: u32) -> Option<Box<OptionalFields>> {
    let webhook_headers = Some(vec![("item".into(), alloc::format!("{item}"))]);
    (item % 3 == 1).then(|| Box::new(OptionalFields { webhook_headers, ..OptionalFields::default() }))
}

fn with_fields(positional: &[u8], count: u32) -> Blob {
    let conditions = Encoding { topic_id: Some(1), ..Encoding::default() };
    let mut envelope = Envelope { conditions, positions: vec![Some(2)], ..Envelope::default() };
    (0..count)
        .filter_map(|item| Some((item, fields_of(item)?)))
        .for_each(|(item, fields)| envelope.events.push(item, fields));
    envelope.seal(positional)
}

#[test]
fn each_event_is_read_alone_with_its_optional_fields() {
    let events = events(&mut Prng::from_key([1; 32]), 60, 900);
    for (kind, positional) in commands(&events).into_iter().enumerate() {
        for (is_tagged, body) in [(true, with_fields(&positional, 60)), (false, positional.into())] {
            for (item, expected) in (0..).zip(&events) {
                let (slice_bytes, excerpt) = read(&body, item).unwrap();
                assert!(slice_bytes <= SLICE_BYTES);
                assert_eq!(excerpt.run.items(), item..item + 1);
                let Some(ExcerptContent::Events(found, first_accepted)) = ExcerptContent::of(&excerpt) else {
                    panic!("kind {kind}")
                };
                let event = found.event(usize_of(item.into())).unwrap();
                assert_eq!(event.into_parts(), (expected.clone(), fields_of(item).filter(|_| is_tagged)));
                assert_eq!(first_accepted.first().copied(), (kind == 1).then_some(Timestamp::from_nanos(5)));
            }
        }
    }
}

#[test]
fn a_kafka_batch_is_one_unit() {
    let batch = |byte| RecordBatch {
        bytes: vec![byte; 100].into(),
        producer: None,
        timestamp_max: 0,
        records: vec![(1, 2); 3],
        marked: Vec::new(),
    };
    let body = EventsCommand::Append {
        log: log(),
        transaction: None,
        batches: [1, 2, 3].map(batch).into(),
        changes: Vec::new(),
    }
    .body();
    let (_, excerpt) = read(&body, 4).unwrap();
    assert_eq!(excerpt.run.items(), 3..6);
    assert!(
        matches!(ExcerptContent::of(&excerpt), Some(ExcerptContent::Batches(batches)) if batches == [batch(2)])
    );
}

#[test]
fn the_direct_decoder_agrees_with_the_derived_one_on_damaged_commands() {
    let prng = &mut Prng::from_key([2; 32]);
    let mut accepted = 0;
    for _ in 0..5000 {
        let mut body = codec::encode(&("t", events(prng, 2, 20)));
        let at = below(prng, body.len());
        body[at] = [0, 1, 2, 255][below(prng, 4)];
        body.truncate(body.len() - below(prng, 9) / 8);
        let derived = codec::decode::<(String, Vec<NewEvent>)>(&body).ok();
        let fields = FieldTable::default();
        let derived = derived
            .as_ref()
            .map(|(_, events)| events.iter().map(|event| fields.in_place(event, 0)).collect());
        accepted += usize::from(derived.is_some());
        assert_eq!(positional::publish(&body).map(|publish| publish.events), derived);
    }
    assert!((500..4500).contains(&accepted), "{accepted}");
}

#[test]
fn the_slices_of_a_damaged_command_stay_within_it() {
    let prng = &mut Prng::from_key([3; 32]);
    let mut decoded = 0;
    for _ in 0..500 {
        for positional in commands(&events(prng, 3, 20)) {
            let mut body = with_fields(&positional, 3).0.to_vec();
            let length = body.len();
            body[below(prng, length)] = [0, 1, 2, 255][below(prng, 4)];
            if let Some((_, excerpt)) = read(&body.into(), 1) {
                assert!(excerpt.bytes() <= length);
                decoded += usize::from(ExcerptContent::of(&excerpt).is_some());
            }
        }
    }
    assert!(decoded > 1000, "{decoded}");
}
