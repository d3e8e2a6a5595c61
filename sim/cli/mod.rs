//! The command line: a contract, see `chronon-sim --help` and the exit statuses in [`crate::run`].

// The first: its macros are for all the others.
#[macro_use]
mod print;

mod bench;
mod bench_checker;
mod check;
mod core_share;
mod exhaust;
mod explain;
mod forks;
mod html;
mod interrupt;
mod list;
mod memory;
mod merge;
mod mutants;
mod progress;
mod shrink;
mod subject;
mod swarm;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use chronon_core::kernel::ChrApplication;
use clap::{Parser, Subcommand};

use crate::run::{ALL_HELD, Cause, Simulation, WRONG_USAGE, gravest};
use crate::scenario::{self, Scenario};
use crate::search::swarm::record::{self, Record};
use crate::standard;
use crate::time::WorldTime;
use crate::workload::Workload;
use subject::{Subject, What};

/// Simulates clusters of chronon nodes from seeds and scenarios, with faults, and judges what happens.
///
/// Exit status: 0 all held; 2 wrong usage or unreadable file; 10 a safety invariant broke; 11 no progress that
/// nothing excuses; 12 panic or halt; 13 not deterministic; 14 the run compared nothing, or is not what its scenario
/// expects; 15 gave up within its limits; of several the gravest: 10, 12, 11, 13, 14. 130 stopped by Ctrl-C and nothing
/// had failed; 141 nobody reads the output.
#[derive(Debug, Parser)]
#[command(name = "chronon-sim", version, max_term_width = 120)]
struct Cli {
    /// Print results as JSON Lines.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Runs(Runs),
    Mutants(mutants::MutantsArgs),
    /// Steps and simulated seconds a wall second, forks a second, memory; or the checker's time and memory.
    Bench(bench::BenchArgs),
}

/// What an application of one's own has as well.
#[derive(Debug, Subcommand)]
enum Runs {
    /// Run scenario files.
    Run {
        /// Scenario files, or directories of them.
        #[arg(required = true, value_name = "FILE|DIR")]
        paths: Vec<PathBuf>,
    },
    /// Run one seed or scenario file once more.
    Replay {
        #[command(flatten)]
        what: What,
        /// Go on in so many ways, branches 1 to K, and tell how many of them fail, and of what.
        #[arg(long, value_name = "K", requires = "fork_at", group = "ways")]
        #[arg(conflicts_with_all = ["trace", "check_determinism", "save", "html"])]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        futures: Option<u64>,
        /// Print everything that happens, a line a step.
        #[arg(long)]
        trace: bool,
        /// Run twice and report the first difference.
        #[arg(long, conflicts_with = "trace")]
        check_determinism: bool,
        /// Write configuration and fault plan as a scenario file, to be read and edited, before it runs.
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
        /// Write the run as a page to look at: who led, what failed, every message, and the broken promise.
        ///
        /// One file, for any browser, which needs no network. It opens at the failure; of a run of more than 200,000 steps it
        /// has the last ones.
        #[arg(long, value_name = "OUT.html", conflicts_with_all = ["trace", "check_determinism"])]
        html: Option<PathBuf>,
    },
    Swarm(swarm::SwarmArgs),
    /// The smallest run that still fails in the same way, as a scenario file.
    ///
    /// Exits with the status of the run that is left; 2 when there was nothing to shrink, and no file is written.
    Shrink(shrink::ShrinkArgs),
    /// A failing run in words: what happened, which promise it broke, which parts of it are needed.
    Explain(explain::ExplainArgs),
    Exhaust(exhaust::ExhaustArgs),
    Merge(merge::MergeArgs),
    /// Judge whether a recorded history is linearizable; --help shows what one looks like.
    Check(check::CheckArgs),
    /// What there is: protocols, workloads, faults, oracles, marks, scenarios.
    List {
        /// The keys of scenario files instead, table by table: what each takes, what holds without it, and what it is for.
        #[arg(long)]
        keys: bool,
    },
}

/// The same for an application of one's own.
#[derive(Debug, Parser)]
#[command(
    max_term_width = 120,
    about = "Simulates clusters that run this application, with faults, and judges what happens."
)]
struct OwnCli {
    /// Print results as JSON Lines.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Runs,
}

/// Runs the command that the arguments name.
pub fn main() -> ExitCode {
    main_with(std::env::args_os())
}

/// Runs `chronon-sim` with these arguments, of which the first is the program's name.
pub fn main_with(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let Cli { json, command } = Cli::parse_from(arguments);
    let simulation = standard::simulation();
    end(match command {
        Command::Runs(runs) => run_one(&simulation, runs, json),
        Command::Mutants(args) => mutants::run(&args, json),
        Command::Bench(args) => bench::run(&args, json),
    })
}

