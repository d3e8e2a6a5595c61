//! `chronon bench schedule`: one node schedules events, and delivers them from disk in random due order.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use super::super::consumers::batched::{self, Work};
use super::super::resident::Resident;
use super::super::{Folder, READY_WAIT, topics};
use super::{EVENTS_MAX, PAYLOAD_BYTES, SCATTER, State, TOPIC};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use crate::report::Report;
use chronon_wire::proto::cronos_db as pb;

/// Measure how one node schedules events and delivers them from disk in random due order.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench schedule --events 3000000 --lead 90s")]
pub struct ScheduleArgs {
    /// The number of events. All fall due within one second.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=EVENTS_MAX))]
    events: u64,
    /// Time from the first publish to the first due time. A node needs about 25 idle seconds to drop
    /// all payloads from memory.
    #[arg(long, value_name = "SPAN", default_value = "35s", value_parser = crate::bench::spans::fixed_span)]
    lead: Duration,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(in crate::bench) consensus: ConsensusArgs,
}

pub(in crate::bench) fn run(args: &ScheduleArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    let mut cluster = args.consensus.cluster(&folder.0, 1)?.for_events();
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(measure(args, &cluster))
}

async fn measure(args: &ScheduleArgs, cluster: &LocalCluster) -> anyhow::Result<Report> {
    let events = args.events;
    let process = cluster.process(0).context("the node is not running")?;
    let channels = topics::connect(cluster).await?;
    topics::create(&channels[0], TOPIC, topics::SPREAD).await?;
    let written_before = disk_bytes(process, "write_bytes")?;

    eprintln!("scheduling {events} events ...");
    let began = Instant::now();
    let first_due_ms = i64::try_from((SystemTime::UNIX_EPOCH.elapsed()? + args.lead).as_millis())?;
    topics::fill(&channels, events, move |number| event(number, first_due_ms)).await?;
    let publishing = began.elapsed();
    let idle = args.lead.checked_sub(publishing).with_context(|| {
        format!("publishing took {} s, so events fell due meanwhile; raise --lead", publishing.as_secs())
    })?;
    tokio::time::sleep(idle.saturating_sub(MARGIN)).await;
    let resident_bytes = Resident::of(process)?.bytes();
    let written = disk_bytes(process, "write_bytes")? - written_before;
    tokio::time::sleep(args.lead.saturating_sub(began.elapsed())).await;

    eprintln!("delivering them ...");
    let read_before = disk_bytes(process, "read_bytes")?;
    let work = Work { topic: TOPIC, events, payload_bytes: PAYLOAD_BYTES, span: Duration::MAX };
    let delivered = batched::consume(&channels, work).await?.per_second;
    let read_each = (disk_bytes(process, "read_bytes")? - read_before) / events;

    let scheduled = events as f64 / publishing.as_secs_f64();
    let both = (scheduled.recip() + delivered.recip()).recip();
    let amplification = written as f64 / events as f64 / PAYLOAD_BYTES as f64;
    let text = format!(
        "One node, {events} events of {PAYLOAD_BYTES} bytes in random due order, durable before each reply.\n\
         scheduled: {scheduled:.0} events/s, {amplification:.2} bytes written for a payload byte\n\
         waiting: {} MB of resident memory\n\
         delivered and acknowledged: {delivered:.0} events/s, {read_each} bytes read for each\n\
         both: {both:.0} events/s",
        resident_bytes / 1_000_000
    );
    let json = json!({
        "events": events,
        "scheduled_per_second": scheduled,
        "delivered_per_second": delivered,
        "per_second": both,
        "write_amplification": amplification,
        "resident_bytes": resident_bytes,
        "bytes_read_per_delivery": read_each,
    });
    Ok(Report { text, json })
}

fn event(number: u64, first_due_ms: i64) -> pb::Event {
    let offset_ms = (number.wrapping_mul(SCATTER) >> 32) % WINDOW_MS;
    pb::Event { schedule_ts: first_due_ms.saturating_add_unsigned(offset_ms), ..State::Ready.event(number) }
}

/// Reads a counter of the bytes that a process has moved to or from storage.
fn disk_bytes(process: u32, counter: &str) -> anyhow::Result<u64> {
    let path = format!("/proc/{process}/io");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(counter)?.strip_prefix(": ")?.parse().ok());
    value.with_context(|| format!("{path} has no `{counter}`"))
}

const WINDOW_MS: u64 = 1000;
/// The idle node is measured this long before the first event falls due.
const MARGIN: Duration = Duration::from_millis(200);
