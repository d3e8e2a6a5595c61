//! Draws the calls of Kafka's clients, on the same topics as the native calls.

use std::time::Duration;

use chronon_broker::api::{
    AddToTransaction, AdvertiseKafka, CommitOffsets, ConfigureKafka, ConfigureLog, CreateLog,
    DeleteKafkaGroup, DeleteOffsets, DescribeKafkaGroup, DescribeLogs, DescribeProducers,
    EndKafkaTransaction, Fetch, FetchFrom, GetKafkaSettings, GrowLog, Handshake, InitProducer,
    JoinKafkaGroup, KafkaHeartbeat, LeaveKafkaGroup, ListKafkaGroups, ListKafkaTransactions, ListOffset,
    Produce, SoughtOffset, StageOffsets, SyncKafkaGroup, TruncateLog,
};
use chronon_broker::records::{BatchWriter, DELAY_HEADER, Headers, ID_HEADER, ProducedBatch, Record};
use chronon_core::types::Nanos;
use chronon_db::coordinator::{CommittedOffset, Join, MemberRef, TopicPartition};
use chronon_db::events::ProducerSequence;

use super::super::names::BAD_SETTING;
use super::scene::Scene;
use super::topics::PARTITIONS_MAX;

pub(super) fn advertise(scene: &mut Scene<'_>) -> Option<AdvertiseKafka> {
    let listeners = scene
        .draw
        .coin()
        .then(|| ("outside".to_owned(), ("outside.invalid".to_owned(), 443)))
        .into_iter()
        .collect();
    Some(AdvertiseKafka {
        listeners,
        host: "kafka.invalid".to_owned(),
        port: scene.draw.between(9092, 9094) as u16,
    })
}

pub(super) fn describe_logs(scene: &mut Scene<'_>) -> Option<DescribeLogs> {
    let topics = scene.draw.coin().then(|| vec![scene.any_topic(), scene.nearby_topic()]);
    Some(DescribeLogs {
        listener: scene.one_in(3).then(|| "outside".to_owned()),
        topics,
        creates: scene.draw.coin(),
    })
}

pub(super) fn create_log(scene: &mut Scene<'_>) -> Option<CreateLog> {
    Some(CreateLog {
        topic: scene.topic(),
        partitions: scene.maybe(2, &[0, 1, 1, 2, 3]),
        settings: settings(scene),
        validates_only: scene.one_in(6),
    })
}

pub(super) fn configure_log(scene: &mut Scene<'_>) -> Option<ConfigureLog> {
    Some(ConfigureLog {
        topic: scene.topic(),
        settings: settings(scene),
        replaces: scene.one_in(4),
        validates_only: scene.one_in(6),
    })
}

pub(super) fn grow_log(scene: &mut Scene<'_>) -> Option<GrowLog> {
    let partitions = scene.draw.between(1, PARTITIONS_MAX.into()) as u32;
    Some(GrowLog { topic: scene.topic(), partitions, validates_only: scene.one_in(6) })
}

pub(super) fn truncate_log(scene: &mut Scene<'_>) -> Option<TruncateLog> {
    let partition = scene.log_partition(scene.topic());
    let below = (!scene.one_in(4)).then(|| offset_in(scene, &partition).max(0) as u64);
    Some(TruncateLog { partition, below })
}

pub(super) fn produce(scene: &mut Scene<'_>) -> Option<Produce> {
    let added = scene.memory.added.clone().filter(|_| !scene.one_in(4));
    let is_transactional = added.is_some();
    let partition = added.unwrap_or_else(|| scene.log_partition(scene.topic()));
    let batches = (0..scene.draw.between(1, 2)).map(|_| batch(scene, &partition, is_transactional)).collect();
    Some(Produce { partition, transactional_id: is_transactional.then(|| WRITER.to_owned()), batches })
}

