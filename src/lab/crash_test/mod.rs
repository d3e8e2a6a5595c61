//! `chronon crash-test`: repeatedly kills a real node during writes, and checks that it recovers
//! everything that it acknowledged.
//!
//! ```text
//! clean    formats one node in DIR
//! write    runs the node under writes and kills it; records what was sent and acknowledged
//! recover  restarts the node; every acknowledged write must be there, and no unsent one
//! test     clean, then rounds of write and recover, with optional corruption in between
//! ```
//!
//! With `--replicas`, `write` kills a whole cluster, and `recover` restarts a majority of it.

mod damage;
mod draw;
mod kill;
mod notes;
mod setup;
mod work;

use std::fmt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;

use super::local_cluster::LocalCluster;
use super::loop_disk::LoopDisk;
use crate::report::Report;
use chronon_server::disk::backend::Backend;
use damage::Damage;
use draw::Draw;
use kill::{Kill, Moment};
use notes::Notes;
use setup::{Setup, SetupArgs};
use work::{Found, Loss};

/// Kill a node during writes, and check that it recovers all acknowledged data.
#[derive(Debug, Subcommand)]
#[command(after_help = "chronon crash-test test --rounds 20")]
pub enum CrashTestVerb {
    /// Create a test directory with formatted nodes, replacing any earlier test in it.
    #[command(after_help = "chronon crash-test clean /mnt/disk/crash")]
    Clean(PlaceArgs),
    /// Start the node, write to it, and kill it.
    #[command(after_help = "chronon crash-test write /mnt/disk/crash --disk sync")]
    Write(RunArgs),
    /// Restart the node, and compare its data with the acknowledged writes.
    #[command(after_help = "chronon crash-test recover /mnt/disk/crash --disk sync")]
    Recover(RunArgs),
    /// Run `clean`, then many rounds of `write` and `recover`.
    #[command(after_help = "\
        chronon crash-test test --dir /mnt/disk --rounds 100\n\
        chronon crash-test test --consensus raft --replicas 3\n\
        chronon crash-test test --fault flip-bit --seed 7")]
    Test(TestArgs),
}

#[derive(Args, Debug)]
pub struct PlaceArgs {
    /// The test directory, on the disk to test.
    dir: PathBuf,
    #[command(flatten)]
    setup: SetupArgs,
}

