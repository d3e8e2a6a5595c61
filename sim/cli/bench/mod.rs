//! `chronon-sim bench`: measures the simulator's speed and memory use. It simulates three nodes at
//! 100 requests per simulated second, with all invariant checks (oracles) on.

mod checker;
mod core_share;
mod memory;

use std::time::Instant;

use clap::{Args, Subcommand};

use self::core_share::CoreShare;
use self::memory::peak_memory_mib;
use super::progress::Progress;
use crate::config::{Ahead, Asks, Setup};
use crate::run::{ALL_HELD, NOT_DETERMINISTIC, Report, Simulation};
use crate::scenario::{nodes_up_to, quiet_run};
use crate::standard::{Standard, StandardWorkload, simulation};
use crate::time::{SECOND, WorldTime};

/// Arguments of `bench`.
#[derive(Debug, Args)]
pub(super) struct BenchArgs {
    #[command(subcommand)]
    what: Option<Benchmark>,
    /// Simulated seconds. The other measurements scale with this value.
    #[arg(long, default_value_t = SECONDS_DEFAULT, value_parser = |text: &str| chronon_text::parse_seconds(text, 86_400))]
    seconds: u64,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Measure the linearizability checker on generated histories.
    ///
    /// Prints the time, the memory and the verdicts for each model and history size.
    Checker(checker::CheckerArgs),
}

/// Prints the measurements and returns the exit status.
pub(super) fn run(args: &BenchArgs, json: bool) -> Result<u8, String> {
    match &args.what {
        Some(Benchmark::Checker(checker_args)) => {
            if args.seconds != SECONDS_DEFAULT {
                eprintln!("warning: --seconds has no effect on `bench checker`; --histories sets its size");
            }
            checker::run(checker_args, json)
        }
        None => run_simulator(args.seconds, json),
    }
}

fn run_simulator(seconds: u64, json: bool) -> Result<u8, String> {
    let config = bench_config(seconds);
    let simulation = simulation();
    let report = simulation.run(config, None);
    // A fork draws the faults of the rest of the run, so the run must be long enough to have some.
    let forks = forks_a_second(&bench_config(seconds.max(2 * FORK_AT_SECONDS)))?;
    let Report { steps, simulated, tally, wall, .. } = &report;
    let wall = wall.as_secs_f64().max(1e-9);
    let steps_rate = *steps as f64 / wall;
    let time_rate = simulated.as_secs_f64() / wall;
    let requests = tally.committed as f64 / simulated.as_secs_f64();
    let memory = peak_memory_mib();
    let share_seeds = scaled(SHARE_SEEDS_MAX, seconds);
    let (quiet, seeds) = match shares(&simulation, seconds, share_seeds) {
        Ok(shares) => shares,
        Err(what) => {
            eprintln!("FAILED: {what}");
            return Ok(NOT_DETERMINISTIC);
        }
    };
    if json {
        println!(
            "{}",
            serde_json::json!({
                "type": "bench",
                "steps": steps,
                "steps_per_sec": steps_rate,
                "simulated_secs_per_sec": time_rate,
                "requests_per_simulated_sec": requests,
                "forks_per_sec": forks,
                "peak_memory_mib": memory,
                "core_share": quiet.fraction(),
                "core_share_of_seeds": seeds.fraction(),
                "share_seeds": share_seeds,
                "exit": report.exit_code(),
            })
        );
    } else {
        println!(
            "{steps_rate:.0} steps a second, {time_rate:.0} simulated seconds a second, {forks:.0} forks a second"
        );
        println!(
            "{steps} steps, {requests:.0} requests a simulated second, all oracles on (oracles check invariants; a fork is a copy of a running simulation)"
        );
        let percent = |share: CoreShare| 100.0 * share.fraction();
        println!(
            "share of CPU time spent in the simulated nodes' own code, as opposed to the simulator: \
             {:.0}% in this benchmark's workload, {:.0}% in the randomized runs of seeds 1 to {share_seeds}",
            percent(quiet),
            percent(seeds),
        );
        match memory {
            Some(mib) => println!("{mib} MiB of memory at most"),
            None => println!("memory: not available on this system"),
        }
    }
    if let Some(cause) = &report.cause {
        eprintln!("FAILED: {cause}");
        return Ok(report.exit_code());
    }
    Ok(ALL_HELD)
}

/// Scales a count of the default bench down to a bench of `seconds`, so that a short bench is
/// short.
fn scaled(count: u64, seconds: u64) -> u64 {
    (count * seconds / SECONDS_DEFAULT).clamp(1, count)
}

/// Measures the core's share of CPU time, in the bench run and in seeds 1 to `last_seed`.
fn shares(
    simulation: &Simulation<Standard, StandardWorkload>,
    seconds: u64,
    last_seed: u64,
) -> Result<(CoreShare, CoreShare), String> {
    let mut quiet = CoreShare::default();
    let mut seeds = CoreShare::default();
    let rounds = scaled(SHARE_ROUNDS_MAX, seconds);
    quiet.add(&bench_config(seconds.min(SHARE_SECONDS_MAX)), rounds)?;
    let mut progress = Progress::new("seeds", Some(last_seed));
    let measured = (1..=last_seed).try_for_each(|seed| {
        seeds.add(&simulation.config_of_seed(seed), rounds).map_err(|what| format!("seed {seed}: {what}"))?;
        progress.advance("measuring how much of the run time the nodes' own code takes".to_owned());
        Ok::<(), String>(())
    });
    progress.finish();
    measured?;
    Ok((quiet, seeds))
}

fn bench_config(seconds: u64) -> Setup {
    let mut config = quiet_run(&nodes_up_to(3), &["register"]);
    config.faults_ns = seconds * SECOND;
    config.asking = Asks::everything(8, &config.groups);
    config.clients.think_ns = 80 * crate::time::MILLISECOND;
    config.steps_max = u64::MAX;
    config
}

/// Measures how many times per second a running world can be cloned and forked.
fn forks_a_second(config: &Setup) -> Result<f64, String> {
    let mut world = simulation().new_world(config.clone(), false).map_err(|error| error.to_string())?;
    world.run_until(WorldTime::from_nanos(FORK_AT_SECONDS * SECOND));
    let began = Instant::now();
    let mut steps = 0;
    for branch in 1..=FORKS {
        let mut fork = world.clone();
        fork.fork(u64::from(branch), Ahead::Drawn);
        fork.step();
        steps += fork.steps();
    }
    assert!(steps >= world.steps(), "a forked run must continue from the step at which it was forked");
    Ok(f64::from(FORKS) / began.elapsed().as_secs_f64())
}

const FORKS: u32 = 1000;
const FORK_AT_SECONDS: u64 = 10;
const SECONDS_DEFAULT: u64 = 600;
const SHARE_SECONDS_MAX: u64 = 60;
const SHARE_SEEDS_MAX: u64 = 20;
const SHARE_ROUNDS_MAX: u64 = 3;

#[cfg(test)]
mod tests {
    use super::scaled;

    #[test]
    fn a_short_bench_measures_fewer_seeds_and_a_long_one_no_more_than_the_default() {
        assert_eq!([1, 60, 600, 86_400].map(|seconds| scaled(20, seconds)), [1, 2, 20, 20]);
    }
}
