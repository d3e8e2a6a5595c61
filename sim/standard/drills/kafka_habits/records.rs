//! The headers, timestamps and sizes of Kafka's records, and the heartbeats of its members (`KafkaHabitsHold`).

use std::time::Duration;

use chronon_broker::api::{
    ClaimRecords, CreateLog, Delivered, DescribeKafkaGroup, Fetch, FetchFrom, GrowLog, InitProducer,
    JoinKafkaGroup, KafkaHeartbeat, ListOffset, LogError, Produce, SoughtOffset, SyncKafkaGroup,
};
use chronon_broker::kafka::{Code, ShareSession};
use chronon_broker::records::{
    BatchError, BatchWriter, Headers, ProducedBatch, Record, Records, split_batch,
};
use chronon_core::types::{Blob, Nanos};
use chronon_db::coordinator::{Join, MemberRef};
use chronon_db::events::ProducerSequence;

use super::super::site::Site;
use crate::time::SECOND;

/// A change affects only earlier records, and a retry of its batch does not repeat it.
pub(super) fn change_by_headers(site: &mut Site) -> Result<(), String> {
    create(site, "timers", ("message.timestamp.type", "LogAppendTime"))?;
    let id = new_producer(site)?;
    let schedule = |name, delay| (name, vec![("chronon-id", name), ("chronon-delay-ms", delay)]);
    let cancel = |name| ("", vec![("chronon-cancel", name)]);
    let hasten = ("", vec![("chronon-reschedule", "moved"), ("chronon-delay-ms", "0")]);
    let first =
        [cancel("kept"), schedule("kept", "3000"), schedule("moved", "900000"), ("plain", Vec::new())];
    let first = batch(ProducerSequence { id, epoch: 0, first: 0 }, &first);
    let second = batch(
        ProducerSequence { id, epoch: 0, first: 4 },
        &[schedule("gone", "1000"), cancel("gone"), hasten],
    );
    produce(site, "timers", vec![first.clone(), second])?;
    produce(site, "timers", vec![first])?;
    site.run_for(4 * SECOND);
    let records = read(site, "timers")?;
    expect(
        "the records after changes",
        Vec::from_iter(records.iter().map(|(value, _)| value.as_str())),
        vec!["plain", "moved", "kept"],
    )?;
    expect("a timestamp near the append", records[0].1.abs_diff(records[1].1) < 60_000, true)
}

/// A change finds its id after the topic has grown, and an id without a key cannot reach a second partition.
pub(super) fn change_after_growth(site: &mut Site) -> Result<(), String> {
    let topic = "grown";
    create(site, topic, ("retention.ms", "-1"))?;
    let id = new_producer(site)?;
    let sender = ProducerSequence { id, epoch: 0, first: 0 };
    let schedule = |name| (name, vec![("chronon-id", name), ("chronon-delay-ms", "900000")]);
    let keyless = batch(sender, &["gone", "moved"].map(schedule));
    produce(site, topic, vec![keyless.clone()])?;
    let growth = site.call(&GrowLog { topic: topic.to_owned(), partitions: 2, validates_only: false })?;
    // A retry finds the topic grown.
    let has_grown = matches!(growth, Ok(()) | Err(LogError::BadPartitions(_)));
    expect("the growth of the topic", has_grown, true)?;

    let mut send = |batch| {
        let call = Produce { partition: (topic.to_owned(), 1), transactional_id: None, batches: vec![batch] };
        site.call(&call).map(|mut results| results.remove(0).err())
    };
    expect("the refusal of ids without keys", send(keyless)?, Some(BatchError::IdWithoutKey.into()))?;
    let hasten = |name| ("", vec![("chronon-reschedule", name), ("chronon-delay-ms", "0")]);
    let changes =
        [("", vec![("chronon-cancel", "gone")]), hasten("gone"), hasten("unknown"), hasten("moved")];
    expect("the refusal of changes", send(batch_with_key(sender, Some(b"key"), &changes))?, None)?;
    site.run_for(2 * SECOND);
    let values = Vec::from_iter(read(site, topic)?.into_iter().map(|(value, _)| value));
    expect("the records after changes from another partition", values, vec!["moved".to_owned()])
}