pub(super) fn fetch(scene: &mut Scene<'_>) -> Option<Fetch> {
    let mut partitions: Vec<FetchFrom> = Vec::new();
    for _ in 0..scene.draw.between(1, 3) {
        let topic = scene.any_topic();
        let partition = scene.log_partition(topic);
        let offset = offset_in(scene, &partition);
        if partitions.iter().all(|from| from.partition != partition) {
            partitions.push(FetchFrom { partition, offset, bytes_max: *scene.draw.pick(&[1, 300, 5000]) });
        }
    }
    Some(Fetch {
        partitions,
        bytes_min: *scene.draw.pick(&[0, 1, 500]),
        wait: Duration::from_millis(*scene.draw.pick(&[0, if scene.is_steady { 900 } else { 300 }])),
        bytes_max: *scene.draw.pick(&[1, 500, 10_000]),
    })
}

pub(super) fn list_offset(scene: &mut Scene<'_>) -> Option<ListOffset> {
    let topic = scene.any_topic();
    let choices = [
        SoughtOffset::Start,
        SoughtOffset::End,
        SoughtOffset::StableEnd,
        SoughtOffset::Newest,
        SoughtOffset::Since(scene.recent_ms()),
    ];
    Some(ListOffset { partition: scene.log_partition(topic), sought: *scene.draw.pick(&choices) })
}

pub(super) fn join(scene: &mut Scene<'_>) -> Option<JoinKafkaGroup> {
    let newcomer = MemberRef {
        id: String::new(),
        instance: scene.one_in(4).then(|| "static".to_owned()),
        generation: -1,
    };
    let join = Join {
        member: scene.memory.member.clone().filter(|_| scene.draw.coin()).unwrap_or(newcomer),
        learns_id: scene.one_in(6),
        client_id: "generator".to_owned(),
        client_host: "192.0.2.1".to_owned(),
        session_timeout: Nanos::from_secs(*scene.draw.pick(&[6, 10])),
        rebalance_timeout: Nanos::from_secs(*scene.draw.pick(&[1, 2])),
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), scene.payload())],
        topics: [scene.topic()].into(),
    };
    Some(JoinKafkaGroup { group: READERS.to_owned(), join })
}

pub(super) fn sync(scene: &mut Scene<'_>) -> Option<SyncKafkaGroup> {
    let member = scene.memory.member.clone()?;
    let assignments = vec![(member.id.clone(), scene.payload())];
    Some(SyncKafkaGroup { group: READERS.to_owned(), member, assignments })
}

pub(super) fn heartbeat(scene: &mut Scene<'_>) -> Option<KafkaHeartbeat> {
    Some(KafkaHeartbeat { group: READERS.to_owned(), member: scene.memory.member.clone()? })
}

pub(super) fn leave(scene: &mut Scene<'_>) -> Option<LeaveKafkaGroup> {
    Some(LeaveKafkaGroup { group: READERS.to_owned(), members: vec![scene.memory.member.take()?] })
}

pub(super) fn commit_offsets(scene: &mut Scene<'_>) -> Option<CommitOffsets> {
    let outsider = MemberRef { generation: -1, ..MemberRef::default() };
    let member = scene.memory.member.clone().filter(|_| scene.draw.coin()).unwrap_or(outsider);
    let partition = scene.log_partition(scene.topic());
    let offset = CommittedOffset {
        offset: offset_in(scene, &partition),
        leader_epoch: scene.draw.below(3) as i32 - 1,
        metadata: format!("note-{}", scene.serial()),
    };
    Some(CommitOffsets { group: READERS.to_owned(), member, offsets: vec![(partition, offset)] })
}

pub(super) fn describe_group(scene: &mut Scene<'_>) -> Option<DescribeKafkaGroup> {
    Some(DescribeKafkaGroup { group: READERS.to_owned(), with_bounds: scene.draw.coin() })
}

pub(super) fn list_groups(_: &mut Scene<'_>) -> Option<ListKafkaGroups> {
    Some(ListKafkaGroups)
}

