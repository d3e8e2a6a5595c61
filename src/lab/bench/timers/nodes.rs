//! Measures timers on a local three-node cluster: delivery lateness, the time to fire a burst, and
//! the latency of a concurrent publisher.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use bytes::Bytes;
use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use super::super::READY_WAIT;
use super::super::closed_loop::Figure;
use super::super::consumers::member::Member;
use super::super::paced::Publisher;
use super::super::topics::fill;
use super::TimersArgs;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;

/// The results. A publisher's figure is `None` if no publish completed during its phase.
#[derive(Debug, Serialize)]
pub(super) struct Fired {
    /// The time from an event's due time until a subscriber received it. No event was early.
    pub(super) lateness: Figure,
    /// The time from the start of the burst's second until all its events were ready.
    pub(super) burst_ready_s: f64,
    /// The publisher's latency before any event fired.
    pub(super) publisher_before: Option<Figure>,
    /// The publisher's latency while events fired at a steady rate and were delivered.
    pub(super) publisher_meanwhile: Option<Figure>,
    /// The publisher's latency during the burst.
    pub(super) publisher_in_burst: Option<Figure>,
}

pub(super) fn measure(args: &TimersArgs, folder: &Path) -> anyhow::Result<Fired> {
    let mut cluster = args.consensus.cluster(folder, 3)?.for_events();
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    let servers: Vec<String> =
        (0..cluster.size()).map(|index| format!("http://{}", cluster.grpc_address(index))).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(fire(args, &servers))
        .with_context(|| format!("the benchmark failed; its temporary cluster was in {}", folder.display()))
}

async fn fire(args: &TimersArgs, servers: &[String]) -> anyhow::Result<Fired> {
    let mut channels = Vec::new();
    for server in servers {
        channels.push(Channel::from_shared(server.clone())?.connect().await?);
    }
    let mut topics = TopicServiceClient::new(channels[0].clone());
    for topic in [BESIDE, WARM_UP, FIRES, BURST] {
        let request =
            ext::CreateTopicRequest { topic: topic.to_owned(), ..ext::CreateTopicRequest::default() };
        topics.create_topic(request).await?;
    }
    // These events never fire during the run. Their publish rate determines how far ahead the
    // measured events must be scheduled.
    let began = Instant::now();
    let next_year = now_ms() + 365 * 24 * 3_600_000;
    schedule(&channels, WARM_UP, WARM_UP_EVENTS, move |_| next_year).await?;
    let accepted = WARM_UP_EVENTS as f64 / began.elapsed().as_secs_f64();
    let publisher = Publisher::start(channels[0].clone(), args.publishes, |id| {
        event(BESIDE, &format!("beside-{id}"), 1)
    })?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    publisher.taken()?;
    tokio::time::sleep(Duration::from_secs(args.seconds.min(5))).await;
    let publisher_before = publisher.taken()?;
    eprintln!("measuring a cluster that fires {} timers per second ...", args.rate);
    let fires = u64::from(args.rate) * args.seconds;
    let members = Members::subscribe(&channels, fires);
    let first = now_ms() + lead_ms(fires, accepted);
    let rate = u64::from(args.rate);
    schedule(&channels, FIRES, fires, move |number| first + number * 1000 / rate).await?;
    until(first).await?;
    publisher.taken()?;
    let lateness = members.all_delivered(Duration::from_secs(args.seconds)).await?;
    let publisher_meanwhile = publisher.taken()?;
    eprintln!("measuring a burst of {} timers that are due within one second ...", args.burst);
    let first = now_ms() + lead_ms(args.burst, accepted);
    schedule(&channels, BURST, args.burst, move |number| first + number % 1000).await?;
    anyhow::ensure!(
        ready(&mut topics).await? == 0 || now_ms() >= first,
        "Chronon fired a timer early: an event was ready before it was due"
    );
    until(first).await?;
    publisher.taken()?;
    let began = Instant::now();
    while ready(&mut topics).await? < args.burst {
        anyhow::ensure!(
            began.elapsed() < BURST_WAIT,
            "the benchmark's --burst events were not all ready for delivery {} s after the first was due",
            BURST_WAIT.as_secs()
        );
        tokio::time::sleep(PAUSE).await;
    }
    let burst_ready_s = began.elapsed().as_secs_f64();
    let publisher_in_burst = publisher.taken()?;
    publisher.stop().await?;
    Ok(Fired { lateness, burst_ready_s, publisher_before, publisher_meanwhile, publisher_in_burst })
}

/// Publishes `count` events in batches over all nodes. `due_ms` gives the due time of each.
async fn schedule(
    channels: &[Channel],
    topic: &'static str,
    count: u64,
    due_ms: impl Fn(u64) -> u64 + Copy + Send + 'static,
) -> anyhow::Result<()> {
    fill(channels, count, move |number| event(topic, &format!("{topic}-{number}"), due_ms(number))).await
}