/// A member accepts, releases and rejects a record each, and leaves with the fourth. The next one gets two of them.
pub(super) fn share_records(site: &mut Site) -> Result<(), String> {
    let partitions = Vec::from_iter((0..16).map(|number| (number, 0)));
    let mut claim = ClaimRecords {
        topics: vec![COMPRESSED.to_owned()],
        partitions,
        group: "share".to_owned(),
        worker: "first".to_owned(),
        count: 10,
        wait: Duration::ZERO,
    };
    let mut session = ShareSession::default();
    let entered =
        [1, ShareSession::OPENING, 2, 1].map(|epoch| session.enter(&claim.group, &claim.worker, epoch).err());
    expect(
        "the epochs of a session",
        entered,
        [Some(Code::ShareSessionNotFound), None, Some(Code::InvalidShareSessionEpoch), None],
    )?;
    let deliveries = site.call(&claim)?.claimed.deliveries;
    expect("the acquired records", deliveries.len(), 4)?;
    session.acquire(&deliveries);
    expect("the renewals for short ack timeouts", session.renewals().len(), 0)?;
    session.acquire(&[Delivered { ack_timeout: Nanos::from_secs(7200), ..deliveries[0].clone() }]);
    let renewals = session.renewals();
    expect("the renewals for a long ack timeout", renewals.len(), 1)?;
    expect("the patience of the connection", session.patience(), Duration::from_secs(7200))?;
    expect("the results of a renewal", site.call(&renewals[0])?.results.len(), 0)?;
    let partition = (deliveries[0].partition.topic.topic.number, 0);
    expect(
        "offsets that are not held",
        session.acknowledge(partition, &[(0..=i64::MAX, &[1])]).err(),
        Some(Code::InvalidRecordState),
    )?;
    let acknowledgement =
        session.acknowledge(partition, &[(0..=2, &[1, 2, 3])]).map_err(|code| format!("no {code:?}"))?;
    for call in acknowledgement.into_iter().chain(session.close()) {
        site.call(&call)?;
    }
    site.run_for(3 * SECOND);
    "second".clone_into(&mut claim.worker);
    let again = site
        .call(&claim)?
        .claimed
        .deliveries
        .into_iter()
        .map(|delivered| (delivered.delivery.grant.seq, delivered.delivery.attempt));
    expect("the offsets and attempts of the next member", again.collect(), vec![(1, 2), (3, 1)])
}

/// A share group that has left does not keep a log above its limit.
pub(super) fn outgrow_a_share_group(site: &mut Site) -> Result<(), String> {
    let topic = "outgrown";
    create(site, topic, ("retention.bytes", "300"))?;
    site.call(&ClaimRecords {
        topics: vec![topic.to_owned()],
        partitions: Vec::from_iter((0..16).map(|number| (number, 0))),
        group: "departed".to_owned(),
        worker: "once".to_owned(),
        count: 1,
        wait: Duration::ZERO,
    })?;
    let sender = ProducerSequence { id: new_producer(site)?, epoch: 0, first: 0 };
    produce(site, topic, vec![batch(sender, &vec![("ten bytes.", Vec::new()); 100])])?;
    site.run_for(SECOND);
    let call = ListOffset { partition: (topic.to_owned(), 0), sought: SoughtOffset::Start };
    let start = site.call(&call)?.map(|(offset, _)| offset);
    expect("a start beyond the records that exceed the limit", start >= Some(70), true)
}

/// Fills a log whose records exceed its limit only without their compression.
pub(super) fn fill_compressed(site: &mut Site) -> Result<(), String> {
    create(site, COMPRESSED, ("retention.bytes", "150"))?;
    let id = new_producer(site)?;
    let mut compressed = batch(ProducerSequence { id, epoch: 0, first: 0 }, &vec![("value", Vec::new()); 4]);
    compressed.batch.records.iter_mut().for_each(|(_, expanded_bytes)| *expanded_bytes = 1000);
    produce(site, COMPRESSED, vec![compressed])?;
    expect_compressed(site)
}

pub(super) fn expect_compressed(site: &mut Site) -> Result<(), String> {
    expect("the compressed records", read(site, COMPRESSED)?.len(), 4)
}

