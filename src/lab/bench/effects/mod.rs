//! `chronon bench effects`: measures webhook delivery from a publisher through a three-node cluster
//! to a receiver, and compares it with direct HTTP posts to that receiver.

mod sink;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use chronon_core::types::ClusterId;
use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use serde_json::json;
use tokio::time::timeout;

use super::closed_loop::Figure;
use super::host_load::{HostLoad, Watch};
use super::{Folder, READY_WAIT};
use crate::consensus::ConsensusArgs;
use crate::report::Report;
use chronon_client::events::{Events, NewEvent};
use chronon_server::allowed::Allowed;
use chronon_server::poster::{Post, Posted, Poster, Receivers};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::effect_service_client::EffectServiceClient;
use chronon_wire::proto::ext::topic_service_client::TopicServiceClient;
use sink::{NAME_HEADER, Sink, Tally};

/// Measure webhook throughput and latency on three local nodes, against direct posts.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench effects --window 32")]
pub struct EffectsArgs {
    /// Time to measure each row, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 5, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The number of events in flight between the publisher and the receiver.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=1000))]
    window: u32,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(super) consensus: ConsensusArgs,
}

struct Measured {
    plain: Figure,
    posted: Figure,
    /// The receiver's count of the endpoint's posts.
    tally: Tally,
}