/// The members of one consumer group, one per node. They acknowledge every delivery.
struct Members {
    count: Arc<AtomicU64>,
    all: u64,
    tasks: Vec<JoinHandle<anyhow::Result<Histogram<u64>>>>,
}

impl Members {
    fn subscribe(channels: &[Channel], all: u64) -> Self {
        let count = Arc::new(AtomicU64::new(0));
        let member = |channel: &Channel| tokio::spawn(consume(channel.clone(), Arc::clone(&count), all));
        let tasks = channels.iter().map(member).collect();
        Self { count, all, tasks }
    }

    async fn all_delivered(self, span: Duration) -> anyhow::Result<Figure> {
        let mut lateness = Histogram::<u64>::new(3)?;
        let patience = span + DELIVERY_WAIT;
        for task in self.tasks {
            let ended = tokio::time::timeout(patience, task).await;
            let count = self.count.load(Ordering::Relaxed);
            let all = self.all;
            let seen = ended.with_context(|| format!("only {count} of {all} events were delivered"))???;
            lateness.add(&seen).context("cannot merge the latency histograms")?;
        }
        Figure::of(&lateness, span).context("the benchmark's consumers received none of the scheduled events")
    }
}

/// Consumes until `all` events are delivered, and returns their lateness in nanoseconds.
async fn consume(channel: Channel, count: Arc<AtomicU64>, all: u64) -> anyhow::Result<Histogram<u64>> {
    let mut lateness = Histogram::<u64>::new(3)?;
    let mut member = Member::subscribe(channel, FIRES).await?;
    while count.load(Ordering::Relaxed) < all {
        let received = match tokio::time::timeout(PAUSE, member.receive()).await {
            Ok(received) => received?,
            // Another member may have received the last event.
            Err(_) => continue,
        };
        let Some(delivery) = received else { continue };
        let event = delivery.event.context("the node sent a delivery without an event")?;
        let due = Duration::from_millis(u64::try_from(event.schedule_ts)?);
        let late = SystemTime::now().duration_since(UNIX_EPOCH)?.checked_sub(due);
        let late =
            late.with_context(|| format!("event {} was delivered before it was due", event.message_id))?;
        lateness.record(u64::try_from(late.as_nanos())?)?;
        count.fetch_add(1, Ordering::Relaxed);
        member.acknowledge(delivery.delivery_id).await?;
    }
    Ok(lateness)
}

/// Returns the number of the burst's events that are ready.
async fn ready(topics: &mut TopicServiceClient<Channel>) -> anyhow::Result<u64> {
    let request = ext::DescribeTopicRequest { topic: BURST.to_owned() };
    let partitions = topics.describe_topic(request).await?.into_inner().partitions;
    Ok(u64::try_from(partitions.iter().map(|partition| partition.ready).sum::<i64>())?)
}

/// Returns how far ahead to schedule `count` events, so that all are accepted before one is due.
fn lead_ms(count: u64, accepted_a_second: f64) -> u64 {
    LEAD_MS + (1500.0 * count as f64 / accepted_a_second) as u64
}

/// Sleeps until `ms` since the Unix epoch.
///
/// # Errors
/// That time has passed, because scheduling the events took too long.
async fn until(ms: u64) -> anyhow::Result<()> {
    let span = ms.checked_sub(now_ms());
    let span = span
        .context("events fell due before all were published; the machine is too busy for this benchmark")?;
    tokio::time::sleep(Duration::from_millis(span)).await;
    Ok(())
}

/// Returns an event that is due at `due_ms`.
fn event(topic: &str, message_id: &str, due_ms: u64) -> pb::Event {
    pb::Event {
        message_id: message_id.to_owned(),
        topic: topic.to_owned(),
        schedule_ts: i64::try_from(due_ms).unwrap_or(i64::MAX),
        payload: Bytes::from_static(&[7; PAYLOAD_BYTES]),
        ..pb::Event::default()
    }
}

/// Returns the milliseconds since the Unix epoch.
fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The topic of the fixed-rate publisher.
const BESIDE: &str = "beside";
const PAYLOAD_BYTES: usize = 64;
const WARM_UP: &str = "warm-up";
const WARM_UP_EVENTS: u64 = 50_000;
const FIRES: &str = "fires";
const BURST: &str = "burst";
const LEAD_MS: u64 = 3000;
const PAUSE: Duration = Duration::from_millis(20);
/// The longest wait for the last delivery.
const DELIVERY_WAIT: Duration = Duration::from_secs(30);
const BURST_WAIT: Duration = Duration::from_secs(300);
