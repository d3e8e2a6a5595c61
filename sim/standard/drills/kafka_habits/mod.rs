//! Kafka clients rely on what Kafka does, across the catalog and the partitions (`KafkaHabitsHold`).

mod records;

use chronon_broker::api::{
    BackupRecord, CommitOffsets, ConfigureKafka, Coverage, CreateGroup, CreateLog, CreateTopic,
    DeleteOffsets, DeleteTopic, DescribeLogs, GetKafkaSettings, KafkaRecord, ListOffset, ListTopics,
    LogError, Produce, Restore, RestoreProgress, SeekGroup, SoughtOffset,
};
use chronon_broker::records::{BatchWriter, Headers, ProducedBatch, Record};
use chronon_core::types::Nanos;
use chronon_db::coordinator::{CommittedOffset, MemberRef, TopicPartition};
use chronon_db::events::{AppendError, ProducerSequence, Start, TopicConfig};
use chronon_db::model::Retention;

use self::records::{
    change_after_growth, change_by_headers, expect, expect_compressed, fall_silent, fill_compressed,
    new_producer, outgrow_a_share_group, share_records,
};
use super::site::{GROUP, Site, creation, event, group_options};
use crate::time::SECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[1, 3])?;
    outlive_a_topic(site)?;
    create_by_settings(site)?;
    change_by_headers(site)?;
    change_after_growth(site)?;
    fill_compressed(site)?;
    fall_silent(site)?;
    fill_a_queue(site)?;
    let records = site.back_up()?;
    share_records(site)?;
    outgrow_a_share_group(site)?;
    follow_the_slowest_group(site)?;

    let restored = &mut Site::start(seed, &[1, 3])?;
    let is_format_1 = restored.cluster.draw.coin();
    restore_slowly(restored, if is_format_1 { as_in_format_1(records) } else { records })?;
    expect("the settings after a restore", restored.call(&GetKafkaSettings)?, site.call(&GetKafkaSettings)?)?;
    restored.run_for(CATCHING_UP_NS);
    expect_start(restored, "after a restore", SLOW_OFFSET)?;
    expect_compressed(restored)?;
    follow_the_slowest_group(restored)
}

/// A producer goes on in a new topic of the same name. One that is younger than the deletion must begin at 0.
fn outlive_a_topic(site: &mut Site) -> Result<(), String> {
    let create =
        CreateLog { topic: LOG.to_owned(), partitions: Some(1), settings: Vec::new(), validates_only: false };
    site.call(&create)?.map_err(|error| error.to_string())?;
    expect("the retention of a new log", site.call(&ListTopics)?[0].topic.config.retention, Retention::Log)?;
    let older = new_producer(site)?;
    expect("a first batch", produce(site, older, 0)?, Ok(Some(0)))?;
    recreate_unnoticed(site, &create)?;
    let younger = new_producer(site)?;
    expect("a batch in the new topic", produce(site, older, 1)?, Ok(Some(0)))?;
    expect("a batch after a gap", produce(site, older, 3)?, Err(AppendError::OutOfOrder.into()))?;
    expect(
        "a second batch before the first",
        produce(site, younger, 1)?,
        Err(AppendError::UnknownProducer.into()),
    )
}

/// Replaces the topic while one node is cut off. Its broker must find the new topic all the same.
fn recreate_unnoticed(site: &mut Site, create: &CreateLog) -> Result<(), String> {
    let gateways = site.gateways.clone();
    let laggard = site.cluster.any_node();
    let expect_end = |site: &mut Site, offset| {
        site.gateways = vec![laggard];
        let end = site.call(&ListOffset { partition: (LOG.to_owned(), 0), sought: SoughtOffset::End })?;
        site.gateways.clone_from(&gateways);
        expect("the end of a log", end.map(|(end, _)| end), Some(offset))
    };
    expect_end(site, 1)?;
    if gateways.len() > 1 {
        site.gateways.retain(|gateway| *gateway != laggard);
        site.cluster.set_cut_off(laggard, true);
    }
    site.call(&DeleteTopic { topic: LOG.to_owned() })?;
    site.call(create)?.map_err(|error| error.to_string())?;
    site.cluster.set_cut_off(laggard, false);
    expect_end(site, 0)
}

fn create_by_settings(site: &mut Site) -> Result<(), String> {
    let first_use =
        DescribeLogs { topics: Some(vec!["first-use".to_owned()]), creates: true, listener: None };
    expect("a topic before the setting", site.call(&first_use)?.topics[0].1.is_ok(), false)?;
    let settings =
        [("auto.create.topics.enable", "true"), ("num.partitions", "3"), ("log.retention.ms", "90000")];
    let settings = settings.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
    site.call(&ConfigureKafka { settings, replaces: false, validates_only: false })?
        .map_err(|error| error.to_string())?;
    let routes = site.call(&first_use)?.topics.remove(0).1.map_err(|error| error.to_string())?;
    let topic = &routes.topic.topic;
    expect(
        "a topic by the settings",
        (topic.partitions, topic.config.retain_age),
        (3, Some(Nanos::from_secs(90))),
    )
}

