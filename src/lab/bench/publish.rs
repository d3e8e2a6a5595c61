//! `chronon bench publish`: measures publishing and delivery on a local three-node cluster. Each
//! publish is durable on a quorum before it is acknowledged.

use std::collections::VecDeque;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use hdrhistogram::Histogram;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::backlog::{self, EVENTS_MAX};
use super::baseline::{self, Baseline};
use super::closed_loop::Figure;
use super::consumers::batched::{self, Work};
use super::consumers::member::Member;
use super::flush_rate::shared_wait_p99_ms;
use super::host_load::{HostLoad, Watch};
use super::http_batches::HttpBatches;
use super::paced::Publisher;
use super::{Folder, READY_WAIT, topics};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use crate::report::Report;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::event_stream_client::EventStreamClient;

/// Measure durable publishes and deliveries per second on three local nodes.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench publish --seconds 10s --window 64")]
pub struct PublishArgs {
    /// Time to measure each row, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 5, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The number of single publishes in flight, over one stream per node.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=4096))]
    window: u32,
    /// The number of events in a batch.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=4096))]
    batch: u32,
    /// The number of batches in flight.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=256))]
    batches: u32,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(super) consensus: ConsensusArgs,
    /// A program to compare with, as for `chronon bench cluster`; it gets --window writes in
    /// flight.
    #[arg(long = "baseline", value_name = "PATH")]
    yardstick: Option<PathBuf>,
    /// Run the nodes with `serve --record`, to measure its cost. The recording is deleted
    /// afterwards.
    #[arg(long)]
    record: bool,
    /// Also measure batches through the HTTP API.
    #[arg(long)]
    http: bool,
    /// Also measure the replay of this many events of one partition from the archive, in a new
    /// cluster.
    #[arg(long, value_name = "EVENTS", value_parser = clap::value_parser!(u64).range(1..=EVENTS_MAX))]
    replay: Option<u64>,
    /// Also measure a node's resident memory with this many pending events, and with as many ready
    /// events, each in a new cluster.
    #[arg(long, value_name = "EVENTS", value_parser = clap::value_parser!(u64).range(1..=EVENTS_MAX))]
    memory: Option<u64>,
    /// Idle time before --memory is measured, in which the nodes return freed memory to the system.
    #[arg(long, value_name = "SPAN", default_value = "15s", value_parser = crate::bench::spans::fixed_span)]
    memory_idle: Duration,
}

/// One row of the table.
struct Row {
    what: String,
    figure: Figure,
}

struct Measured {
    rows: Vec<Row>,
    /// The result of publishing at a tenth of the peak rate.
    tenth: Figure,
}

/// The measurements without Chronon, with which the rows are compared.
struct Limits {
    baseline: Option<Baseline>,
    /// The baseline's number of writes in flight.
    window: u32,
    /// The p99 of a raw flush.
    flush_p99_ms: f64,
    /// The p99 wait for durability with three raw writers.
    shared_ms: f64,
}