/// `swarm`, `replay`, `shrink` and `explain` for an application of one's own, for its `main` to call: `program` is how it is
/// called on a command line, and `arguments` are what follows that.
///
/// See `examples/seats.rs` for one.
pub fn main_of<A, W>(
    program: &'static str,
    arguments: impl IntoIterator<Item = OsString>,
    application: A,
    workload: W,
) -> ExitCode
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    record::PROGRAM.get_or_init(|| program);
    let arguments = std::iter::once(program.into()).chain(arguments);
    let OwnCli { json, command } = OwnCli::parse_from(arguments);
    end(run_one(&Simulation::new(application, workload), command, json))
}

fn end(result: Result<u8, String>) -> ExitCode {
    match result {
        Ok(code) => ExitCode::from(code),
        Err(message) => {
            eprintln!("{}: {message}", record::program());
            ExitCode::from(WRONG_USAGE)
        }
    }
}

fn run_one<A, W>(simulation: &Simulation<A, W>, command: Runs, json: bool) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    match command {
        Runs::Run { paths } => run(simulation, &paths, json),
        Runs::Replay { what, futures, .. } if let Some(fork) = what.fork_at.zip(futures) => {
            forks::run(simulation, &what, fork, json)
        }
        Runs::Replay { what, trace, check_determinism, save, html, .. } => {
            let subject = what.find(simulation)?;
            what.refuse_one_file_twice(&[("--save", save.as_deref()), ("--html", html.as_deref())])?;
            save_scenario(&subject, save.as_deref())?;
            match html {
                Some(path) => html::replay(simulation, subject, &path, json),
                None => Ok(replay(simulation, subject, trace, check_determinism, json)),
            }
        }
        Runs::Swarm(args) => swarm::run(simulation, &args, json),
        Runs::Shrink(args) => shrink::run(simulation, &args, json),
        Runs::Explain(args) => explain::run(simulation, &args, json),
        Runs::Exhaust(args) => exhaust::run(simulation, &args, json),
        Runs::Merge(args) => merge::run(&args, json),
        Runs::Check(args) => check::run(&args, json),
        Runs::List { keys: true } => Ok(list::print_keys(json)),
        Runs::List { keys: false } => Ok(list::print(simulation.kinds(), json)),
    }
}

fn run<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    paths: &[PathBuf],
    json: bool,
) -> Result<u8, String> {
    let mut files = Vec::new();
    for path in paths {
        files.extend(scenario::files_of(path)?);
    }
    // All files are read before any runs, so that a mistake in the last one shows at once.
    let load = |file| Scenario::load(file, simulation.kinds());
    let scenarios = files.iter().map(|file| load(file)).collect::<Result<Vec<_>, _>>()?;
    let mut codes = Vec::new();
    for (file, scenario) in files.iter().zip(&scenarios) {
        let report = scenario.judge(simulation.run_and_confirm(scenario.config.clone()));
        tell_record(&Record::of_scenario(&report, &scenario.name, &file.display().to_string()), json);
        codes.push(report.exit_code());
    }
    let failed = codes.iter().filter(|code| **code != ALL_HELD).count();
    if !json {
        println!("{} scenarios, {failed} failed", codes.len());
    }
    Ok(gravest(codes))
}

fn replay<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    subject: Subject,
    trace: bool,
    check_determinism: bool,
    json: bool,
) -> u8 {
    let config = subject.config.clone();
    let report = if check_determinism {
        simulation.check_determinism(config)
    } else if trace {
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        let mut tell = |line: &str| print::line(&mut out, format_args!("{line}"));
        let report = simulation.run(config.clone(), Some(&mut tell));
        print::end_unless(out.flush());
        simulation.confirm(report, config)
    } else {
        simulation.run_and_confirm(config)
    };
    let report = subject.judge(report);
    let record = subject.record(&report);
    tell_record(&record, json);
    if check_determinism && !json && !matches!(report.cause, Some(Cause::NotDeterministic { .. })) {
        println!("  deterministic: two runs went the same way, step by step");
    }
    record.exit
}

/// Writes what `replay` was asked to run, if a file is named.
fn save_scenario(subject: &Subject, save: Option<&Path>) -> Result<(), String> {
    let Some(path) = save else { return Ok(()) };
    let text = scenario::text_of(&subject.name, &subject.config) + &subject.expectations();
    std::fs::write(path, text).map_err(|error| format!("--save {}: {error}", path.display()))
}

/// Threads: one a core when nobody says how many.
fn jobs(asked: Option<u16>) -> usize {
    asked.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from)
}

