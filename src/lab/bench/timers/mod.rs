//! `chronon bench timers`: measures the cost of pending timers, and how late a cluster fires them.

mod alone;
mod applied;
mod drawn;
mod nodes;

use std::path::PathBuf;

use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde_json::json;

use super::baseline::{self, Baseline};
use super::closed_loop::Figure;
use super::host_load::Watch;
use super::{Folder, Report};
use crate::consensus::ConsensusArgs;
use alone::Alone;
use applied::Applied;
use nodes::Fired;

/// Measure the cost of many scheduled events, and how late three local nodes fire them.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench timers --timers 1000000 --rate 1000 --burst 100000")]
pub struct TimersArgs {
    /// The number of pending timers in one replica's state.
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(8..=100_000_000))]
    timers: u64,
    /// Time during which events fire at a steady rate, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 10, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The number of events that fire per second during that time.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// The number of events that are all due within one second.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    burst: u64,
    /// The number of single publishes per second in the background, while events fire.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    publishes: u32,
    /// A directory on the disk to use; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    pub(super) consensus: ConsensusArgs,
    /// A program to compare the lateness with, as for `chronon bench cluster`; it gets 256 writes
    /// in flight.
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
}

pub fn run(args: &TimersArgs) -> anyhow::Result<Report> {
    let folder = Folder::create(&args.dir)?;
    eprintln!("measuring {} timers in the timer index alone ...", args.timers);
    let (alone, kept) = alone::measure(args.timers)?;
    // Run the cluster before gigabytes are freed. While a hypervisor reclaims that memory, the disk
    // can stall for 200 ms.
    let watch = Watch::begin(&folder.0)?;
    let fired = nodes::measure(args, &folder.0)?;
    let baseline = match &args.baseline {
        Some(path) => Some(baseline::measure(path, &folder.0, baseline::WINDOW, args.seconds)?),
        None => None,
    };
    let machine = watch.end(&folder.0)?;
    eprintln!("measuring {} timers in one replica's full state ...", args.timers);
    let applied = applied::measure(args.timers)?;
    drop(kept);
    let to_baseline = baseline.map(|baseline| fired.lateness.p99_ms / baseline.p99_ms);
    let compared = baseline.zip(to_baseline).map(|(Baseline { p99_ms, .. }, ratio)| {
        format!("The p99 delivery lateness is {ratio:.1} times the p99 of the baseline, {p99_ms:.2} ms.\n")
    });
    let text = format!(
        "{}\n\n{}\n{}{machine}",
        in_replica(args, &alone, &applied),
        in_nodes(args, &fired),
        compared.unwrap_or_default()
    );
    let json = json!({ "alone": alone.json(), "applied": applied.json(), "nodes": fired,
                       "message_id_bytes": id_bytes(&alone, &applied),
                       "baseline": baseline, "lateness_p99_to_baseline": to_baseline,
                       "machine": machine });
    Ok(Report { text, json })
}

fn in_replica(args: &TimersArgs, alone: &Alone, applied: &Applied) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(["", "ns each"]);
    for (what, ns) in alone.lines() {
        table.add_row([format!("{what}, timer index only"), format!("{ns:.0}")]);
    }
    for (what, ns) in applied.lines() {
        table.add_row([format!("{what}, as a complete command"), ns.to_string()]);
    }
    let id_bytes = id_bytes(alone, applied);
    format!(
        "One replica, in memory: {} timers pending, due at any time within a year.\n{table}\n\
         The timer index orders scheduled events by due time. A complete command also includes decoding, \
         deduplication and the reply.\n\
         memory for a timer in the index: {:.0} bytes resident\n{}\n\
         memory for a message id retained for deduplication: {id_bytes:.0} bytes resident; {:.1} million ids fit in a GiB",
        args.timers,
        alone.bytes_each(),
        applied.words(),
        f64::from(1 << 30) / id_bytes / 1e6
    )
}

/// Returns the memory of a message id: the memory per event minus the memory per timer.
fn id_bytes(alone: &Alone, applied: &Applied) -> f64 {
    applied.bytes_each() - alone.bytes_each()
}

fn in_nodes(args: &TimersArgs, fired: &Fired) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(["", "events/s", "p50 ms", "p99 ms", "max ms"]);
    let rows = [
        (format!("delivery lateness, firing {}/s", args.rate), Some(fired.lateness)),
        (format!("publisher at {}/s, before firing", args.publishes), fired.publisher_before),
        (format!("publisher, while firing {}/s", args.rate), fired.publisher_meanwhile),
        (format!("publisher, during a burst of {}", args.burst), fired.publisher_in_burst),
    ];
    let mut note = "";
    for (what, figure) in rows {
        let Some(Figure { per_second, p50_ms, p99_ms, max_ms }) = figure else {
            table.add_row([what.as_str(), "-", "-", "-", "-"]);
            note = "\n-: no publish completed during that phase; raise --publishes or --burst to measure it";
            continue;
        };
        let ms = |ms: f64| format!("{ms:.2}");
        table.add_row([what, format!("{per_second:.0}"), ms(p50_ms), ms(p99_ms), ms(max_ms)]);
    }
    format!(
        "Three local nodes, durable on a quorum before each reply; no event was early.\n{table}{note}\n\
         Delivery lateness is the time from an event's due time until a consumer receives it. The \
         publisher rows show the latency of unrelated publishes in the background.\n\
         burst of {} events due within one second: all ready for delivery {:.2} s after that second began",
        args.burst, fired.burst_ready_s
    )
}
