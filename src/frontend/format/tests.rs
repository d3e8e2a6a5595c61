//! Tests that the messages of a backup give back the broker's records, also through a file.

use chronon_db::coordinator::CommittedOffset;
use chronon_db::events::{
    DeadLetter, Due, Ending, EventData, EventName, EventOrigin, EventStatus, NameHash, PastEnd, PastName,
    ScheduleTerms,
};

use super::{Contents, Decoder, Encoder, Latest, Restoring, loss_warning, read_into};
use crate::shared::convert::at_ms;
use chronon_broker::api::{
    BackedUpEvent, BackupRecord, GroupLimits, Header, KafkaRecord, PauseTopic, Refused, RestoreBatch,
    RestoreProgress, SavedAck, ScheduleOptions, SetEndpoint, SetGroupLimits, SetSchedule, TokenMark,
    TransactionRecord,
};
use chronon_broker::config::KeyHash;
use chronon_broker::format::backup;
use chronon_core::types::Protocol;
use chronon_db::catalog::access::SavedAccess;
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{self, BackupEnd, BackupHeader};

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
        results: vec![("g".to_owned(), b"done".to_vec().into())],
    })
}

fn assorted() -> Vec<BackupRecord> {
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
        BackupRecord::Topic {
            topic: topic(),
            partitions: 2,
            key_hash: KeyHash::Fnv1a,
            tokens: None,
            dedicated: None,
            backup: None,
        },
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

/// Returns a topic with job options, limits and a prepared ack.
fn jobs() -> Vec<BackupRecord> {
    let mut urgent = event();
    urgent.edit_job(|job| job.priority = Some(1));
    let limits = GroupLimits { concurrency: Some(2), ..GroupLimits::default() };
    let ack = SavedAck { group: "g".to_owned(), partition_id: 1000, offset: 7 };
    vec![
        assorted().remove(0),
        backed_up(urgent),
        BackupRecord::GroupLimits(SetGroupLimits { topic: "t".to_owned(), group: "g".to_owned(), limits }),
        BackupRecord::Transaction(TransactionRecord::Ack { id: "a".to_owned(), ack }),
    ]
}

fn verify(messages: Vec<What>, end: BackupEnd) -> Contents {
    let mut encoder = Encoder::default();
    let messages = messages.into_iter().chain([What::End(end)]);
    let file: Vec<u8> = messages.flat_map(|what| encoder.encode(&what.into()).unwrap()).collect();
    Contents::read(&file[..]).unwrap()
}

fn write_second(all: &[BackupRecord]) -> Vec<What> {
    let encoded = all.iter().map(|record| What::Encoded(backup::encode(record).into()));
    [What::Header(BackupHeader { format: 2 })].into_iter().chain(encoded).collect()
}

fn read(messages: impl IntoIterator<Item = What>) -> Result<Vec<BackupRecord>, Refused> {
    let mut batch = RestoreBatch::default();
    messages.into_iter().try_for_each(|what| read_into(&mut batch, what))?;
    Ok(batch.take(RestoreProgress::default(), true).records)
}

#[test]
fn format_2_has_every_record() {
    let mut restored = event();
    restored.fields_mut().origin = Some(EventOrigin { partition_id: 5000, offset: 1, accepted_at: at_ms(3) });
    let tokens = Some(TokenMark { highest: 8, at_ms: 9 });
    let mut all = assorted();
    all.extend([
        backed_up(restored),
        BackupRecord::Topic {
            topic: "u".to_owned(),
            partitions: 1,
            key_hash: KeyHash::Blake3,
            tokens,
            dedicated: Some(Protocol::Raft),
            backup: Some(7),
        },
        BackupRecord::Transaction(TransactionRecord::Event {
            id: "a".to_owned(),
            topic: "t".to_owned(),
            event: event(),
        }),
        BackupRecord::Transaction(TransactionRecord::Prepared {
            id: "a".to_owned(),
            owner: Some("b".to_owned()),
        }),
        BackupRecord::Transaction(TransactionRecord::LeftOut { id: "c".to_owned(), reason: "d".to_owned() }),
        BackupRecord::Access(SavedAccess::Enabled),
        BackupRecord::SchedulePosition { topic: "t".to_owned(), name: "a".to_owned(), after_ms: 6 },
    ]);
    assert_eq!(read(write_second(&all)).unwrap(), all);
}

#[test]
fn format_2_keeps_job_options_limits_and_prepared_acks() {
    assert_eq!(read(write_second(&jobs())).unwrap(), jobs());
    let contents = verify(write_second(&jobs()), BackupEnd { records: 4, ..BackupEnd::default() });
    assert_eq!((contents.topics["t"].limited_groups, contents.prepared_acks, contents.warning), (1, 1, None));
}

#[test]
fn the_end_of_format_1_tells_of_the_job_options_and_limits_that_it_lacks() {
    let warning = loss_warning(&BackupEnd { records: 2, dropped_job_options: 1, dropped_limits: 3 }).unwrap();
    assert!(warning.contains("events and schedules: 1; groups and endpoints: 3"), "{warning}");
}

#[test]
fn a_file_gives_back_its_messages() {
    let all = assorted();
    let mut messages = write_second(&all);
    messages.push(What::End(BackupEnd { records: all.len() as u64, ..BackupEnd::default() }));
    let messages: Vec<_> = messages.into_iter().map(ext::BackupRecord::from).collect();
    let mut encoder = Encoder::default();
    let file: Vec<u8> = messages.iter().flat_map(|message| encoder.encode(message).unwrap()).collect();
    let mut decoder = Decoder::open(&file[..]).unwrap();
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| decoder.next_message().unwrap())), messages);
}

