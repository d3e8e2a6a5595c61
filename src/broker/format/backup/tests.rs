//! Seeded tests of the records of format 2, and of the files of both formats.

use std::io::Read;

use chronon_core::codec::fields::put;
use chronon_core::types::{Hasher, Nanos, Prng, Timestamp};
use chronon_db::coordinator::CommittedOffset;
use chronon_db::events::{
    DeadLetter, Due, Ending, EventData, EventName, EventOrigin, EventStatus, Expires, Mode, NameHash,
    PastEnd, PastName, Start, WrittenNotice,
};

use super::file::RECORD_BYTES_MAX;
use super::values::ELEMENTS_MAX;
use super::{FileError, FileReader, FileWriter, RecordError, Source, decode, encode, outline};
use crate::api::{
    AlterTopic, BackedUpEvent, BackupRecord, CreateGroup, GroupRequest, Header, KafkaRecord,
    LeftOutPartitions, PauseGroup, PauseSchedule, PauseTopic, RecordOutline, SavedNotice, ScheduleOptions,
    SetEndpoint, SetSchedule, TokenMark,
};
use crate::config::KeyHash;
use crate::units::{u32_of, u64_of, usize_of};

/// Draws the parts of records.
struct Draw(Prng);

impl Draw {
    fn new(seed: u8) -> Self {
        Self(Prng::from_key([seed; 32]))
    }

