//! The `chronon bench` command, which measures Chronon's throughput and latency on this machine.
//!
//! This file dispatches the subcommands. It also implements `bench cluster`, which measures writes
//! and reads on three local nodes. The throughput benchmarks also time plain disk writes in the
//! same run, as a baseline.

mod backlog;
mod baseline;
mod closed_loop;
mod consumers;
mod effects;
mod failover;
mod flush_rate;
mod host_load;
mod http_batches;
mod journal;
mod load;
mod paced;
mod protection;
mod publish;
mod reads;
mod resident;
mod snapshot;
mod spans;
mod timers;
mod topics;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde_json::json;

use crate::consensus::ConsensusArgs;
use crate::report::Report;
use baseline::Baseline;
use closed_loop::Figure;
use host_load::{HostLoad, Watch};

/// Run a benchmark on this machine.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon bench publish --dir /var/lib/chronon-bench\n\
    chronon bench failover --kills 5")]
pub enum BenchVerb {
    Cluster(ClusterArgs),
    Journal(journal::JournalArgs),
    /// Take one measurement for `bench journal`, which runs this in a child process.
    #[command(hide = true, subcommand)]
    JournalTurn(journal::recovery::Turn),
    Failover(failover::FailoverArgs),
    Publish(publish::PublishArgs),
    Protection(protection::ProtectionArgs),
    Effects(effects::EffectsArgs),
    Snapshot(snapshot::SnapshotArgs),
    Timers(timers::TimersArgs),
}

/// Run a benchmark on this machine.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum BenchCommand {
    #[command(flatten)]
    Verb(BenchVerb),
    Schedule(backlog::schedule::ScheduleArgs),
}

impl BenchCommand {
    pub fn run(&self) -> anyhow::Result<Report> {
        match self {
            Self::Verb(verb) => run(verb),
            Self::Schedule(args) => args.consensus.report(|| backlog::schedule::run(args)),
        }
    }
}

/// Measure durable writes and linearizable reads per second on three local nodes.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench cluster --seconds 10s --windows 1,64")]
pub struct ClusterArgs {
    /// Time to measure each window, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 5, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The numbers of operations in flight to measure, one row each.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_parser = clap::value_parser!(u32).range(1..=4096))]
    windows: Vec<u32>,
    /// The number of connections that share a window of writes.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=6))]
    connections: u32,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    consensus: ConsensusArgs,
    /// A program to compare with. For each window it runs as two backups (`PATH b PORT FILE`), a
    /// primary (`PATH p PORT FILE`) and a client (`PATH c PORT WINDOW SECONDS`). The client must
    /// print a line such as `w=16 40000/s p50 0.40 ms p99 0.80 ms`.
    #[arg(long = "baseline", value_name = "PATH")]
    yardstick: Option<PathBuf>,
}

/// One row of the table.
struct Row {
    window: u32,
    chronon: Figure,
    reads: Figure,
    yardstick: Option<Baseline>,
}

pub fn run(verb: &BenchVerb) -> anyhow::Result<Report> {
    match verb {
        BenchVerb::Cluster(args) => args.consensus.report(|| cluster(args)),
        BenchVerb::Journal(args) => journal::run(args),
        BenchVerb::JournalTurn(turn) => journal::recovery::take(turn),
        BenchVerb::Failover(args) => args.consensus.report(|| failover::run(args)),
        BenchVerb::Publish(args) => args.consensus.report(|| publish::run(args)),
        BenchVerb::Protection(args) => args.consensus.report(|| protection::run(args)),
        BenchVerb::Effects(args) => args.consensus.report(|| effects::run(args)),
        BenchVerb::Snapshot(args) => snapshot::run(args),
        BenchVerb::Timers(args) => args.consensus.report(|| timers::run(args)),
    }
}

fn cluster(args: &ClusterArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    let watch = Watch::begin(&folder.0)?;
    let mut cluster = args.consensus.cluster(&folder.0, 3)?;
    cluster.format_all()?;
    cluster.start_all()?;
    cluster.wait_ready(READY_WAIT)?;
    let mut rows = Vec::new();
    for window in &args.windows {
        eprintln!("measuring with {window} requests in flight ...");
        let yardstick = match &args.yardstick {
            Some(path) => Some(baseline::measure(path, &folder.0, *window, args.seconds)?),
            None => None,
        };
        let connections = args.connections.min(*window);
        let span = Duration::from_secs(args.seconds);
        let chronon = load::measure(cluster.addresses(), *window, connections, span).with_context(|| {
            format!(
                "the write benchmark failed with {window} requests in flight; its temporary cluster was in {}",
                folder.0.display()
            )
        })?;
        let reads = reads::measure(&cluster.addresses(), *window, span)?;
        rows.push(Row { window: *window, chronon, reads, yardstick });
    }
    drop(cluster);
    let machine = watch.end(&folder.0)?;
    Ok(Report { text: text(&rows, machine), json: as_json(&rows, machine) })
}

fn text(rows: &[Row], machine: HostLoad) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header([
        "in flight",
        "writes/s",
        "p50 ms",
        "p99 ms",
        "max ms",
        "reads/s",
        "p99 ms",
        "baseline/s",
        "p99 ms",
        "ratio",
    ]);
    for Row { window, chronon, reads, yardstick } in rows {
        let ms = |ms: f64| format!("{ms:.2}");
        let mut cells = vec![
            window.to_string(),
            format!("{:.0}", chronon.per_second),
            ms(chronon.p50_ms),
            ms(chronon.p99_ms),
            ms(chronon.max_ms),
            format!("{:.0}", reads.per_second),
            ms(reads.p99_ms),
        ];
        if let Some(yardstick) = yardstick {
            cells.push(format!("{:.0}", yardstick.per_second));
            cells.push(ms(yardstick.p99_ms));
            cells.push(format!("{:.2}", chronon.per_second / yardstick.per_second));
        }
        table.add_row(cells);
    }
    format!(
        "Three local nodes. 256-byte writes, durable on a quorum before each reply; linearizable reads spread over all nodes.\n{table}\n\
         Each latency column belongs to the rate on its left. The last three columns need --baseline: \
         that program's writes, and Chronon's write rate divided by that program's.\n\
         {machine}"
    )
}

fn as_json(rows: &[Row], machine: HostLoad) -> serde_json::Value {
    let rows = rows.iter().map(|row| {
        let ratio = row.yardstick.map(|yardstick| row.chronon.per_second / yardstick.per_second);
        json!({ "window": row.window, "chronon": row.chronon, "reads": row.reads, "yardstick": row.yardstick,
            "baseline": row.yardstick, "ratio": ratio })
    });
    let rows: Vec<serde_json::Value> = rows.collect();
    json!({ "rows": rows, "machine": machine })
}

/// A temporary directory that is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn create(parent: &Path) -> anyhow::Result<Self> {
        let path = parent.join(format!("chronon-bench-{}", std::process::id()));
        std::fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        let path = path.canonicalize().with_context(|| format!("cannot find {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Best effort: the name of a leftover directory shows where it came from.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Time allowed for three nodes to become ready.
const READY_WAIT: Duration = Duration::from_secs(30);
