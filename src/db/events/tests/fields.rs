//! Tests of commands whose events have optional fields.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::{Fixture, event};
use crate::events::event::{EventOrigin, FIELDS_BYTES_MAX, FieldTable, OptionalFields};
use crate::events::format::{Encoding, Envelope};
use crate::events::{
    Due, EventsAnswer, EventsCommand, EventsError, Forwarded, GrantId, LogId, Published, Refusal,
    RestoredEvent, Source, StagedPart, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::kernel::Schema;
use chronon_core::types::{Blob, Timestamp};

/// Returns commands that each accept one event.
fn commands() -> [EventsCommand; 5] {
    let topic = || PartitionName::from("t");
    let event = || event("a", "", Due::In(0));
    let source = Source { partition: 7, group: "g".to_string() };
    let forwarded = Forwarded { grant: GrantId { seq: 1, ..GrantId::default() }, event: event() };
    let restored = RestoredEvent { event: event(), endings: Vec::new() };
    let part = StagedPart { log: LogId { topic: topic(), id: 1 }, events: vec![event()], acks: Vec::new() };
    [
        EventsCommand::Publish { topic: topic(), events: vec![event()] },
        EventsCommand::Restore { topic: topic(), events: vec![(restored, Vec::new())] },
        EventsCommand::Forward {
            topic: topic(),
            source,
            settled: GrantId::default(),
            events: vec![forwarded],
        },
        EventsCommand::Replace { topic: topic(), event: event(), rearms: false },
        EventsCommand::Stage { transaction: None, parts: vec![part] },
    ]
}

fn table(item: u32, value_bytes: usize) -> FieldTable {
    let webhook_headers = Some(vec![("n".to_string(), "v".repeat(value_bytes))]);
    let mut table = FieldTable::default();
    table.push(item, Box::new(OptionalFields { webhook_headers, ..OptionalFields::default() }));
    table
}

fn sealed(table: &FieldTable, command: &EventsCommand) -> Blob {
    Encoding::default().encode_with(command.clone(), table.clone())
}

/// Returns the answer of a new partition, and the bytes that it then retains.
fn apply(schema: u32, table: &FieldTable, command: &EventsCommand) -> Result<(Vec<u8>, u64), EventsError> {
    let mut fixture = Fixture::new(TopicConfig::default());
    fixture.state.activate(Schema(schema));
    let moment = fixture.moment();
    let answer = fixture.state.apply(sealed(table, command).as_slice(), 0, moment)?;
    Ok((answer, fixture.state.partition_of(&"t".into()).unwrap().backlog.bytes()))
}

#[test]
fn fields_need_schema_3_and_an_event_and_count_towards_retention() {
    for command in commands() {
        assert_eq!(apply(2, &table(0, 70), &command), Err(EventsError::Malformed));
        assert_eq!(apply(3, &table(1, 70), &command), Err(EventsError::Malformed));
        let (answer, bytes) = apply(3, &FieldTable::default(), &command).unwrap();
        assert_eq!(apply(3, &table(0, 70), &command), Ok((answer, bytes + 100)));
    }
}

#[test]
fn fields_above_their_limit_are_refused() {
    let (answer, _) = apply(3, &table(0, 768 << 10), &commands()[0]).unwrap();
    let refusal = Published::Refused(Refusal::MetaTooLong { max: FIELDS_BYTES_MAX });
    assert_eq!(EventsAnswer::from_body(&answer), Ok(EventsAnswer::Published(vec![refusal])));
}

#[test]
fn an_origin_is_stored_and_does_not_count_towards_retention() {
    let origin = EventOrigin { partition_id: 1000, offset: 7, accepted_at: Timestamp::from_nanos(255) };
    assert_eq!(origin.to_string(), "1000:7:ff");
    let fields = Box::new(OptionalFields { origin: Some(origin), ..OptionalFields::default() });
    let mut table = FieldTable::default();
    table.push(0, fields.clone());
    let restore = &commands()[1];
    let body = sealed(&table, restore);
    assert_eq!(Envelope::open(body.as_slice()).unwrap().0.events.get(0), Some(fields));
    assert_eq!(apply(3, &table, restore), apply(3, &FieldTable::default(), restore));
}