/// One run's verdict, and when it failed the line that replays it.
fn tell_record(record: &Record, json: bool) {
    if json {
        println!("{}", record.to_line());
        return;
    }
    let Record { seed, steps, tally, nodes, groups, trace, wall_us, .. } = record;
    let name = record.name.clone().unwrap_or_else(|| format!("seed {seed}"));
    let (simulated, wall) = (WorldTime::from_nanos(record.simulated_ns), *wall_us as f64 / 1e6);
    let verdict = match (&record.cause, &record.stall) {
        (Some(_), _) => "FAILED",
        (None, Some(_)) => "held, stalled",
        (None, None) => "held",
    };
    let name = chronon_text::escape_line(&name);
    println!(
        "{verdict} {name}: {nodes} nodes, {groups} groups, {:.1} s simulated in {wall:.3} s, {steps} steps, {} \
         operations, {} view changes, trace {trace:.8}",
        simulated.as_secs_f64(),
        tally.committed,
        tally.view_changes,
    );
    if let Some(cause) = &record.cause {
        println!("  {simulated}: {cause}");
        println!("  replay: {}", record.replay);
    }
    if let Some(stall) = &record.stall {
        println!("  stalled, which beyond_budget allows: {stall}");
    }
    record.deviations.iter().take(DEVIATIONS_SHOWN).for_each(|deviation| println!("  {deviation}"));
    let more = record.deviations.len().saturating_sub(DEVIATIONS_SHOWN);
    if more > 0 {
        println!("  and {more} more faults that were not carried out as planned; --json names them all");
    }
    record.idle_changes.iter().for_each(|idle| println!("  {idle}"));
}

/// Faults of a scenario that were not carried out as planned and are named.
const DEVIATIONS_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{Cli, Command, Runs, standard};

    fn refused(arguments: &[&str]) -> String {
        let all = ["chronon-sim"].iter().chain(arguments);
        match Cli::try_parse_from(all) {
            Ok(cli) => panic!("accepted: {cli:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn wrong_arguments_are_named_with_what_is_allowed() {
        let cases: [(&[&str], &str); 12] = [
            (&["swarm", "--start", "0xzz"], "`0xzz` is not a seed"),
            (&["swarm", "--for", "10"], "`10` is not a span"),
            (&["swarm", "--shard", "3/2"], "`3/2` is not a shard"),
            (&["swarm", "--jobs", "0"], "1..=1024"),
            (&["swarm", "--seeds", "5", "--for", "1s"], "cannot be used with"),
            (&["swarm", "--seeds", "0"], "0 is not in 1.."),
            (&["swarm", "--resume"], "--out <DIR>"),
            (&["merge"], "<DIR>..."),
            (&["replay", "3", "--fork-at", "9"], "--branch <B>|--futures <K>"),
            (&["shrink", "3", "--fork-at", "9", "-o", "a.toml"], "--branch <B>"),
            (&["replay", "3", "--fork-at", "9", "--futures", "9", "--trace"], "cannot be used with"),
            (&["run"], "<FILE|DIR>..."),
        ];
        for (arguments, expected) in cases {
            let error = refused(arguments);
            assert!(error.contains(expected), "{arguments:?} gives {error}");
        }
    }

    #[test]
    fn a_swarm_needs_no_arguments() {
        let cli = Cli::try_parse_from(["chronon-sim", "swarm"]).expect("a swarm");
        let Command::Runs(Runs::Swarm(args)) = cli.command else { panic!("a swarm") };
        assert_eq!((args.start, args.seeds, args.time), (None, None, None));
    }

    #[test]
    fn a_file_that_is_read_is_not_written_and_none_is_written_twice() {
        let folder = tempfile::tempdir().expect("a folder");
        let [read, page] = ["a.toml", "a.html"].map(|name| folder.path().join(name));
        std::fs::write(&read, "").expect("a file");
        let other_name = folder.path().join(".").join("a.toml");
        let cli = Cli::try_parse_from(["chronon-sim".as_ref(), "replay".as_ref(), read.as_os_str()]);
        let Command::Runs(Runs::Replay { what, .. }) = cli.expect("a replay").command else {
            panic!("a replay")
        };
        let refused =
            |save, html| what.refuse_one_file_twice(&[("--save", save), ("--html", html)]).unwrap_err();
        assert!(
            refused(Some(other_name.as_path()), None).contains("this is what is read; name another file")
        );
        assert!(refused(None, Some(read.as_path())).starts_with("--html "));
        assert!(refused(Some(page.as_path()), Some(page.as_path())).contains("--save writes there as well"));
        assert_eq!(what.refuse_one_file_twice(&[("--save", None), ("--html", Some(&page))]), Ok(()));
    }

    #[test]
    fn replay_takes_a_seed_or_a_file_and_says_what_it_could_not_read() {
        let simulation = standard::simulation();
        let replayed = |what| {
            let cli = Cli::try_parse_from(["chronon-sim", "replay", what]).expect("a replay");
            let Command::Runs(Runs::Replay { what, .. }) = cli.command else { panic!("a replay") };
            what.find(&simulation)
        };
        assert_eq!(replayed("0x11").expect("a seed").config.seed, 17);
        let error = replayed("17x").expect_err("no seed and no file");
        assert!(error.contains("`17x` is not a seed") && error.contains("no such file"), "{error}");
        let error = replayed("no/such.toml").expect_err("no such file");
        assert!(error.starts_with("no/such.toml: "), "{error}");
    }
}
