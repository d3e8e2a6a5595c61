//! Connects to a local cluster over gRPC, and creates and fills its topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::local_cluster::LocalCluster;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;

/// Opens one connection to each node.
pub(super) async fn connect(cluster: &LocalCluster) -> anyhow::Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for index in 0..cluster.size() {
        let server = format!("http://{}", cluster.grpc_address(index));
        channels.push(Channel::from_shared(server)?.connect().await?);
    }
    Ok(channels)
}

/// The partitions of a topic that uses each `events` group of a default cluster.
pub(super) const SPREAD: u32 = 3;

pub(super) async fn create(channel: &Channel, topic: &str, partitions: u32) -> anyhow::Result<()> {
    let request =
        ext::CreateTopicRequest { topic: topic.to_owned(), partitions, ..ext::CreateTopicRequest::default() };
    TopicServiceClient::new(channel.clone()).create_topic(request).await?;
    Ok(())
}

/// Publishes `count` events in batches over all nodes. `event` builds the event with a given
/// number.
pub(super) async fn fill(
    channels: &[Channel],
    count: u64,
    event: impl Fn(u64) -> pb::Event + Copy + Send + 'static,
) -> anyhow::Result<()> {
    let next = Arc::new(AtomicU64::new(0));
    let lanes: Vec<JoinHandle<anyhow::Result<()>>> = (0..LANES)
        .zip(channels.iter().cycle())
        .map(|(_, channel)| {
            let mut client = EventServiceClient::new(channel.clone());
            let next = Arc::clone(&next);
            tokio::spawn(async move {
                loop {
                    let first = next.fetch_add(BATCH, Ordering::Relaxed);
                    if first >= count {
                        return Ok(());
                    }
                    let events: Vec<pb::Event> = (first..(first + BATCH).min(count)).map(event).collect();
                    publish(&mut client, events).await?;
                }
            })
        })
        .collect();
    for lane in lanes {
        lane.await??;
    }
    Ok(())
}

/// Publishes one batch, and fails unless all its events are accepted.
pub(super) async fn publish(
    client: &mut EventServiceClient<Channel>,
    events: Vec<pb::Event>,
) -> anyhow::Result<()> {
    let size = events.len();
    let request = pb::PublishBatchRequest { events, allow_duplicate: false };
    let answer = client.publish_batch(request).await?.into_inner();
    anyhow::ensure!(usize::try_from(answer.published_count)? == size, "{}", answer.error);
    Ok(())
}

/// The number of events in a batch of [`fill`].
const BATCH: u64 = 1000;
/// The number of its batches in flight.
const LANES: usize = 6;