#[test]
fn a_file_never_leaves_out_a_message() {
    for what in [
        None,
        Some(What::Encoded(Vec::new().into())),
        Some(What::PausedTopic(ext::PauseTopicRequest::default())),
    ] {
        let mut encoder = Encoder::default();
        encoder.encode(&What::Header(BackupHeader { format: 2 }).into()).unwrap();
        assert!(encoder.encode(&ext::BackupRecord { what }).is_err());
    }
}

#[test]
fn a_paused_restore_of_format_2_pauses_each_topic() {
    let topic = assorted().remove(0);
    let mut restoring = Restoring::new(Latest::default(), true);
    let messages = write_second(std::slice::from_ref(&topic)).into_iter();
    let kept = messages.flat_map(|what| restoring.records(what.into())).filter_map(|message| message.what);
    let pause = BackupRecord::PausedTopic(PauseTopic { topic: "t".to_owned(), pauses: true });
    assert_eq!(read(kept).unwrap(), [topic, pause]);
}

#[test]
fn access_control_is_restored_before_the_first_event_wherever_the_file_has_it() {
    let topic = assorted().remove(0);
    let access = BackupRecord::Access(SavedAccess::Enabled);
    let expected = [topic.clone(), access.clone(), backed_up(event())];
    for file in [expected.clone(), [topic, backed_up(event()), access]] {
        let messages: Vec<_> = write_second(&file).into_iter().map(ext::BackupRecord::from).collect();
        let mut latest = Latest::default();
        messages.iter().for_each(|message| latest.note(message));
        let mut restoring = Restoring::new(latest, false);
        let kept = messages.into_iter().flat_map(|message| restoring.records(message));
        assert_eq!(read(kept.filter_map(|message| message.what)).unwrap(), expected);
    }
}

#[test]
fn a_later_format_and_an_invalid_target_are_refused() {
    let error = read([What::Header(BackupHeader { format: 3 })]).unwrap_err().to_string();
    assert!(error.contains("formats 1 and 2, and not 3"), "{error}");
    let endpoint = SetEndpoint { target: "https://example.com/a/../b".to_owned(), ..SetEndpoint::default() };
    let error = read(write_second(&[BackupRecord::Endpoint(endpoint)])).unwrap_err().to_string();
    assert!(error.contains("invalid target"), "{error}");
}
