//! `bench publish --replay`: measures the replay of one partition from the archive.
//!
//! A node serves an entry from memory until a snapshot and the archive both cover it on every node.
//! The benchmark therefore publishes filler after the measured events, until the nodes report that.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::json;
use tonic::transport::Channel;

use super::super::baseline::Baseline;
use super::super::{Folder, READY_WAIT, topics};
use super::{PAYLOAD_BYTES, State, TOPIC, build};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use crate::report::Report;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::status::{GroupReport, StatusReport};

/// Measures the replay of `events` events in a new cluster.
pub(in crate::bench) fn run(
    consensus: ConsensusArgs,
    dir: &Path,
    events: u64,
    baseline: Option<Baseline>,
) -> anyhow::Result<Report> {
    let folder = Folder::create(dir)?;
    let mut cluster = consensus.cluster(&folder.0, 3)?.for_events().with_archive(ARCHIVE);
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let seconds = runtime.block_on(measure(&cluster, events))?.as_secs_f64();
    let per_second = events as f64 / seconds;
    let ratio = baseline.map(|baseline| per_second / baseline.per_second);
    let compared = ratio.map(|ratio| format!(", {ratio:.2} of the baseline")).unwrap_or_default();
    let text = format!(
        "Replay of one partition from the archive: {events} events in {seconds:.2} s, {per_second:.0} events/s{compared}"
    );
    let json = json!({ "events": events, "seconds": seconds, "per_second": per_second, "ratio": ratio });
    Ok(Report { text, json })
}

/// Returns the duration of the replay.
async fn measure(cluster: &LocalCluster, events: u64) -> anyhow::Result<Duration> {
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], TOPIC, 1).await?;
    build(&channels, State::Ready, events).await?;
    let mut client = EventServiceClient::new(channels[0].clone());
    eprintln!("publishing filler until those events have left the log ...");
    evict(cluster, &mut client).await?;
    tokio::time::sleep(RELEASE_WAIT).await;
    eprintln!("measuring the replay ...");
    let request = pb::ReplayRequest {
        topic: TOPIC.to_owned(),
        partition_id: -1,
        count: i64::try_from(events)?,
        ..pb::ReplayRequest::default()
    };
    let began = Instant::now();
    let mut received = 0_u64;
    let mut stream = client.replay(request).await?.into_inner();
    while let Some(replayed) = stream.message().await? {
        let is_whole = replayed.event.is_some_and(|event| event.payload.len() == PAYLOAD_BYTES);
        anyhow::ensure!(is_whole, "event {received} of the replay lacks its payload");
        received += 1;
    }
    anyhow::ensure!(received == events, "the replay ended after {received} of {events} events");
    Ok(began.elapsed())
}

/// Publishes large events to the partition until every node has released the earlier entries.
async fn evict(cluster: &LocalCluster, client: &mut EventServiceClient<Channel>) -> anyhow::Result<()> {
    let before = cluster.wait_ready(READY_WAIT)?;
    let payload = Bytes::from(vec![7_u8; FILLER_BYTES]);
    for number in 0..FILLERS_MAX {
        let event = pb::Event {
            message_id: format!("filler-{number}"),
            payload: payload.clone(),
            ..State::Ready.event(number)
        };
        topics::publish(client, vec![event]).await?;
        if is_released(&before, &cluster.wait_ready(READY_WAIT)?) {
            return Ok(());
        }
    }
    anyhow::bail!("the events are still in the log after {FILLERS_MAX} fillers of {FILLER_BYTES} bytes")
}

/// Returns true if every node's snapshot and archive cover the entries that the partition's group
/// had `before`. That group is the only one whose archive grows.
fn is_released(before: &[StatusReport], now: &[StatusReport]) -> bool {
    let Some(busy) = replicas(now).max_by_key(|replica| replica.archived) else { return false };
    let heads = replicas(before).filter(|replica| replica.group == busy.group).map(|replica| replica.head);
    let head = heads.max().unwrap_or_default();
    replicas(now).all(|replica| replica.group != busy.group || replica.saved.min(replica.archived) > head)
}

fn replicas(nodes: &[StatusReport]) -> impl Iterator<Item = &GroupReport> {
    nodes.iter().flat_map(|node| &node.groups)
}

/// An archive of 64 GiB. Beyond its limit, compaction would copy old events back into the log.
const ARCHIVE: &str = "4194304:16384";
const FILLER_BYTES: usize = 2 << 20;
const FILLERS_MAX: u64 = 2048;
/// Time for heartbeats to tell each node that the others have released the entries.
const RELEASE_WAIT: Duration = Duration::from_secs(2);