pub fn run(args: &EffectsArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    let watch = Watch::begin(&folder.0)?;
    let mut cluster = args.consensus.cluster(&folder.0, 3)?.for_events();
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    let servers = (0..cluster.size()).map(|index| format!("http://{}", cluster.grpc_address(index)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let measured = runtime.block_on(measure(args, servers.collect())).with_context(|| {
        format!("the benchmark failed; its temporary cluster was in {}", folder.0.display())
    })?;
    drop(cluster);
    Ok(shown(args.window, &measured, watch.end(&folder.0)?))
}

async fn measure(args: &EffectsArgs, servers: Vec<String>) -> anyhow::Result<Measured> {
    let sink = Sink::start().await.context("cannot start the benchmark's webhook receiver")?;
    let events = Events::connect(servers, TIMEOUT).await?;
    make_endpoint(&events, &sink, args.window).await?;
    eprintln!("measuring the baseline: HTTP POSTs sent directly to the webhook receiver ...");
    let plain = plain_posts(args, &sink).await?;
    sink.tally()?;
    eprintln!("measuring events that are published and then posted by a webhook endpoint ...");
    let publisher = events.publisher();
    let publish = async |name: &str| {
        publisher.publish(NewEvent::new(TOPIC, PAYLOAD).named(name)).await?.published().await?;
        Ok(())
    };
    let posted = in_flight(args, &sink, publish).await?;
    Ok(Measured { plain, posted, tally: sink.tally()? })
}

async fn make_endpoint(events: &Events, sink: &Sink, concurrency: u32) -> anyhow::Result<()> {
    let channel = events.channel().await?;
    let topic = ext::CreateTopicRequest { topic: TOPIC.to_owned(), ..ext::CreateTopicRequest::default() };
    TopicServiceClient::new(channel.clone()).create_topic(topic).await?;
    let topic = TOPIC.to_owned();
    let name = "sink".to_owned();
    let target = sink.url.to_string();
    let endpoint = Some(ext::Endpoint { topic, name, target, concurrency, ..ext::Endpoint::default() });
    let request = ext::SetEndpointRequest { endpoint, secrets: Vec::new() };
    EffectServiceClient::new(channel).set_endpoint(request).await?;
    Ok(())
}

/// Measures direct posts through the HTTP client that nodes use, without a cluster.
async fn plain_posts(args: &EffectsArgs, sink: &Sink) -> anyhow::Result<Figure> {
    let allowed = Allowed::parse(&sink.url).with_context(|| format!("cannot allow posts to {}", sink.url))?;
    let poster = Poster::new(ClusterId::new(1), Receivers::new(allowed));
    let post = async |name: &str| {
        let post = Post {
            target: &sink.url,
            key: name,
            token: "1:1",
            headers: &[(NAME_HEADER, name.to_owned())],
            content_type: "application/octet-stream",
            body: Bytes::from_static(PAYLOAD),
            wants_answer: false,
            timeout: TIMEOUT,
        };
        match poster.post(post).await {
            Posted::Done(_) => Ok(()),
            Posted::Failed { why, .. } | Posted::Refused { why, .. } => {
                anyhow::bail!(
                    "a direct HTTP POST to the receiver (the baseline, without Chronon) failed: {why}"
                )
            }
        }
    };
    in_flight(args, sink, post).await
}

/// Keeps a window of events in flight, and sends the next when one arrives. Fails if an event does
/// not arrive.
async fn in_flight(
    args: &EffectsArgs,
    sink: &Sink,
    send: impl AsyncFn(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Figure> {
    let one = async |name: String| {
        let arrival = sink.announce(&name);
        let sent_at = Instant::now();
        send(&name).await?;
        let lost = || {
            format!(
                "event {name} was accepted, but did not arrive at the benchmark's webhook receiver within \
                 {TIMEOUT:?}"
            )
        };
        anyhow::Ok(timeout(TIMEOUT, arrival).await.with_context(lost)?? - sent_at)
    };
    // An unmeasured warm-up: connections open, and the nodes discover the endpoint.
    try_join_all((0..args.window).map(|lane| one(format!("first-{lane}")))).await?;
    let began = Instant::now();
    let span = Duration::from_secs(args.seconds);
    let lane = async |lane: u32| {
        let mut latencies = Vec::new();
        while began.elapsed() < span {
            latencies.push(one(format!("{lane}-{}", latencies.len())).await?);
        }
        anyhow::Ok(latencies)
    };
    let lanes = try_join_all((0..args.window).map(lane)).await?;
    let took = began.elapsed();
    let mut all = Histogram::<u64>::new(3)?;
    for latency in lanes.iter().flatten() {
        all.record(u64::try_from(latency.as_nanos())?)?;
    }
    Figure::of(&all, took).context("no event reached the benchmark's webhook receiver")
}

fn shown(window: u32, measured: &Measured, machine: HostLoad) -> Report {
    let Measured { plain, posted, tally: Tally { keys, repeats } } = measured;
    let rows = [("plain posts, nothing on a disk", plain), ("published, and posted by an endpoint", posted)];
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(["", "events/s", "p50 ms", "p99 ms", "max ms"]);
    for (what, figure) in rows {
        let ms = |ms: f64| format!("{ms:.2}");
        let per_second = format!("{:.0}", figure.per_second);
        let p50 = ms(figure.p50_ms);
        table.add_row([what.to_owned(), per_second, p50, ms(figure.p99_ms), ms(figure.max_ms)]);
    }
    let ratio = posted.per_second / plain.per_second;
    let text = format!(
        "Three local nodes, events of {} bytes, {window} in flight, timed until they reach the webhook receiver, which shares a thread with the sender.\n\
         {table}\nPlain posts are the baseline: HTTP POSTs sent directly to the receiver, without Chronon.\n\
         In the second row, each event is published to Chronon, and a webhook endpoint posts it to the receiver.\n\
         Delivery through Chronon reaches {ratio:.2} of the rate of plain posts. All {keys} events arrived, each with its own idempotency key; repeated posts: {repeats}.\n\
         {machine}",
        PAYLOAD.len()
    );
    let rows = rows.map(|(what, figure)| json!({ "what": what, "figure": figure }));
    let json = json!({ "rows": rows, "ratio": ratio, "keys": keys, "repeats": repeats, "machine": machine });
    Report { text, json }
}

const TOPIC: &str = "bench";
const PAYLOAD: &[u8] = &[7; 256];
/// An event that takes longer counts as lost. A failed post is retried well within this time.
const TIMEOUT: Duration = Duration::from_secs(30);