pub fn run(args: &PublishArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    let watch = Watch::begin(&folder.0)?;
    let flush = watch.flush();
    let shared_ms = shared_wait_p99_ms(&folder.0, 3)?;
    let mut cluster = args.consensus.cluster(&folder.0, 3)?.for_events();
    let recording = folder.0.join("recording");
    for index in (0..cluster.size()).filter(|_| args.record) {
        let flags = [format!("--record={}", recording.display()), "--record-limit=1024GiB".to_owned()];
        cluster.add_serve_flags(index, flags);
    }
    (0..cluster.size())
        .filter(|_| args.http)
        .for_each(|index| cluster.add_serve_flags(index, ["--http-api"]));
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    let baseline = match &args.yardstick {
        Some(path) => Some(baseline::measure(path, &folder.0, args.window, args.seconds)?),
        None => None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let failed = || format!("the benchmark failed; its temporary cluster was in {}", folder.0.display());
    let Measured { mut rows, tenth } = runtime.block_on(measure(args, &cluster)).with_context(failed)?;
    if args.http {
        eprintln!("measuring events published in batches over HTTP ...");
        let addresses: Vec<_> = (0..cluster.size()).map(|index| cluster.http_address(index)).collect();
        let figure = runtime.block_on(over_http(&addresses, args))?;
        rows.push(Row { what: "the same batches over HTTP".to_owned(), figure });
    }
    eprintln!("measuring events published in batches to one partition ...");
    let figure = runtime.block_on(to_one_partition(args, &cluster)).with_context(failed)?;
    rows.push(Row { what: "the same batches to one partition".to_owned(), figure });
    eprintln!("measuring delivery in batches ...");
    let figure = runtime.block_on(batched_deliveries(args, &cluster)).with_context(failed)?;
    rows.push(Row { what: "delivered and acknowledged in batches".to_owned(), figure });
    let recorded_bytes = args.record.then(|| recorded_bytes(&cluster, &recording)).transpose()?;
    drop(cluster);
    let machine = watch.end(&folder.0)?;
    let limits = Limits { baseline, window: args.window, flush_p99_ms: flush.p99_ms(), shared_ms };
    let mut report = shown(&rows, tenth.p99_ms, &limits, machine);
    if let Some(bytes) = recorded_bytes {
        report.text += &format!("\nrecorded: {} MiB", bytes >> 20);
        report.json["recorded_bytes"] = json!(bytes);
    }
    if let Some(events) = args.replay {
        let replay = backlog::replay::run(args.consensus, &folder.0, events, baseline);
        append(&mut report, "replay", replay.with_context(failed)?);
    }
    if let Some(events) = args.memory {
        let memory = backlog::memory::run(args.consensus, &folder.0, events, args.memory_idle);
        append(&mut report, "memory", memory.with_context(failed)?);
    }
    Ok(report)
}

/// Adds `section` to the end of the text, and to the JSON under `key`.
fn append(report: &mut Report, key: &str, section: Report) {
    report.text += &format!("\n\n{}", section.text);
    report.json[key] = section.json;
}

/// Returns the size of the recording. Fails if a node has stopped recording, because its figures
/// would understate the cost.
fn recorded_bytes(cluster: &LocalCluster, recording: &Path) -> anyhow::Result<u64> {
    for index in 0..cluster.size() {
        let log = fs::read_to_string(cluster.log(index)).context("cannot read a node's log")?;
        let is_problem =
            |line: &&str| line.contains("recording has stopped") || line.contains("cannot record");
        if let Some(line) = log.lines().find(is_problem) {
            anyhow::bail!("node {} did not record the whole benchmark: {line}", index + 1);
        }
    }
    let sizes = fs::read_dir(recording).and_then(|files| files.map(|file| Ok(file?.metadata()?.len())).sum());
    sizes.with_context(|| format!("cannot list {}", recording.display()))
}

async fn measure(args: &PublishArgs, cluster: &LocalCluster) -> anyhow::Result<Measured> {
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], TOPIC, topics::SPREAD).await?;
    let span = Duration::from_secs(args.seconds);
    let names = Arc::new(AtomicU64::new(0));
    eprintln!("measuring events published one by one ...");
    let one_by_one = one_by_one(&channels, args.window, span, &names).await?;
    eprintln!("measuring publish latency at a tenth of the rate just reached ...");
    let tenth = at_a_tenth(&channels[0], one_by_one.per_second / 10.0, span).await?;
    eprintln!("measuring events published in batches ...");
    let in_batches = in_batches(&channels, TOPIC, (args.batch, args.batches), span, &names).await?;
    eprintln!("measuring delivery to one consumer group ...");
    let delivered = deliveries(&channels, names.load(Ordering::Relaxed), span).await?;
    let rows = vec![
        Row { what: format!("published one by one, {} in flight", args.window), figure: one_by_one },
        Row { what: "published one by one, at a tenth of that".to_owned(), figure: tenth },
        Row {
            what: format!("published in batches of {}, {} in flight", args.batch, args.batches),
            figure: in_batches,
        },
        Row { what: "delivered and acknowledged, one group".to_owned(), figure: delivered },
    ];
    Ok(Measured { rows, tenth })
}

/// Publishes at a fixed rate over one stream. Uses a separate topic, so that these events are not
/// part of the delivery measurement.
async fn at_a_tenth(channel: &Channel, a_second: f64, span: Duration) -> anyhow::Result<Figure> {
    topics::create(channel, PACED, topics::SPREAD).await?;
    let event = |number| event_of(PACED, number);
    let publisher = Publisher::start(channel.clone(), a_second.max(1.0) as u32, event)?;
    tokio::time::sleep(span).await;
    let figure =
        publisher.taken()?.context("no publish completed at a tenth of the peak rate; raise --seconds")?;
    publisher.stop().await?;
    Ok(figure)
}

