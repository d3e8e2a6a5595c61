//! Tests that both formats give back the broker's records, and that only format 1 disguises any.

use chronon_core::coordinator::CommittedOffset;
use chronon_core::events::internal::{EventData, EventOrigin, ScheduleTerms};
use chronon_core::events::{DeadLetter, Due, Ending, EventName, EventStatus, NameHash, PastEnd, PastName};
use prost::Message as _;

use super::{Encoder, Format, read_into, records};
use crate::shared::convert::at_ms;
use chronon_broker::api::internal::{
    BackedUpEvent, BackupRecord, Header, KafkaRecord, Refused, RestoreBatch, RestoreProgress,
    ScheduleOptions, SetEndpoint, SetSchedule, TokenMark,
};
use chronon_broker::config::KeyHash;
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{self, BackupHeader};
use chronon_wire::proto;

fn event() -> EventData {
    let mut event = EventData {
        name: EventName { partition_key: String::new(), message_id: "a".to_owned() },
        ordering_key: String::new(),
        due: Due::At(1),
        expires: None,
        payload: b"payload".to_vec().into(),
        meta: vec![("k".to_owned(), "v".to_owned())],
        allow_duplicate: false,
        fields: None,
    };
    event.fields_mut().webhook_headers = Some(vec![("X-Key".to_owned(), "secret".to_owned())]);
    event
}

fn final_statuses() -> impl Iterator<Item = EventStatus> {
    EventStatus::ALL.iter().copied().filter(|status| status.is_final() && *status != EventStatus::Dead)
}

fn backed_up(event: EventData) -> BackupRecord {
    let ending = |dead| Ending { group: "g".to_owned(), dead };
    let letter = DeadLetter { attempts: 3, at: at_ms(9), why: "skipped".to_owned() };
    let mut endings = vec![(ending(Some(letter)), EventStatus::Dead)];
    endings.extend(final_statuses().map(|status| (ending(None), status)));
    BackupRecord::Event(BackedUpEvent {
        topic: "t".to_owned(),
        partition_id: 1000,
        offset: 7,
        kafka_offset: Some(0),
        due_ms: 1,
        expires_ms: None,
        ttl_ms: None,
        event,
        planned_by: String::new(),
        endings,
    })
}

/// Returns a record of each kind that format 1 disguises.
fn disguised() -> Vec<BackupRecord> {
    let topic = || "t".to_owned();
    let id = |status| {
        let end = match status {
            EventStatus::Cancelled => PastEnd::Cancelled,
            EventStatus::Expired => PastEnd::Expired,
            _ => PastEnd::Settled,
        };
        (PastName { name: NameHash::from_bytes([7; 16]), accepted_at: at_ms(5), end }, status)
    };
    let mut template = event();
    template.fields_mut().schedule_terms = Some(ScheduleTerms { to_ms: Some(9), ..ScheduleTerms::default() });
    let committed = CommittedOffset { offset: 4, leader_epoch: 2, metadata: "m".to_owned() };
    vec![
        BackupRecord::Topic { topic: topic(), partitions: 2, key_hash: KeyHash::Fnv1a, tokens: None },
        BackupRecord::Split { topic: topic(), parent: 1, moves_keys: true },
        BackupRecord::Endpoint(SetEndpoint {
            topic: topic(),
            name: "hook".to_owned(),
            target: "topic:other".to_owned(),
            concurrency: Some(1),
            timeout: None,
            is_ordered: Some(false),
            attempts_max: None,
            backoff: None,
            backoff_max: None,
            secrets: vec!["whsec_a".to_owned()],
            rate_per_s: None,
            breaker_failures: None,
            headers: Some(vec![Header::new("X-Key", "secret")]),
        }),
        BackupRecord::Schedule(SetSchedule {
            topic: topic(),
            name: "a".to_owned(),
            cron: String::new(),
            zone: String::new(),
            every_ms: 1000,
            event: template,
            options: ScheduleOptions::default(),
        }),
        backed_up(event()),
        BackupRecord::Ids { topic: topic(), partition_id: 1000, ids: final_statuses().map(id).collect() },
        BackupRecord::Kafka(KafkaRecord::Settings { topic: topic(), settings: vec![(topic(), topic())] }),
        BackupRecord::Kafka(KafkaRecord::Bounds { partition: (topic(), 1), start: 2, end: 3 }),
        BackupRecord::Kafka(KafkaRecord::Offsets {
            group: topic(),
            offsets: vec![((topic(), 1), committed)],
        }),
    ]
}

