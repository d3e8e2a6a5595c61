//! `chronon bench journal`: measures the append and recovery speed of the journal (a node's
//! write-ahead log), and compares it with plain file I/O on the same disk.

mod interleaved;
mod null_disk;
mod raw;
pub(super) mod recovery;

use std::fmt;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use chronon_core::engine::{self, EngineConfig, VirtualDisk};
use chronon_core::types::{Archiving, Hash, Nanos};
use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde_json::json;

use super::flush_rate::Flushes;
use super::host_load::Watch;
use super::{Folder, Report};
use crate::lone_engine::{LoneEngine, identity};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::disk::sync_disk;
use chronon_server::wake::Wake;
use interleaved::Paired;
use null_disk::NullDisk;
use raw::RawWrites;

/// Measure one journal's appends, CPU cost and recovery, against the raw disk.
///
/// Writes several gigabytes.
#[derive(Args, Debug)]
#[command(after_help = "chronon bench journal --disk sync --dir /mnt/nvme")]
pub struct JournalArgs {
    /// Time to measure each row, as in 30s; a bare number is seconds.
    #[arg(long, value_name = "SPAN", default_value_t = 3, value_parser = crate::bench::spans::bench_seconds)]
    seconds: u64,
    /// The disk backends to measure; one that the kernel refuses is skipped.
    #[arg(long, value_delimiter = ',', default_value = "io_uring,sync")]
    disk: Vec<Backend>,
    /// A directory on the disk to measure; a temporary subdirectory is created in it.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
}

/// One row of the table.
struct Row {
    what: String,
    unit: Unit,
    figure: f64,
    /// The raw result, and the ratio of the journal's result to it.
    beside: Option<(f64, f64)>,
}

#[derive(Clone, Copy)]
enum Unit {
    PerSecond,
    BytesPerSecond,
    Nanoseconds,
}

pub fn run(args: &JournalArgs) -> anyhow::Result<Report> {
    let backends = Backend::granted(&args.disk)?;
    let folder = Folder::create(&args.dir)?;
    let span = Duration::from_secs(args.seconds);
    let watch = Watch::begin(&folder.0)?;
    let mut rows = processor(span)?;
    let mut raw = [RawWrites::sequential(&folder.0)?, RawWrites::durable(&folder.0, FEW_WAITING)?];
    for backend in backends {
        eprintln!("measuring the journal with the {backend} disk backend ...");
        rows.extend(on_disk(backend, &folder.0, span, &mut raw)?);
    }
    let machine = watch.end(&folder.0)?;
    let json = json!({ "rows": rows.iter().map(Row::as_json).collect::<Vec<_>>(), "machine": machine });
    let text = format!(
        "The journal (a node's write-ahead log) was measured alternately with a baseline, \"raw\": similar \
         work without Chronon.\n\
         Compared figures are medians; ratio is the journal's speed divided by the baseline's.\n{}\n\
         In a label, the text after \"raw:\" describes the row's baseline.\n\
         processor: CPU cost of appending to a disk without latency. A flush is one batch of records. \
         The baselines only hash, or hash and checksum, the same 1 MiB entries.\n\
         appends: durable writes to the journal. The baseline overwrites a preallocated file: 4 KiB and \
         an fdatasync for small appends, 1 MiB at a time for large ones.\n\
         with an archive: the 1 MiB appends again, while the log is also copied into archive files.\n\
         no large segments: the journal uses only small files, as on a disk that is short of space.\n\
         recovery: reopening the journal that the nearest appends row above wrote. The baseline only \
         reads the same bytes from the journal's files.\n\
         new or reused memory: a new process must get its memory from the system; a repeat in one \
         process reuses it.\n{machine}",
        table(&rows)
    );
    Ok(Report { text, json })
}