/// Keeps `window` single publishes in flight, over one stream per node.
async fn one_by_one(
    channels: &[Channel],
    window: u32,
    span: Duration,
    names: &Arc<AtomicU64>,
) -> anyhow::Result<Figure> {
    let share = window.div_ceil(u32::try_from(channels.len())?);
    let began = Instant::now();
    let streams = channels.iter().map(|channel| {
        let mut client = EventStreamClient::new(channel.clone());
        let names = Arc::clone(names);
        tokio::spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            let (events, requests) = mpsc::channel(share as usize);
            let mut asked = std::collections::BTreeMap::new();
            for _ in 0..share {
                let id = names.fetch_add(1, Ordering::Relaxed);
                asked.insert(id, Instant::now());
                events
                    .send(ext::StreamedEvent { id, event: Some(event(id)), allow_duplicate: false })
                    .await?;
            }
            let mut answers = client.publish_stream(ReceiverStream::new(requests)).await?.into_inner();
            while let Some(answer) = answers.next().await {
                let answer = answer?;
                let now = Instant::now();
                check(answer.result.as_ref())?;
                if let Some(asked_at) = asked.remove(&answer.id) {
                    latencies.record(u64::try_from((now - asked_at).as_nanos())?)?;
                }
                if now - began >= span {
                    break;
                }
                let id = names.fetch_add(1, Ordering::Relaxed);
                asked.insert(id, now);
                events
                    .send(ext::StreamedEvent { id, event: Some(event(id)), allow_duplicate: false })
                    .await?;
            }
            anyhow::Ok(latencies)
        })
    });
    gather(streams.collect(), began).await
}

/// Publishes batches of `batch` events in a closed loop, with `batches` of them in flight.
pub(super) async fn in_batches(
    channels: &[Channel],
    topic: &'static str,
    (batch, batches): (u32, u32),
    span: Duration,
    names: &Arc<AtomicU64>,
) -> anyhow::Result<Figure> {
    let began = Instant::now();
    let size = u64::from(batch);
    let lanes = channels.iter().cycle().take(batches as usize).map(|channel| {
        let mut client = EventServiceClient::new(channel.clone());
        let names = Arc::clone(names);
        tokio::spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            while began.elapsed() < span {
                let first = names.fetch_add(size, Ordering::Relaxed);
                let events = (first..first + size).map(|number| event_of(topic, number)).collect();
                let asked_at = Instant::now();
                let request = pb::PublishBatchRequest { events, allow_duplicate: false };
                let answer = client.publish_batch(request).await?.into_inner();
                anyhow::ensure!(u64::try_from(answer.published_count)? == size, "{}", answer.error);
                let now = Instant::now();
                for _ in 0..size {
                    latencies.record(u64::try_from((now - asked_at).as_nanos())?)?;
                }
            }
            anyhow::Ok(latencies)
        })
    });
    gather(lanes.collect(), began).await
}

/// Like [`in_batches`], to a new topic that has one partition.
async fn to_one_partition(args: &PublishArgs, cluster: &LocalCluster) -> anyhow::Result<Figure> {
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], ONE_PARTITION, 1).await?;
    let span = Duration::from_secs(args.seconds);
    in_batches(&channels, ONE_PARTITION, (args.batch, args.batches), span, &Arc::default()).await
}

/// Fills a new topic, and consumes it with `BatchService`.
async fn batched_deliveries(args: &PublishArgs, cluster: &LocalCluster) -> anyhow::Result<Figure> {
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], BATCHED, topics::SPREAD).await?;
    let span = Duration::from_secs(args.seconds);
    let names = Arc::default();
    in_batches(&channels, BATCHED, (args.batch, args.batches), span, &names).await?;
    let events = names.load(Ordering::Relaxed);
    batched::consume(&channels, Work { topic: BATCHED, events, payload_bytes: PAYLOAD_BYTES, span }).await
}

/// Like [`in_batches`], through the HTTP API.
async fn over_http(addresses: &[SocketAddr], args: &PublishArgs) -> anyhow::Result<Figure> {
    let began = Instant::now();
    let span = Duration::from_secs(args.seconds);
    let size = args.batch;
    let lanes = addresses.iter().cycle().zip(0..args.batches).map(|(address, lane)| {
        let mut batches = HttpBatches::new(*address, TOPIC, lane, PAYLOAD_BYTES);
        tokio::spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            while began.elapsed() < span {
                let asked_at = Instant::now();
                batches.publish(size).await?;
                latencies.record_n(u64::try_from(asked_at.elapsed().as_nanos())?, size.into())?;
            }
            anyhow::Ok(latencies)
        })
    });
    gather(lanes.collect(), began).await
}

