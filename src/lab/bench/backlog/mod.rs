//! Benchmarks of local nodes that hold many events.

pub(super) mod memory;
pub(super) mod replay;
pub(super) mod schedule;

use std::time::{Duration, Instant};

use bytes::Bytes;
use tonic::transport::Channel;

use super::topics;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;

/// The state in which the events wait.
#[derive(Clone, Copy, Debug)]
enum State {
    /// Due within a year, but not within a day.
    Pending,
    /// Due, and not yet delivered.
    Ready,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Ready => "ready",
        }
    }

    /// Returns the number of a partition's events that are in this state.
    fn count(self, partition: &ext::PartitionState) -> i64 {
        match self {
            Self::Pending => partition.scheduled,
            Self::Ready => partition.ready,
        }
    }

    fn event(self, number: u64) -> pb::Event {
        let delay_ms = match self {
            Self::Pending => i64::try_from(DAY_MS + number.wrapping_mul(SCATTER) % (364 * DAY_MS)).ok(),
            Self::Ready => None,
        };
        pb::Event {
            message_id: format!("bench-{number}"),
            topic: TOPIC.to_owned(),
            schedule_ts: 1,
            delay_ms,
            payload: Bytes::from_static(&[7; PAYLOAD_BYTES]),
            ..pb::Event::default()
        }
    }
}

/// Publishes `events` events to [`TOPIC`], and waits until every node reports them in `state`.
async fn build(channels: &[Channel], state: State, events: u64) -> anyhow::Result<()> {
    eprintln!("publishing {events} {} events ...", state.name());
    topics::fill(channels, events, move |number| state.event(number)).await?;
    let began = Instant::now();
    for channel in channels {
        let mut client = TopicServiceClient::new(channel.clone());
        loop {
            let request = ext::DescribeTopicRequest { topic: TOPIC.to_owned() };
            let partitions = client.describe_topic(request).await?.into_inner().partitions;
            let count: i64 = partitions.iter().map(|partition| state.count(partition)).sum();
            if u64::try_from(count)? == events {
                break;
            }
            anyhow::ensure!(
                began.elapsed() < STATE_WAIT,
                "{count} of {events} events are {}, {} s after the last publish",
                state.name(),
                STATE_WAIT.as_secs()
            );
            tokio::time::sleep(PAUSE).await;
        }
    }
    Ok(())
}

const TOPIC: &str = "bench";
const PAYLOAD_BYTES: usize = 256;
/// The most events of one run.
pub(super) const EVENTS_MAX: u64 = 20_000_000;
const DAY_MS: u64 = 24 * 3_600_000;
/// A multiplier that scatters consecutive numbers.
const SCATTER: u64 = 0x9E37_79B9_7F4A_7C15;
const STATE_WAIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(50);