/// Measures an engine with a node's default configuration on this disk.
fn on_disk(
    backend: Backend,
    folder: &Path,
    span: Duration,
    [sequential, durable]: &mut [RawWrites; 2],
) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut row = |what: &str, unit, Paired { figure, raw, ratio }| {
        rows.push(Row { what: format!("{backend}: {what}"), unit, figure, beside: Some((raw, ratio)) });
    };
    let single = single_appends(backend, folder, span)?;
    row(&format!("appends of {SHORT_BYTES} B, one in flight"), Unit::PerSecond, single);
    let mut rate = |what: &str, paired| row(what, Unit::BytesPerSecond, paired);
    let directory = &folder.join("large");
    let appends = |engine, waiting, raw: &mut RawWrites| {
        large_appends(backend, directory, engine, (waiting, span), raw)
    };
    let usual = EngineConfig::default();

    let what = format!("appends of 1 MiB, {WAITING} in flight; raw: one at a time, one sync per 256 MiB");
    rate(&what, appends((usual, None), WAITING, sequential)?);
    let what = "recovery of that journal in a new process; raw: reads into new memory, in a new process";
    rate(what, recovery::in_new_processes(backend, directory)?);
    let what = "recovery into reused memory; raw: reads into reused memory";
    rate(what, recovery::here(backend, directory, raw::kept_reads)?);
    rate(
        "recovery into reused memory; raw: reads into one 1 MiB buffer",
        recovery::here(backend, directory, raw::sequential_reads)?,
    );
    std::fs::remove_dir_all(directory)?;

    let what = format!("appends as above, with an archive of {} MiB chunks", ARCHIVE.chunk_bytes >> 20);
    rate(&what, appends((usual, Some(ARCHIVE)), WAITING, sequential)?);
    std::fs::remove_dir_all(directory)?;

    // Turn large-segment mode off, as on a disk that has no space for large segments.
    let short = EngineConfig { segment_hurried_within: Nanos::default(), ..usual };
    let what = format!(
        "appends of 1 MiB, {FEW_WAITING} in flight, no large segments; raw: as many in flight, each durable"
    );
    rate(&what, appends((short, None), u64::from(FEW_WAITING), durable)?);
    let what = "recovery of that journal in a new process; raw: as above";
    rate(what, recovery::in_new_processes(backend, directory)?);
    std::fs::remove_dir_all(directory)?;
    Ok(rows)
}

/// Measures the CPU cost of small and large entries. Large entries are compared with hashing alone,
/// and with hashing plus CRC32C. The format requires both, so that is an upper bound for the
/// journal on this CPU.
fn processor(span: Duration) -> anyhow::Result<Vec<Row>> {
    let short = processor_time(SHORT_BYTES, SHORT_A_FLUSH, span)?;
    let rate = |took: Duration| LARGE_BYTES as f64 / took.as_secs_f64();
    let long = |what: &str, alone: fn(&[u8])| {
        let Paired { figure, raw, ratio } = Paired::measure(
            TURNS,
            || Ok(rate(time_of(alone, span / TURNS))),
            || Ok(rate(processor_time(LARGE_BYTES, 1, span / TURNS)?)),
        )?;
        anyhow::Ok(Row {
            what: what.to_owned(),
            unit: Unit::BytesPerSecond,
            figure,
            beside: Some((raw, ratio)),
        })
    };
    let hashed = long("processor: entries of 1 MiB; raw: their hash alone", |payload| {
        black_box(Hash::of(payload));
    })?;
    let summed = long("processor: the same; raw: their hash and their CRC32C alone", |payload| {
        black_box((Hash::of(payload), crc32c::crc32c(payload)));
    })?;
    let what = format!("processor: an entry of {SHORT_BYTES} B, {SHORT_A_FLUSH} per flush");
    let short = Row { what, unit: Unit::Nanoseconds, figure: short.as_nanos() as f64, beside: None };
    Ok(vec![short, hashed, summed])
}

/// Returns the mean time that `work` takes on the payload of a large entry.
fn time_of(work: fn(&[u8]), span: Duration) -> Duration {
    let payload = vec![7; LARGE_BYTES];
    let began = Instant::now();
    let mut times = 0_u32;
    while began.elapsed() < span {
        work(black_box(&payload));
        times += 1;
    }
    began.elapsed() / times
}

/// Returns the mean time to append an entry of `bytes` bytes to a zero-latency disk.
fn processor_time(bytes: usize, a_flush: u32, span: Duration) -> anyhow::Result<Duration> {
    let mut disk = NullDisk::default();
    engine::format(&identity(None))?.into_iter().for_each(|op| disk.submit(op));
    disk.poll(&mut Vec::new());
    let (mut lone, _) = LoneEngine::open(EngineConfig::default(), Box::new(disk), &mut || Ok(()))?;
    let payload = Bytes::from(vec![7; bytes]);
    let began = Instant::now();
    let mut entries = 0_u32;
    while began.elapsed() < span {
        for _ in 0..a_flush {
            lone.append(payload.clone())?;
        }
        lone.flush();
        while !lone.is_durable() {
            lone.poll()?;
        }
        entries += a_flush;
    }
    Ok(began.elapsed() / entries)
}

fn single_appends(backend: Backend, folder: &Path, span: Duration) -> anyhow::Result<Paired> {
    let directory = folder.join("single");
    sync_disk::format(&directory, &identity(None))?;
    let (mut lone, wake) = open(backend, &directory, EngineConfig::default())?;
    append_large(&mut lone, &wake, 1, WARM_UP)?;
    let payload = Bytes::from(vec![7; SHORT_BYTES]);
    let mut alone = Flushes::create(folder)?;
    let paired = Paired::measure(
        TURNS,
        || Ok(alone.measure(span / TURNS)?.per_second()),
        || {
            let began = Instant::now();
            let mut appends = 0_u32;
            while began.elapsed() < span / TURNS {
                lone.append(payload.clone())?;
                lone.flush();
                wait_until(&mut lone, &wake, LoneEngine::is_durable)?;
                appends += 1;
            }
            Ok(f64::from(appends) / began.elapsed().as_secs_f64())
        },
    )?;
    drop(lone);
    std::fs::remove_dir_all(&directory)?;
    Ok(paired)
}