fn write(all: &[BackupRecord], format: Format) -> Vec<What> {
    all.iter().filter_map(|record| records::write(record.clone(), format)).collect()
}

fn read(messages: impl IntoIterator<Item = What>) -> Result<Vec<BackupRecord>, Refused> {
    let mut batch = RestoreBatch::default();
    messages.into_iter().try_for_each(|what| read_into(&mut batch, what))?;
    Ok(batch.take(RestoreProgress::default(), true).records)
}

#[test]
fn format_1_survives_the_structs_of_a_released_program() {
    let relay = |what: What| {
        let sent = ext::BackupRecord::from(what).encode_to_vec();
        let relayed = proto::ext::BackupRecord::decode(&sent[..]).unwrap().encode_to_vec();
        ext::BackupRecord::decode(&relayed[..]).unwrap().what.unwrap()
    };
    assert_eq!(read(write(&disguised(), Format::First).into_iter().map(relay)).unwrap(), disguised());
}

#[test]
fn format_2_has_every_record_and_no_disguise() {
    let mut restored = event();
    restored.fields_mut().origin = Some(EventOrigin { partition_id: 5000, offset: 1, accepted_at: at_ms(3) });
    let tokens = Some(TokenMark { highest: 8, at_ms: 9 });
    let mut all = disguised();
    all.extend([
        backed_up(restored),
        BackupRecord::Topic { topic: "u".to_owned(), partitions: 1, key_hash: KeyHash::Blake3, tokens },
        BackupRecord::SchedulePosition { topic: "t".to_owned(), name: "a".to_owned(), after_ms: 6 },
    ]);
    let messages = write(&all, Format::Second);
    for what in &messages {
        match what {
            What::Topic(_) | What::Endpoint(_) | What::Recurring(_) | What::PausedGroup(_) => {
                panic!("{what:?}")
            }
            What::Event(record) => {
                assert_eq!(record.event.as_ref().unwrap().meta.len(), 1);
                assert!(record.endings.iter().all(|ending| ending.attempts > 0 || ending.why.is_empty()));
            }
            What::Names(ids) => {
                assert!(ids.names.iter().all(|id| ext::BackedUpEnd::try_from(id.end).is_ok()))
            }
            _ => {}
        }
    }
    assert_eq!(read(messages).unwrap(), all);
}

#[test]
fn a_released_program_cannot_mistake_format_2_for_format_1() {
    let header = ext::BackupRecord::from(What::Header(BackupHeader { format: 2 }));
    assert!(Encoder::default().encode(&header).starts_with(b"chronon backup 2\n"));
    assert_eq!(proto::ext::BackupRecord::decode(&header.encode_to_vec()[..]).unwrap().what, None);
}

#[test]
fn a_later_format_and_an_unknown_required_field_are_refused() {
    let error = read([What::Header(BackupHeader { format: 3 })]).unwrap_err().to_string();
    assert!(error.contains("formats 1 and 2, and not 3"), "{error}");
    let with_tag = |tag: u8| {
        let Some(What::Event(record)) = records::write(backed_up(event()), Format::Second) else { panic!() };
        read([What::Event(ext::BackedUpEvent { optional_fields: vec![tag, 0, 0, 0, 0].into(), ..record })])
    };
    assert!(with_tag(101).is_ok());
    assert!(with_tag(100).unwrap_err().to_string().contains("a field that this version cannot read"));
}