/// Consumes and acknowledges with one member per node, until all events are done or `span` ends.
async fn deliveries(channels: &[Channel], published: u64, span: Duration) -> anyhow::Result<Figure> {
    let began = Instant::now();
    let count = Arc::new(AtomicU64::new(0));
    let members = channels.iter().map(|channel| {
        let channel = channel.clone();
        let count = Arc::clone(&count);
        tokio::spawn(async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            let mut member = Member::subscribe(channel, TOPIC).await?;
            let mut asked = VecDeque::new();
            while count.load(Ordering::Relaxed) < published && began.elapsed() < span {
                let received = match tokio::time::timeout(PAUSE, member.receive()).await {
                    Ok(received) => received?,
                    // Another member may have received the last event.
                    Err(_) => continue,
                };
                match received {
                    Some(delivery) => {
                        asked.push_back(Instant::now());
                        member.acknowledge(delivery.delivery_id).await?;
                    }
                    None => {
                        if let Some(asked_at) = asked.pop_front() {
                            latencies.record(u64::try_from(asked_at.elapsed().as_nanos())?)?;
                        }
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
            anyhow::Ok(latencies)
        })
    });
    gather(members.collect(), began).await
}

async fn gather(
    tasks: Vec<tokio::task::JoinHandle<anyhow::Result<Histogram<u64>>>>,
    began: Instant,
) -> anyhow::Result<Figure> {
    let mut all = Histogram::<u64>::new(3)?;
    for task in tasks {
        all.add(&task.await??).context("cannot merge the latency histograms")?;
    }
    Figure::of(&all, began.elapsed())
        .context("no operation completed during the measurement; raise --seconds")
}

fn check(result: Option<&pb::PublishResponse>) -> anyhow::Result<()> {
    let result = result.context("the node sent a response without a result")?;
    anyhow::ensure!(result.success, "{}", result.error);
    Ok(())
}

pub(super) fn event(number: u64) -> pb::Event {
    event_of(TOPIC, number)
}

fn event_of(topic: &str, number: u64) -> pb::Event {
    pb::Event {
        message_id: format!("bench-{number}"),
        topic: topic.to_owned(),
        schedule_ts: 1,
        payload: Bytes::from_static(&[7; PAYLOAD_BYTES]),
        ..pb::Event::default()
    }
}

/// Builds the report. `tenth_p99_ms` is the p99 of a publish at a tenth of the peak rate.
fn shown(rows: &[Row], tenth_p99_ms: f64, limits: &Limits, machine: HostLoad) -> Report {
    let Limits { baseline, window, flush_p99_ms, shared_ms } = *limits;
    let rate = |per_second: f64| format!("{per_second:.0}");
    let decimal = |value: f64| format!("{value:.2}");
    let mut table = Table::new();
    table.load_style(NOTHING);
    let mut header = vec!["", "events/s", "p50 ms", "p99 ms", "max ms"];
    header.extend(baseline.map(|_| "of baseline"));
    table.set_header(header);
    let mut json_rows = Vec::new();
    if let Some(figure) = baseline {
        table.add_row([
            format!("baseline, {window} in flight"),
            rate(figure.per_second),
            decimal(figure.p50_ms),
            decimal(figure.p99_ms),
            figure.max_ms.map_or_else(|| "-".to_owned(), decimal),
            decimal(1.0),
        ]);
        // The JSON label keeps the old word, because scripts select rows by it.
        let what = format!("yardstick, {window} in flight");
        json_rows.push(json!({ "what": what, "figure": figure, "ratio": 1.0 }));
    }
    for Row { what, figure } in rows {
        let ratio = baseline.map(|baseline| figure.per_second / baseline.per_second);
        let mut cells = vec![what.clone(), rate(figure.per_second)];
        cells.extend([figure.p50_ms, figure.p99_ms, figure.max_ms].map(decimal));
        cells.extend(ratio.map(decimal));
        table.add_row(cells);
        json_rows.push(json!({ "what": what, "figure": figure, "ratio": ratio }));
    }
    let to_flush = tenth_p99_ms / flush_p99_ms;
    let to_baseline = baseline.map(|baseline| tenth_p99_ms / baseline.p99_ms);
    let compared = to_baseline
        .map(|ratio| format!("It is {ratio:.1} times the p99 of the baseline.\n"))
        .unwrap_or_default();
    let text = format!(
        "Three local nodes, events of {PAYLOAD_BYTES} bytes, durable on a quorum before each reply.\n{table}\n\
         \"at a tenth of that\": single publishes at a fixed rate, a tenth of the peak rate in the row above.\n\
         \"delivered and acknowledged\": one consumer group receives the events; its latency is that of an acknowledgement.\n\
         The p99 publish latency at a tenth of the peak rate is {to_flush:.1} times the p99 of a raw flush (a 4 KiB write and fdatasync, without Chronon).\n\
         {compared}\
         Disk baseline: while three threads write and fdatasync at once, as the three nodes do, the p99 wait for durability is {shared_ms:.2} ms.\n{machine}"
    );
    let json = json!({
        "rows": json_rows,
        "baseline": baseline,
        "p99_at_a_tenth_to_flush": to_flush,
        "p99_at_a_tenth_to_baseline": to_baseline,
        "three_writers_wait_p99_ms": shared_ms,
        "machine": machine,
    });
    Report { text, json }
}

pub(super) const TOPIC: &str = "bench";
const BATCHED: &str = "bench-batched";
const PACED: &str = "bench-paced";
const ONE_PARTITION: &str = "bench-one-partition";
const PAYLOAD_BYTES: usize = 256;
/// The interval at which an idle member checks whether all events are done.
const PAUSE: Duration = Duration::from_millis(50);