/// Measures the append throughput, in bytes per second, in a new data directory. Leaves the
/// directory for the recovery benchmark.
fn large_appends(
    backend: Backend,
    directory: &Path,
    (config, archive): (EngineConfig, Option<Archiving>),
    (waiting, span): (u64, Duration),
    raw: &mut RawWrites,
) -> anyhow::Result<Paired> {
    sync_disk::format(directory, &identity(archive))?;
    let (mut lone, wake) = open(backend, directory, config)?;
    append_large(&mut lone, &wake, waiting, WARM_UP)?;
    let (turns, turn) = if archive.is_some() { (TURNS_ARCHIVED, span) } else { (TURNS, span / TURNS) };
    Paired::measure(turns, || raw.rate(turn), || append_large(&mut lone, &wake, waiting, turn))
}

/// Appends 1 MiB entries with up to `waiting` of them not yet durable, and returns bytes per
/// second. The time includes waiting until all are durable and all full chunks are archived. Like a
/// node, it flushes and polls completions after hashing each entry.
fn append_large(lone: &mut LoneEngine, wake: &Wake, waiting: u64, span: Duration) -> anyhow::Result<f64> {
    let payload = Bytes::from(vec![7; LARGE_BYTES]);
    let began = Instant::now();
    let before = lone.durable().get();
    let mut appended = before;
    while began.elapsed() < span {
        if appended < lone.durable().get() + waiting && !lone.lags() {
            lone.append(payload.clone())?;
            appended += 1;
            lone.flush();
        } else {
            wake.wait()?;
        }
        lone.poll()?;
    }
    wait_until(lone, wake, |lone| lone.is_durable() && lone.is_archived())?;
    Ok((appended - before) as f64 * LARGE_BYTES as f64 / began.elapsed().as_secs_f64())
}

fn wait_until(
    lone: &mut LoneEngine,
    wake: &Wake,
    is_so: impl Fn(&mut LoneEngine) -> bool,
) -> anyhow::Result<()> {
    while !is_so(lone) {
        wake.wait()?;
        lone.poll()?;
    }
    Ok(())
}

fn open(backend: Backend, directory: &Path, config: EngineConfig) -> anyhow::Result<(LoneEngine, Wake)> {
    let wake = Wake::new().context("cannot create an eventfd")?;
    let disk = backend.start(DataDirectory::open(directory)?, wake.clone())?;
    let (lone, _) = LoneEngine::open(config, disk, &mut || wake.wait())?;
    Ok((lone, wake))
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(["", "journal", "raw", "ratio"]);
    for row in rows {
        let (raw, ratio) =
            row.beside.map(|(raw, ratio)| (row.unit.show(raw), format!("{ratio:.2}"))).unwrap_or_default();
        table.add_row([row.what.clone(), row.unit.show(row.figure), raw, ratio]);
    }
    table
}

impl Row {
    fn as_json(&self) -> serde_json::Value {
        json!({
            "what": self.what, "unit": self.unit.to_string(), "figure": self.figure,
            "raw": self.beside.map(|(raw, _)| raw), "ratio": self.beside.map(|(_, ratio)| ratio),
        })
    }
}

impl Unit {
    fn show(self, figure: f64) -> String {
        match self {
            Self::PerSecond => format!("{figure:.0}/s"),
            Self::BytesPerSecond => format!("{:.0} MB/s", figure / 1e6),
            Self::Nanoseconds => format!("{figure:.0} ns"),
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PerSecond => "1/s",
            Self::BytesPerSecond => "B/s",
            Self::Nanoseconds => "ns",
        })
    }
}

const SHORT_BYTES: usize = 256;
const SHORT_A_FLUSH: u32 = 64;
/// The payload size that makes a flush 1 MiB, including its header.
const LARGE_BYTES: usize = (1 << 20) - 4096;
/// The number of 1 MiB entries in flight: the pipelines of four groups. [`FEW_WAITING`] is a part
/// of one pipeline.
const WAITING: u64 = 64;
const FEW_WAITING: u32 = 4;
/// The chunk size of `events` groups, with a short retention, so that old chunks are deleted during
/// the measurement.
const ARCHIVE: Archiving = Archiving { chunk_bytes: 4 << 20, chunks_max: 64 };
/// Time to reach a steady state. Each segment is written twice until segments are recycled, and the
/// archive has to build up its usual backlog.
const WARM_UP: Duration = Duration::from_secs(3);
/// The number of rounds in which the journal and the raw disk are measured.
const TURNS: u32 = 12;
/// The number of rounds with an archive. The archive must catch up in each, and the rounds are
/// long, to measure its sustained rate.
const TURNS_ARCHIVED: u32 = 5;