pub(super) fn delete_group(_: &mut Scene<'_>) -> Option<DeleteKafkaGroup> {
    Some(DeleteKafkaGroup { group: READERS.to_owned() })
}

pub(super) fn delete_offsets(scene: &mut Scene<'_>) -> Option<DeleteOffsets> {
    let partitions = (0..scene.draw.between(1, 2)).map(|_| scene.log_partition(scene.topic())).collect();
    Some(DeleteOffsets { group: READERS.to_owned(), partitions })
}

pub(super) fn get_settings(_: &mut Scene<'_>) -> Option<GetKafkaSettings> {
    Some(GetKafkaSettings)
}

/// The settings hold for all users, so only values are drawn that take nothing from the scripted ones. The mixes of the
/// coordinator and a drill have the others.
pub(super) fn configure(scene: &mut Scene<'_>) -> Option<ConfigureKafka> {
    let unique = (1_000_000 + scene.serial()).to_string();
    let mut settings = Vec::new();
    for (key, odds) in
        [("transaction.max.timeout.ms", 2), ("offsets.retention.minutes", 2), (BAD_SETTING, 10)]
    {
        if scene.one_in(odds) {
            settings.push((key.to_owned(), (!scene.one_in(6)).then(|| unique.clone())));
        }
    }
    Some(ConfigureKafka { settings, replaces: scene.one_in(4), validates_only: scene.one_in(6) })
}

pub(super) fn list_transactions(scene: &mut Scene<'_>) -> Option<ListKafkaTransactions> {
    Some(ListKafkaTransactions { id: scene.maybe(2, &[WRITER, "mix"]).map(str::to_owned) })
}

pub(super) fn describe_producers(scene: &mut Scene<'_>) -> Option<DescribeProducers> {
    Some(DescribeProducers { partition: scene.log_partition(scene.topic()) })
}

pub(super) fn handshake(_: &mut Scene<'_>) -> Option<Handshake> {
    Some(Handshake)
}

pub(super) fn init_producer(scene: &mut Scene<'_>) -> Option<InitProducer> {
    let is_transactional = !scene.one_in(3);
    let current = scene.memory.transactional.as_ref().map(|producer| producer.epoch);
    Some(InitProducer {
        transactional_id: is_transactional.then(|| WRITER.to_owned()),
        timeout: Nanos::from_secs(*scene.draw.pick(&[1, 5])),
        current: current.filter(|_| is_transactional && scene.one_in(3)),
    })
}

pub(super) fn add_to_transaction(scene: &mut Scene<'_>) -> Option<AddToTransaction> {
    let producer = scene.memory.transactional.as_ref()?.epoch;
    let partitions = vec![scene.log_partition(scene.topic())];
    Some(AddToTransaction { transactional_id: WRITER.to_owned(), producer, partitions })
}

pub(super) fn stage_offsets(scene: &mut Scene<'_>) -> Option<StageOffsets> {
    Some(StageOffsets {
        transactional_id: WRITER.to_owned(),
        producer: scene.memory.transactional.as_ref()?.epoch,
        link: scene.memory.link,
        commit: commit_offsets(scene)?,
    })
}

pub(super) fn end_transaction(scene: &mut Scene<'_>) -> Option<EndKafkaTransaction> {
    Some(EndKafkaTransaction {
        transactional_id: WRITER.to_owned(),
        producer: scene.memory.transactional.as_ref()?.epoch,
        link: scene.memory.link,
        commits: !scene.one_in(4),
    })
}

