//! `chronon bench failover`: kills the primary repeatedly, and times the next acknowledged write.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use chronon_core::codec;
use chronon_core::demos::register::RegisterCommand;
use chronon_core::node::Role;
use chronon_core::types::Blob;
use clap::Args;
use hdrhistogram::Histogram;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::load::REGISTERS;
use super::{Folder, READY_WAIT, Report};
use crate::consensus::ConsensusArgs;
use crate::local_cluster::LocalCluster;
use chronon_client::{ClientConfig, SessionPool};
use chronon_wire::status::StatusReport;

/// Measure the time from killing a primary to the next acknowledged write.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon bench failover --kills 5\n\
    chronon bench failover --silent --quiet 10m")]
pub struct FailoverArgs {
    /// The number of times to kill the primary.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    kills: u32,
    /// Freeze the primary instead, so that no connection is reset, as when a machine loses power.
    #[arg(long)]
    silent: bool,
    /// Before the first kill, write for this long, as in 10m, and fail if any view change occurs.
    #[arg(long, value_name = "SPAN", value_parser = crate::bench::spans::fixed_span)]
    quiet: Option<Duration>,
    /// A directory on the disk to use; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(super) consensus: ConsensusArgs,
}

pub(super) fn run(args: &FailoverArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    let mut cluster = args.consensus.cluster(&folder.0, 3)?;
    cluster.format_all()?;
    cluster.start_all()?;
    if let Some(span) = args.quiet {
        let writes = write_without_election(&cluster, span)?;
        eprintln!("no view change in {}; writes: {writes}", chronon_text::format_span(span));
    }
    let mut histogram = Histogram::<u64>::new(3)?;
    for kill in 1..=args.kills {
        let reports = cluster.wait_ready(READY_WAIT)?;
        let primary =
            reports.iter().position(leads).context("all nodes are ready, but none is the primary")?;
        let silence = silence_after_killing(&mut cluster, primary, args.silent)?;
        histogram.record(u64::try_from(silence.as_micros())?)?;
        cluster.start(primary)?;
        if kill % REPORT_EVERY == 0 {
            eprintln!("{kill} of {} kills of the primary done ...", args.kills);
        }
    }
    let ms = |quantile| histogram.value_at_quantile(quantile) as f64 / 1000.0;
    let p50 = ms(0.5);
    let p95 = ms(0.95);
    let max = ms(1.0);
    Ok(Report {
        text: format!(
            "kills: {}; time until the next acknowledged write: p50 {p50:.0} ms, p95 {p95:.0} ms, max {max:.0} ms",
            args.kills
        ),
        json: json!({ "kills": args.kills, "silent": args.silent, "p50_ms": p50, "p95_ms": p95, "max_ms": max }),
    })
}

fn leads(report: &StatusReport) -> bool {
    report.groups.iter().any(|group| group.group == REGISTERS.get() && group.is(Role::Primary))
}

/// Writes with pauses that let the groups go idle, and returns the number of writes. Fails if a
/// view changes.
fn write_without_election(cluster: &LocalCluster, span: Duration) -> anyhow::Result<u32> {
    let views = || {
        let reports = cluster.wait_ready(READY_WAIT)?;
        let groups = reports.iter().flat_map(|report| &report.groups);
        anyhow::Ok(groups.map(|group| (group.group, group.view)).collect::<Vec<_>>())
    };
    let before = views()?;
    let began = Instant::now();
    let mut writes = 0;
    let mut pool = SessionPool::new(ClientConfig::new(cluster.addresses()), REGISTERS, 1)?;
    while began.elapsed() < span {
        write(&mut pool).context("the cluster is ready, but a write failed")?;
        writes += 1;
        thread::sleep(BETWEEN_WRITES);
    }
    let after = views()?;
    anyhow::ensure!(
        before == after,
        "a view changed without a failure: the (group, view) pairs were {before:?}, and are now {after:?}"
    );
    Ok(writes)
}

/// Returns the time from the kill until a write that is sent right after it is acknowledged. The
/// client has the default timeouts.
fn silence_after_killing(
    cluster: &mut LocalCluster,
    primary: usize,
    silent: bool,
) -> anyhow::Result<Duration> {
    let mut pool = SessionPool::new(ClientConfig::new(cluster.addresses()), REGISTERS, 1)?;
    write(&mut pool).context("the cluster is ready, but a write failed")?;
    let process = cluster.process(primary).and_then(|id| Pid::from_raw(id.cast_signed()));
    let killed = Instant::now();
    kill_process(
        process.context("cannot kill the primary: its process is not running")?,
        if silent { Signal::STOP } else { Signal::KILL },
    )?;
    write(&mut pool).context("the remaining nodes did not accept a write after the primary was killed")?;
    let silence = killed.elapsed();
    cluster.kill(primary);
    Ok(silence)
}

fn write(pool: &mut SessionPool) -> anyhow::Result<()> {
    let key = Blob::from(b"failover".to_vec());
    let value = Blob::from(vec![7; 256]);
    pool.submit(0, Blob::from(codec::encode(&RegisterCommand::Write { key, value })))?;
    let mut completions = Vec::new();
    while completions.is_empty() {
        pool.poll(Duration::from_millis(1), &mut completions);
    }
    completions.into_iter().try_for_each(|completion| completion.result.map(|_| ()))?;
    Ok(())
}

const BETWEEN_WRITES: Duration = Duration::from_millis(250);
const REPORT_EVERY: u32 = 20;