#[derive(Args, Debug)]
pub struct RunArgs {
    /// The test directory, created by `crash-test clean`.
    dir: PathBuf,
    /// The disk backend: io_uring or sync.
    #[arg(long, default_value_t)]
    disk: Backend,
    /// The seed for the time of the kill.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[derive(Args, Debug)]
pub struct TestArgs {
    /// A directory on the disk to test. A subdirectory is created in it, and removed if the test
    /// passes.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// The disk backends to test: io_uring, sync. One that the kernel refuses is skipped.
    #[arg(long, value_delimiter = ',', default_value = "io_uring,sync")]
    disk: Vec<Backend>,
    /// The number of kills per backend.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rounds: u64,
    /// The seed for the times of the kills, and for the corruption.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Corrupt the node's files before each recovery. The node must then recover every acknowledged
    /// write, or report the loss of exactly the corrupted data.
    #[arg(long, value_enum)]
    fault: Option<Damage>,
    /// An empty directory for the node's data, such as the root of a separate filesystem [default:
    /// inside the test directory].
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Cut the power of the node's disk just before each kill, so that unsynced data is lost. The
    /// disk is an XFS image in DIR, which needs root and xfsprogs. One cut in four happens during
    /// startup.
    #[arg(long, conflicts_with_all = ["data_dir", "before_kill", "after_kill"])]
    power_cut: bool,
    /// A shell command to run just before each kill, for example to cut the disk's power.
    #[arg(long, value_name = "COMMAND", requires = "data_dir")]
    before_kill: Option<String>,
    /// A shell command to run after each kill, for example to mount the disk again.
    #[arg(long, value_name = "COMMAND", requires = "data_dir")]
    after_kill: Option<String>,
    #[command(flatten)]
    setup: SetupArgs,
}

pub fn run(verb: &CrashTestVerb) -> anyhow::Result<Report> {
    match verb {
        CrashTestVerb::Clean(args) => args.setup.consensus.report(|| {
            let setup = args.setup.resolve()?;
            clean(&args.dir, None, setup)?;
            let nodes =
                if setup.replicas == 1 { "one node".to_owned() } else { format!("{} nodes", setup.replicas) };
            let text = format!("{}: {nodes}, formatted; nothing is written yet", args.dir.display());
            Ok(Report { text, json: json!({ "dir": args.dir, "replicas": setup.replicas }) })
        }),
        CrashTestVerb::Write(args) => {
            let mut notes = Notes::read(&args.dir)?;
            let mut draw = Draw::new(args.seed, notes.round());
            let written = write(&args.dir, args.disk, &mut draw, &Kill::PLAIN, &mut notes)?;
            let text = format!("{written} writes acknowledged before the node was killed");
            Ok(Report { text, json: json!({ "acknowledged": written }) })
        }
        CrashTestVerb::Recover(args) => {
            let mut notes = Notes::read(&args.dir)?;
            let tally = match recover(&args.dir, args.disk, &mut notes)? {
                Recovered::All(tally) => tally,
                Recovered::Reported(what) => anyhow::bail!("the node reports data loss: {what}"),
            };
            let text = format!("all acknowledged writes were recovered; of the unacknowledged ones, {tally}");
            Ok(Report { text, json: json!({ "survived": tally.survived, "gone": tally.gone }) })
        }
        CrashTestVerb::Test(args) => args.setup.consensus.report(|| test(args)),
    }
}

/// The outcomes of writes that were sent but not acknowledged. Both outcomes are correct.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    survived: u64,
    gone: u64,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} survived and {} did not", self.survived, self.gone)
    }
}

enum Recovered {
    /// The node recovered every acknowledged write.
    All(Tally),
    /// The node lost data, and reported it.
    Reported(Loss),
}

fn test(args: &TestArgs) -> anyhow::Result<Report> {
    let replicas = args.setup.resolve()?.replicas;
    anyhow::ensure!(
        replicas == 1 || !(args.fault.is_some() || args.data_dir.is_some() || args.power_cut),
        "--fault, --data-dir and --power-cut test a single node, but this test has {replicas}; leave out \
         --replicas and --raft-service"
    );
    let mut lines = Vec::from_iter(
        (replicas > 1).then(|| format!("{replicas} nodes, killed together and read back from a majority")),
    );
    let mut results = Vec::new();
    for backend in Backend::granted(&args.disk)? {
        let summary =
            if args.power_cut { on_loop_disk(args, backend)? } else { on_disk_of_dir(args, backend)? };
        lines.push(summary.to_string());
        results.push(summary.as_json());
    }
    Ok(Report {
        text: lines.join("\n"),
        json: json!({ "seed": args.seed, "replicas": replicas, "disks": results }),
    })
}

/// Runs the test in a new subdirectory of `--dir`, and removes it if the test passes.
fn on_disk_of_dir(args: &TestArgs, backend: Backend) -> anyhow::Result<Summary> {
    let data = args.data_dir.as_deref();
    let kill = Kill::Shell { before: args.before_kill.as_deref(), after: args.after_kill.as_deref() };
    let summary = in_new_dir(args, backend, data, &kill)?;
    if let Some(data) = data {
        empty(data).with_context(|| format!("cannot empty {}", data.display()))?;
    }
    Ok(summary)
}

/// Runs the test with the node's data on a loop device whose power is cut.
fn on_loop_disk(args: &TestArgs, backend: Backend) -> anyhow::Result<Summary> {
    let folder = args.dir.join(format!("chronon-crash-test-{}-{backend}-disk", std::process::id()));
    let disk = LoopDisk::make(&folder)?;
    let summary = in_new_dir(args, backend, Some(disk.top()), &Kill::PowerCut(&disk))
        .with_context(|| format!("on the filesystem in {}", disk.image().display()))?;
    drop(disk);
    std::fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    Ok(summary)
}