fn batch(scene: &mut Scene<'_>, partition: &TopicPartition, is_transactional: bool) -> ProducedBatch {
    let count = scene.draw.between(1, 3);
    let memory = &mut *scene.memory;
    let producer = if is_transactional { &mut memory.transactional } else { &mut memory.idempotent };
    let is_plain = producer.is_none();
    let mut writer = match producer {
        Some(producer) => {
            let (id, epoch) = producer.epoch;
            let next = producer.sequences.entry(partition.clone()).or_default();
            let first = std::mem::replace(next, *next + count as i32);
            BatchWriter::of_producer(ProducerSequence { id, epoch, first }, is_transactional)
        }
        None => BatchWriter::new(0),
    };
    let mut messages = Vec::new();
    for offset in 0..count {
        let header = match scene.draw.below(8) {
            0 => Some((DELAY_HEADER, scene.draw.below(3000).to_string())),
            1 => Some((ID_HEADER, scene.event_name().message_id)),
            _ => None,
        };
        let pairs: Vec<_> =
            header.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
        let mut buffer = Vec::new();
        let key = scene.maybe(1, &["k0", "k1", "k2"]).filter(|_| !scene.one_in(6));
        let value = (!scene.one_in(8)).then(|| scene.payload());
        let record = Record {
            timestamp: scene.recent_ms(),
            key: key.map(str::as_bytes),
            value: value.as_ref().map(|value| value.as_slice()),
            headers: Headers::encode(&pairs, &mut buffer),
        };
        writer.push(offset, &record);
        if is_plain && header.is_none() {
            messages.push(old_message(&record));
        }
    }
    if messages.len() as u64 == count {
        return ProducedBatch::parse_any_format(&messages.concat().into()).expect("the message set is valid");
    }
    let mut bytes = Vec::new();
    writer.finish(&mut bytes);
    ProducedBatch::parse(&bytes.into()).expect("the batch is valid")
}

/// Encodes a record as Produce 0 to 2 do. Half of the records get the first format, which has no timestamp.
fn old_message(record: &Record<'_>) -> Vec<u8> {
    let magic = (record.timestamp & 1) as u8;
    let mut fields = vec![magic, 0];
    if magic == 1 {
        fields.extend(record.timestamp.to_be_bytes());
    }
    for field in [record.key, record.value] {
        fields.extend(field.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
        fields.extend(field.unwrap_or_default());
    }
    let mut checksum = flate2::Crc::new();
    checksum.update(&fields);
    let length = fields.len() as u32 + 4;
    [&[0; 8][..], &length.to_be_bytes(), &checksum.sum().to_be_bytes(), &fields].concat()
}

fn settings(scene: &mut Scene<'_>) -> Vec<(String, Option<String>)> {
    let unique = (100_000 + scene.serial()).to_string();
    let choices: [(&str, &[&str]); 7] = [
        ("cleanup.policy", &["compact", "delete", "compact,delete"]),
        ("retention.ms", &["3000", &unique]),
        ("retention.bytes", &["600", &unique]),
        ("delete.retention.ms", &["0", "1000"]),
        ("min.cleanable.dirty.ratio", &["0.01"]),
        ("max.compaction.lag.ms", &["5000", &unique]),
        ("segment.ms", &[&unique]),
    ];
    if scene.one_in(5) {
        let lagging = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "3000"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ];
        return lagging.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
    }
    let mut settings = Vec::new();
    for (key, values) in choices {
        if scene.one_in(4) {
            settings.push((key.to_owned(), (!scene.one_in(6)).then(|| scene.text(values))));
        }
    }
    if scene.one_in(20) {
        settings.push((BAD_SETTING.to_owned(), Some(unique.clone())));
    }
    settings
}

/// Returns an offset within a log, or just outside it.
fn offset_in(scene: &mut Scene<'_>, (topic, position): &TopicPartition) -> i64 {
    let place = scene.present().places(topic).into_iter().nth(*position as usize);
    let page = place.map(|place| scene.present().pages(&place).remove(0)).unwrap_or_default();
    match scene.draw.below(12) {
        0 => page.start as i64 - 1,
        1 => page.end as i64 + 1,
        _ => scene.draw.between(page.start, page.end) as i64,
    }
}

const READERS: &str = "mix-readers";
const WRITER: &str = "mix-writer";