    fn index(&mut self, length: usize) -> usize {
        usize_of(self.0.below(u64_of(length)))
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    fn coin(&mut self) -> bool {
        self.0.chance(1, 2)
    }

    fn number(&mut self) -> u64 {
        let any = self.0.next_u64();
        self.pick(&[0, u64::MAX, any, any])
    }

    fn signed(&mut self) -> i64 {
        self.number().cast_signed()
    }

    fn small(&mut self) -> u32 {
        u32::try_from(self.number() >> 32).unwrap()
    }

    fn span(&mut self) -> Nanos {
        Nanos::from_nanos(self.number().max(1_000_000))
    }

    fn time(&mut self) -> Timestamp {
        Timestamp::from_nanos(self.number())
    }

    fn text(&mut self) -> String {
        self.list(|draw| draw.pick(&['a', 'b', '\0', 'é'])).into_iter().collect()
    }

    fn pairs(&mut self) -> Vec<(String, String)> {
        self.list(|draw| (draw.text(), draw.text()))
    }

    fn maybe<T>(&mut self, make: fn(&mut Self) -> T) -> Option<T> {
        self.coin().then(|| make(self))
    }

    fn list<T>(&mut self, make: fn(&mut Self) -> T) -> Vec<T> {
        (0..self.index(4)).map(|_| make(self)).collect()
    }

    fn event(&mut self) -> EventData {
        let mut event = EventData {
            name: EventName { partition_key: self.text(), message_id: format!("id{}", self.text()) },
            ordering_key: self.text(),
            due: if self.coin() { Due::At(self.signed()) } else { Due::In(self.number()) },
            expires: self.pick(&[None, Some(Expires::At(-1)), Some(Expires::After(7))]),
            payload: self.text().into_bytes().into(),
            meta: self.pairs(),
            allow_duplicate: self.coin(),
            fields: None,
        };
        if self.coin() {
            event.fields_mut().webhook_headers = self.maybe(Self::pairs);
            let origin = EventOrigin { partition_id: 1, offset: self.number(), accepted_at: self.time() };
            event.fields_mut().origin = Some(origin);
        }
        event
    }

    fn backed_up(&mut self) -> BackedUpEvent {
        BackedUpEvent {
            topic: self.text(),
            partition_id: self.small().cast_signed(),
            offset: self.number(),
            kafka_offset: self.maybe(Self::number),
            due_ms: self.signed(),
            expires_ms: self.maybe(Self::signed),
            ttl_ms: self.maybe(Self::number),
            event: self.event(),
            planned_by: self.text(),
            endings: self.list(|draw| {
                let dead = draw.maybe(|draw| DeadLetter {
                    attempts: draw.small(),
                    at: draw.time(),
                    why: draw.text(),
                });
                (Ending { group: draw.text(), dead }, draw.pick(EventStatus::ALL))
            }),
            results: Vec::new(),
        }
    }

    fn schedule(&mut self) -> SetSchedule {
        SetSchedule {
            topic: self.text(),
            name: format!("name{}", self.text()),
            cron: self.text(),
            zone: self.text(),
            every_ms: self.number(),
            event: self.event(),
            options: ScheduleOptions::default(),
        }
    }

    /// Returns a record of each kind.
    fn records(&mut self) -> Vec<BackupRecord> {
        vec![
            BackupRecord::Topic {
                topic: self.text(),
                partitions: self.small(),
                key_hash: self.pick(&[KeyHash::Blake3, KeyHash::Fnv1a]),
                tokens: self.maybe(|draw| TokenMark { highest: draw.number(), at_ms: draw.signed() }),
                dedicated: None,
                backup: None,
            },
            BackupRecord::Split { topic: self.text(), parent: self.small(), moves_keys: self.coin() },
            BackupRecord::Limits(AlterTopic {
                topic: self.text(),
                payload_bytes_max: self.maybe(Self::small),
                dedup_window: self.maybe(Self::span),
                dedup_ids_max: self.maybe(Self::number),
                strict: self.maybe(Self::coin),
                pending_max: self.maybe(Self::number),
                kept_max: self.maybe(Self::number),
                dead_max: self.maybe(Self::small),
                retain_age: self.maybe(|draw| draw.maybe(Self::span)),
                retain_bytes: self.maybe(|draw| draw.maybe(Self::number)),
                expires_unsettled: self.maybe(Self::coin),
            }),
            BackupRecord::PausedTopic(PauseTopic { topic: self.text(), pauses: self.coin() }),
            BackupRecord::Group(CreateGroup {
                topic: self.text(),
                group: self.text(),
                options: GroupRequest {
                    mode: self.pick(&[None, Some(Mode::Shared), Some(Mode::Ordered)]),
                    start: self.pick(&[None, Some(Start::Latest), Some(Start::At(3))]),
                    attempts_max: self.maybe(Self::small),
                    ack_timeout: self.maybe(Self::span),
                    backoff: self.maybe(Self::span),
                    backoff_max: self.maybe(Self::span),
                    filter: self.pairs(),
                },
            }),
            BackupRecord::PausedGroup(PauseGroup { topic: self.text(), group: self.text(), pauses: true }),
            BackupRecord::Endpoint(SetEndpoint {
                topic: self.text(),
                name: self.text(),
                target: self.text(),
                concurrency: self.maybe(Self::small),
                timeout: self.maybe(Self::span),
                is_ordered: self.maybe(Self::coin),
                attempts_max: self.maybe(Self::small),
                backoff: self.maybe(Self::span),
                backoff_max: self.maybe(Self::span),
                secrets: self.list(Self::text),
                rate_per_s: self.maybe(Self::small),
                breaker_failures: self.maybe(Self::small),
                headers: self.maybe(|draw| draw.list(|draw| Header::new(draw.text(), draw.text()))),
            }),
            BackupRecord::Schedule(self.schedule()),
            BackupRecord::PausedSchedule(PauseSchedule {
                topic: self.text(),
                name: self.text(),
                pauses: true,
            }),
            BackupRecord::SchedulePosition { topic: self.text(), name: self.text(), after_ms: self.signed() },
            BackupRecord::Event(self.backed_up()),
            BackupRecord::Ids {
                topic: self.text(),
                partition_id: self.small().cast_signed(),
                ids: self.list(|draw| {
                    let name = NameHash::from_bytes([draw.pick(&[0, 7]); 16]);
                    let end = draw.pick(&[PastEnd::Settled, PastEnd::Cancelled, PastEnd::Expired]);
                    (PastName { name, accepted_at: draw.time(), end }, draw.pick(EventStatus::ALL))
                }),
            },
            BackupRecord::Kafka(KafkaRecord::Settings { topic: self.text(), settings: self.pairs() }),
            BackupRecord::Kafka(KafkaRecord::Bounds {
                partition: (self.text(), self.small()),
                start: self.number(),
                end: self.number(),
            }),
            BackupRecord::Kafka(KafkaRecord::Offsets {
                group: self.text(),
                offsets: self.list(|draw| {
                    let offset =
                        CommittedOffset { offset: draw.signed(), leader_epoch: -1, metadata: draw.text() };
                    ((draw.text(), draw.small()), offset)
                }),
            }),
        ]
    }
}

fn file_of(records: &[Vec<u8>], claimed_count: usize) -> Vec<u8> {
    let mut file = Vec::new();
    let mut writer = FileWriter::start(&mut file);
    for record in records {
        writer.record(record, &mut file);
    }
    writer.finish(u64_of(claimed_count), &mut file);
    file
}

fn read(file: impl Read) -> Result<Vec<Vec<u8>>, FileError> {
    let mut reader = FileReader::open(file)?;
    std::iter::from_fn(|| reader.next_record().transpose()).collect()
}

#[test]
fn every_record_reads_back_and_has_its_outline() {
    for record in (0..200).flat_map(|seed| Draw::new(seed).records()) {
        let bytes = encode(&record);
        assert_eq!(decode(&bytes).unwrap(), record);
        match (&record, outline(&bytes).unwrap()) {
            (BackupRecord::Topic { topic, .. }, RecordOutline::Topic(name)) => assert_eq!(topic, name),
            (BackupRecord::Event(event), RecordOutline::Event { partition_id, offset }) => {
                assert_eq!((event.partition_id, event.offset), (partition_id, offset));
            }
            (BackupRecord::Topic { .. } | BackupRecord::Event(_), other) => panic!("{other:?}"),
            (_, other) => assert!(matches!(other, RecordOutline::Other), "{other:?}"),
        }
    }
}

#[test]
fn the_partitions_that_a_backup_lacks_round_trip() {
    let partitions = LeftOutPartitions { topics: vec![("t".to_owned(), vec![0, 1003])] };
    let record = BackupRecord::LeftOut(partitions.clone());
    assert_eq!(super::left_out(&encode(&record)), Ok(Some(partitions)));
    assert_eq!(decode(&encode(&record)), Ok(record));
    assert!(Draw::new(1).records().iter().all(|other| super::left_out(&encode(other)) == Ok(None)));
}

#[test]
fn the_results_of_an_event_read_back_even_if_one_is_empty() {
    let results = vec![("a".to_owned(), b"done".to_vec().into()), ("b".to_owned(), Vec::new().into())];
    let record = BackupRecord::Event(BackedUpEvent { results, ..Draw::new(1).backed_up() });
    assert_eq!(decode(&encode(&record)), Ok(record));
}

#[test]
fn a_notice_reads_back() {
    let mut draw = Draw::new(1);
    let notice =
        WrittenNotice { target: draw.text(), message_id: draw.text(), kind: draw.text(), body: draw.text() };
    let record = BackupRecord::Notice(SavedNotice { topic: draw.text(), position: 3, notice });
    assert_eq!(decode(&encode(&record)), Ok(record));
}

/// A round trip cannot notice that a tag or the encoding of a value has changed on both sides.
#[test]
fn the_bytes_of_format_2_stay_as_they_are() {
    let split = BackupRecord::Split { topic: "t".to_owned(), parent: 7, moves_keys: true };
    assert_eq!(encode(&split), b"\x02\x02\x01\0\0\0t\x04\x04\0\0\0\x07\0\0\0\x06\x01\0\0\0\x01");
    let records: Vec<_> =
        (0..20).flat_map(|seed| Draw::new(seed).records()).map(|record| encode(&record)).collect();
    let file = file_of(&records, records.len());
    assert_eq!(u64::from_le_bytes(*file.last_chunk().unwrap()), 3_550_823_778_634_803_362, "the checksum");
}

#[test]
fn a_cut_or_changed_record_is_refused_or_is_another_record_of_no_greater_size() {
    let mut refused_count = 0;
    for seed in 0..40 {
        let mut draw = Draw::new(seed);
        for whole in draw.records().iter().map(encode) {
            for _ in 0..20 {
                let mut bytes = whole.clone();
                let index = draw.index(bytes.len());
                match draw.index(3) {
                    0 => bytes.truncate(index),
                    1 => bytes[index] ^= 1 << draw.index(8),
                    // A length that these bytes overwrite claims 4 GiB.
                    _ => bytes[index..].iter_mut().take(4).for_each(|byte| *byte = 0xff),
                }
                let has_outline = outline(&bytes).is_ok();
                let Ok(record) = decode(&bytes) else {
                    refused_count += 1;
                    continue;
                };
                let again = encode(&record);
                assert!(has_outline && again.len() <= bytes.len(), "seed {seed}: {record:?}");
                assert_eq!(decode(&again).unwrap(), record, "seed {seed}");
            }
        }
    }
    assert!(refused_count > 5000, "{refused_count}");
}

#[test]
fn a_reader_skips_an_unknown_odd_tag_and_refuses_an_even_one_or_a_kind() {
    for record in Draw::new(1).records() {
        let with_tag = |tag| {
            let mut bytes = encode(&record);
            put(&mut bytes, tag, &0_u8);
            decode(&bytes)
        };
        assert_eq!(with_tag(101).unwrap(), record);
        assert!(with_tag(100).unwrap_err().to_string().contains("field 100 is unknown"));
    }
    assert_eq!(decode(&[99]), Err(RecordError::UnknownKind(99)));
}

#[test]
fn a_list_has_a_limit() {
    let with_secrets = |count| {
        let endpoint = SetEndpoint { secrets: vec![String::new(); count], ..SetEndpoint::default() };
        decode(&encode(&BackupRecord::Endpoint(endpoint)))
    };
    assert!(with_secrets(ELEMENTS_MAX).is_ok());
    assert!(with_secrets(ELEMENTS_MAX + 1).unwrap_err().to_string().contains("more than 65536"));
}

#[test]
fn an_invalid_event_schedule_or_window_is_refused() {
    let error_of = |record| decode(&encode(&record)).unwrap_err().to_string();
    let mut draw = Draw::new(2);
    let mut unnamed = draw.backed_up();
    unnamed.event.name.message_id.clear();
    assert!(error_of(BackupRecord::Event(unnamed)).contains("message_id has 0 bytes"));
    let mut large = draw.backed_up();
    large.event.payload = vec![0; (4 << 20) + 1].into();
    assert!(error_of(BackupRecord::Event(large)).contains("payload has 4194305 bytes"));
    let schedule = SetSchedule { name: String::new(), ..draw.schedule() };
    assert!(error_of(BackupRecord::Schedule(schedule)).contains("has 0 bytes"));
    let limits = AlterTopic { dedup_window: Some(Nanos::from_nanos(0)), ..AlterTopic::default() };
    assert!(error_of(BackupRecord::Limits(limits)).contains("deduplication window"));
}

#[test]
fn a_file_reads_back_unless_it_is_cut_or_changed() {
    let mut draw = Draw::new(3);
    let records: Vec<_> = draw.records().iter().map(encode).collect();
    let file = file_of(&records, records.len());
    assert_eq!(read(&file[..]).unwrap(), records);
    for index in 0..file.len() {
        assert!(read(&file[..index]).is_err(), "cut at {index}");
        let mut changed = file.clone();
        changed[index] ^= 1 << draw.index(8);
        assert!(read(&changed[..]).is_err(), "changed at {index}");
    }
    assert!(matches!(read(&file.repeat(2)[..]), Err(FileError::Overlong)));
}

#[test]
fn a_file_of_format_1_is_read() {
    let mut file = b"chronon backup 1\n\x02\0\0\0ab\0\0\0\0".to_vec();
    let mut hasher = Hasher::default();
    hasher.update(&file);
    file.extend_from_slice(hasher.finish().as_bytes());
    assert_eq!(read(&file[..]).unwrap(), [b"ab"]);
}

#[test]
fn a_topic_carries_the_source_without_changing_its_meaning() {
    let source = Source { cluster: "c1".to_owned(), has_all_topics: true, positions: vec![(3, 9), (4, 0)] };
    let topic = Draw::new(1)
        .records()
        .into_iter()
        .find(|record| matches!(record, BackupRecord::Topic { .. }))
        .unwrap();
    let mut encoded = encode(&topic);
    assert_eq!(Source::of_topic(&encoded), Ok(None));
    source.append_to(&mut encoded);
    assert_eq!(Source::of_topic(&encoded), Ok(Some(source)));
    assert_eq!(decode(&encoded), Ok(topic));
}

#[test]
fn a_file_that_lacks_a_record_is_refused_despite_its_checksum() {
    let error = read(&file_of(&[vec![1]], 2)[..]).unwrap_err().to_string();
    assert!(error.contains("should have 2 records, but has 1"), "{error}");
}

#[test]
fn a_claimed_length_allocates_nothing() {
    struct Input<'a>(&'a [u8]);
    impl Read for Input<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            assert!(buffer.len() <= 1024, "a buffer of {} bytes", buffer.len());
            self.0.read(buffer)
        }
    }
    let claim = |length| {
        let file = [&b"chronon backup 2\n"[..], &u32_of(length).to_le_bytes(), b"few bytes"].concat();
        read(Input(&file)).unwrap_err()
    };
    assert!(matches!(claim(RECORD_BYTES_MAX), FileError::Truncated));
    assert!(matches!(claim(RECORD_BYTES_MAX + 1), FileError::Corrupt(_)));
}