fn in_new_dir(
    args: &TestArgs,
    backend: Backend,
    data: Option<&Path>,
    kill: &Kill<'_>,
) -> anyhow::Result<Summary> {
    let dir = args.dir.join(format!("chronon-crash-test-{}-{backend}", std::process::id()));
    let summary = rounds(args, backend, &dir, data, kill).with_context(|| {
        format!("{backend}, seed {}; the node's data and log are in {}", args.seed, dir.display())
    })?;
    std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    Ok(summary)
}

/// The results of all rounds on one disk backend.
struct Summary {
    backend: Backend,
    by_power_cut: bool,
    rounds: u64,
    acknowledged: u64,
    unacknowledged: Tally,
    damaged: u64,
    /// The number of times that the node reported a loss and was reformatted.
    told: u64,
    /// The number of writes acknowledged in those rounds. They could not be read back.
    unread: u64,
    took: Duration,
}

fn rounds(
    args: &TestArgs,
    backend: Backend,
    dir: &Path,
    data: Option<&Path>,
    kill: &Kill<'_>,
) -> anyhow::Result<Summary> {
    let began = Instant::now();
    let mut summary = Summary {
        backend,
        by_power_cut: args.power_cut,
        rounds: args.rounds,
        acknowledged: 0,
        unacknowledged: Tally::default(),
        damaged: 0,
        told: 0,
        unread: 0,
        took: Duration::ZERO,
    };
    clean(dir, data, args.setup.resolve()?)?;
    let mut notes = Notes::read(dir)?;
    // Corruption that the node tolerated may still be on its disk, and cause a loss together with
    // later corruption.
    let mut damages = Vec::new();
    for round in 1..=args.rounds {
        let place = || format!("round {round}");
        let mut draw = Draw::new(args.seed, round);
        let written = write(dir, backend, &mut draw, kill, &mut notes).with_context(place)?;
        summary.acknowledged += written;
        let damage = match args.fault {
            Some(damage) => {
                damage.apply(&data_dir(dir), notes.acknowledged_op(), &mut draw).with_context(place)?
            }
            None => None,
        };
        summary.damaged += u64::from(damage.is_some());
        let place = match &damage {
            Some(damage) => format!("round {round}, after damage to {}", damage.what),
            None => place(),
        };
        damages.extend(damage);
        match recover(dir, backend, &mut notes).with_context(|| place.clone())? {
            Recovered::All(tally) => {
                summary.unacknowledged.survived += tally.survived;
                summary.unacknowledged.gone += tally.gone;
            }
            Recovered::Reported(what) => {
                anyhow::ensure!(
                    damages.iter().any(|damage| damage.explains(&what)),
                    "{place}: the node lost data that the test did not damage: {what}"
                );
                summary.told += 1;
                summary.unread += written;
                damages.clear();
                clean(dir, data, notes.setup)?;
                notes = Notes::read(dir)?;
            }
        }
        if round % 10 == 0 {
            eprintln!(
                "{backend}: {round} of {} rounds, {} writes acknowledged",
                args.rounds, summary.acknowledged
            );
        }
    }
    summary.took = began.elapsed();
    Ok(summary)
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { backend, by_power_cut, rounds, acknowledged, unacknowledged, damaged, told, unread, took } =
            self;
        let killed = if *by_power_cut { "power cut" } else { "killed" };
        let lost = if *told == 0 { "none lost" } else { "no unreported loss" };
        write!(
            f,
            "{backend}: {killed} {rounds} times in {:.0} s; {acknowledged} writes acknowledged, {lost}, nothing invented; \
             of those in flight, {unacknowledged}",
            took.as_secs_f64()
        )?;
        if *damaged > 0 {
            write!(f, "; files damaged {damaged} times")?;
        }
        if *told > 0 {
            write!(
                f,
                "; {told} times the node reported the loss of damaged data and was reformatted: {unread} acknowledged \
                 writes were never read back"
            )?;
        }
        Ok(())
    }
}