/// A native consumer group passes all events of a topic that retains none, just after two Kafka groups have committed.
fn fill_a_queue(site: &mut Site) -> Result<(), String> {
    let config = TopicConfig { retention: Retention::Queue(0), ..TopicConfig::default() };
    site.call(&CreateTopic { config, ..creation(QUEUE, 1) })?;
    site.call(&CreateGroup { topic: QUEUE.to_owned(), group: GROUP.to_owned(), options: group_options() })?;
    for index in 0..EVENTS {
        site.publish(QUEUE, event(&format!("event {index}"), 0))?;
    }
    // Each broker learns of the topic.
    site.run_for(SECOND);
    commit(site, "quick", QUICK_OFFSET)?;
    commit(site, "slow", SLOW_OFFSET)?;
    site.call(&SeekGroup {
        topic: QUEUE.to_owned(),
        group: GROUP.to_owned(),
        to: Start::Latest,
        partition_id: None,
        coverage: Coverage::Whole,
    })?;
    site.run_for(CATCHING_UP_NS);
    expect_start(site, "after the native group has passed", SLOW_OFFSET)
}

fn follow_the_slowest_group(site: &mut Site) -> Result<(), String> {
    commit(site, "slow", EVENTS - 1)?;
    let node = site.cluster.any_node();
    site.restart(node);
    site.run_for(2 * CATCHING_UP_NS);
    expect_start(site, "after a commit", QUICK_OFFSET)?;
    for group in ["quick", "slow"] {
        let delete = DeleteOffsets { group: group.to_owned(), partitions: vec![queue_partition()] };
        expect("a deletion of offsets", site.call(&delete)?, Ok(vec![Ok(())]))?;
    }
    site.run_for(CATCHING_UP_NS);
    expect_start(site, "without offsets", EVENTS)
}

/// Drops the id of a backup, and the compressed sizes of its records.
fn as_in_format_1(mut records: Vec<BackupRecord>) -> Vec<BackupRecord> {
    records.retain(|record| !matches!(record, BackupRecord::KafkaSavings(..)));
    for record in &mut records {
        if let BackupRecord::Topic { backup, .. } = record {
            *backup = None;
        }
    }
    records
}

/// Lets the holds be moved while the events are restored and the offsets are not.
fn restore_slowly(site: &mut Site, mut records: Vec<BackupRecord>) -> Result<(), String> {
    let is_offsets =
        |record: &BackupRecord| matches!(record, BackupRecord::Kafka(KafkaRecord::Offsets { .. }));
    let rest = records.split_off(records.iter().position(is_offsets).ok_or("offsets in the backup")?);
    let progress = site.call(&Restore { progress: RestoreProgress::default(), records, is_last: false })?;
    site.run_for(CATCHING_UP_NS);
    site.call(&Restore { progress, records: rest, is_last: true }).map(drop)
}

fn produce(site: &mut Site, id: i64, first: i32) -> Result<Result<Option<u64>, LogError>, String> {
    let mut writer = BatchWriter::of_producer(ProducerSequence { id, epoch: 0, first }, false);
    let mut buffer = Vec::new();
    let headers = Headers::encode(&[], &mut buffer);
    writer.push(0, &Record { timestamp: 0, key: None, value: Some(b"value"), headers });
    let mut bytes = Vec::new();
    writer.finish(&mut bytes);
    let batches = vec![ProducedBatch::parse(&bytes.into()).expect("the batch is valid")];
    Ok(site.call(&Produce { partition: (LOG.to_owned(), 0), transactional_id: None, batches })?.remove(0))
}

fn commit(site: &mut Site, group: &str, offset: u64) -> Result<(), String> {
    let committed = CommittedOffset { offset: offset as i64, leader_epoch: -1, metadata: String::new() };
    let member = MemberRef { generation: -1, ..MemberRef::default() };
    let call =
        CommitOffsets { group: group.to_owned(), member, offsets: vec![(queue_partition(), committed)] };
    expect("a commit", site.call(&call)?, Ok(vec![Ok(())]))
}

fn expect_start(site: &mut Site, moment: &str, offset: u64) -> Result<(), String> {
    let start = site.call(&ListOffset { partition: queue_partition(), sought: SoughtOffset::Start })?;
    expect(&format!("the start of a queue {moment}"), start.map(|(start, _)| start), Some(offset))
}

fn queue_partition() -> TopicPartition {
    (QUEUE.to_owned(), 0)
}

const LOG: &str = "orders";
const QUEUE: &str = "mails";
const EVENTS: u64 = 8;
const SLOW_OFFSET: u64 = 2;
const QUICK_OFFSET: u64 = 5;
/// A few rounds of the controller that moves the holds.
const CATCHING_UP_NS: u64 = 4 * SECOND;