/// A session ends one timeout after the last heartbeat, although that one was no command.
pub(super) fn fall_silent(site: &mut Site) -> Result<(), String> {
    let gateways = site.gateways.clone();
    site.gateways.truncate(1);
    let group = || "silent".to_owned();
    let join = Join {
        member: MemberRef { generation: -1, ..MemberRef::default() },
        learns_id: false,
        client_id: "drill".to_owned(),
        client_host: "192.0.2.1".to_owned(),
        session_timeout: Nanos::from_secs(9),
        rebalance_timeout: Nanos::from_secs(9),
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Blob::default())],
        topics: [COMPRESSED.to_owned()].into(),
    };
    let member =
        site.call(&JoinKafkaGroup { group: group(), join })?.map_err(|error| error.to_string())?.member;
    site.call(&SyncKafkaGroup { group: group(), member: member.clone(), assignments: Vec::new() })?
        .map_err(|error| error.to_string())?;
    for pause_s in [3, 0] {
        expect(
            "a heartbeat",
            site.call(&KafkaHeartbeat { group: group(), member: member.clone() })?,
            Ok(()),
        )?;
        site.run_for(pause_s * SECOND);
    }
    for (pause_s, count) in [(8, 1), (2, 0)] {
        site.run_for(pause_s * SECOND);
        let state = site.call(&DescribeKafkaGroup { group: group(), with_bounds: false })?;
        expect(
            "the members around the end of a session",
            state.map(|state| state.group.members.len()),
            Some(count),
        )?;
    }
    site.gateways = gateways;
    Ok(())
}

pub(super) fn new_producer(site: &mut Site) -> Result<i64, String> {
    let init = InitProducer { transactional_id: None, timeout: Nanos::from_secs(1), current: None };
    Ok(site.call(&init)?.map_err(|error| error.to_string())?.0)
}

pub(super) fn expect<T: PartialEq + std::fmt::Debug>(
    subject: &str,
    actual: T,
    expected: T,
) -> Result<(), String> {
    if actual == expected { Ok(()) } else { Err(format!("{expected:?} for {subject}, but got {actual:?}")) }
}

fn create(site: &mut Site, topic: &str, (key, value): (&str, &str)) -> Result<(), String> {
    let settings = vec![(key.to_owned(), Some(value.to_owned()))];
    let call = CreateLog { topic: topic.to_owned(), partitions: Some(1), settings, validates_only: false };
    site.call(&call)?.map(drop).map_err(|error| error.to_string())
}

/// Takes the value and the headers of each record.
fn batch(producer: ProducerSequence, records: &[(&str, Vec<(&str, &str)>)]) -> ProducedBatch {
    batch_with_key(producer, None, records)
}

fn batch_with_key(
    producer: ProducerSequence,
    key: Option<&[u8]>,
    records: &[(&str, Vec<(&str, &str)>)],
) -> ProducedBatch {
    let mut writer = BatchWriter::of_producer(producer, false);
    for (offset, (value, headers)) in (0..).zip(records) {
        let pairs =
            Vec::from_iter(headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))));
        let mut buffer = Vec::new();
        let headers = Headers::encode(&pairs, &mut buffer);
        writer.push(offset, &Record { timestamp: 0, key, value: Some(value.as_bytes()), headers });
    }
    let mut bytes = Vec::new();
    writer.finish(&mut bytes);
    ProducedBatch::parse(&bytes.into()).expect("the batch is valid")
}

fn produce(site: &mut Site, topic: &str, batches: Vec<ProducedBatch>) -> Result<(), String> {
    let results =
        site.call(&Produce { partition: (topic.to_owned(), 0), transactional_id: None, batches })?;
    expect("the refusal of a batch", results.into_iter().find_map(Result::err), None)
}

/// Returns the value and the timestamp of each record.
fn read(site: &mut Site, topic: &str) -> Result<Vec<(String, i64)>, String> {
    let partitions = vec![FetchFrom { partition: (topic.to_owned(), 0), offset: 0, bytes_max: u32::MAX }];
    let call = Fetch { partitions, bytes_min: 0, wait: Duration::ZERO, bytes_max: u32::MAX };
    let mut batches =
        site.call(&call)?.remove(0).map_err(|error| format!("all of {topic}, but {error}"))?.batches.0;
    let mut records = Vec::new();
    while let Some(batch) = split_batch(&mut batches) {
        for (_, record) in Records::parse(&batch).map_err(|error| error.to_string())?.iter() {
            records.push((
                String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned(),
                record.timestamp,
            ));
        }
    }
    Ok(records)
}

const COMPRESSED: &str = "compressed";