impl Summary {
    fn as_json(&self) -> serde_json::Value {
        json!({
            "disk": self.backend.to_string(), "power_cut": self.by_power_cut, "rounds": self.rounds,
            "acknowledged": self.acknowledged,
            "survived": self.unacknowledged.survived, "gone": self.unacknowledged.gone,
            "damaged": self.damaged, "told": self.told, "unread": self.unread,
            "seconds": self.took.as_secs_f64(),
        })
    }
}

/// Prepares `dir`, which must be new, empty, or left by an earlier test. If `data` is given, the
/// node's data goes there: an earlier test's data is removed, and anything else is refused.
fn clean(dir: &Path, data: Option<&Path>, setup: Setup) -> anyhow::Result<()> {
    let was_test = Notes::remove_test(dir)?;
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    if let Some(data) = data {
        let data = data.canonicalize().with_context(|| format!("cannot find {}", data.display()))?;
        if was_test {
            empty(&data).with_context(|| format!("cannot empty {}", data.display()))?;
        }
        std::os::unix::fs::symlink(&data, data_dir(dir)).context("cannot link to the data directory")?;
    }
    setup.cluster(dir)?.format_all()?;
    Notes::new(setup).save(dir)
}

/// Removes the contents of a data directory, but not the directory, which may be a mount point.
fn empty(data: &Path) -> std::io::Result<()> {
    for entry in chronon_server::disk::contents(data)? {
        let path = entry?.path();
        if path.is_dir() { std::fs::remove_dir_all(path)? } else { std::fs::remove_file(path)? }
    }
    Ok(())
}

/// Runs the node under writes until it is killed. Returns the number of acknowledged writes.
fn write(
    dir: &Path,
    backend: Backend,
    draw: &mut Draw,
    kill: &Kill<'_>,
    notes: &mut Notes,
) -> anyhow::Result<u64> {
    let mut cluster = notes.setup.cluster(dir)?.on(backend);
    cluster.start_all()?;
    notes.begin_round();
    let written = match kill.moment(draw) {
        Moment::DuringStartup(delay) => {
            thread::sleep(delay);
            kill.before().map(|()| 0)
        }
        Moment::DuringWrites(delay) => {
            cluster.wait_ready(READY_WAIT)?;
            runs_on(&cluster, backend)?;
            work::write(&mut cluster, delay, kill, notes)
        }
    };
    drop(cluster);
    kill.after()?;
    notes.save(dir)?;
    written
}

/// Restarts the node, and compares its data with the notes.
fn recover(dir: &Path, backend: Backend, notes: &mut Notes) -> anyhow::Result<Recovered> {
    let mut cluster = notes.setup.cluster(dir)?.on(backend);
    notes.setup.majority(notes.round()).try_for_each(|index| cluster.start(index))?;
    match work::read(&mut cluster, READY_WAIT)? {
        Found::Values(values) => {
            runs_on(&cluster, backend)?;
            let tally = notes.judge(&values)?;
            notes.save(dir)?;
            Ok(Recovered::All(tally))
        }
        Found::Reported(what) => Ok(Recovered::Reported(what)),
    }
}

/// Fails if the node fell back from io_uring to threads, because the test would then not cover the
/// requested backend.
fn runs_on(cluster: &LocalCluster, backend: Backend) -> anyhow::Result<()> {
    if backend == Backend::IoUring {
        let process = (0..cluster.size()).find_map(|index| cluster.process(index));
        let folder = format!("/proc/{}/fd", process.context("the node is not running")?);
        let descriptors = std::fs::read_dir(&folder).with_context(|| format!("cannot list {folder}"))?;
        let mut files = descriptors.filter_map(|descriptor| std::fs::read_link(descriptor.ok()?.path()).ok());
        anyhow::ensure!(
            files.any(|file| file == Path::new("anon_inode:[io_uring]")),
            "the kernel refuses io_uring to the node, which runs on sync instead: test that with --disk sync"
        );
    }
    Ok(())
}

fn data_dir(dir: &Path) -> PathBuf {
    dir.join("node-1")
}

/// Time allowed for a node to become ready.
const READY_WAIT: Duration = Duration::from_secs(20);
