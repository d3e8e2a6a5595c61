//! `chronon-sim mutants --blind`: mutation testing with mechanical mutants that are drawn at random.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::Instant;

use chronon_testbed::terminal::jobs;
use clap::Args;

use crate::cli::interrupt::{self, INTERRUPTED};
use crate::run::ALL_HELD;
use crate::search::mutants::blind::{Campaign, Entry, Observer, Plan, Score};
use crate::search::mutants::{Ended, Tree};
use crate::search::results_file::{Results, ResultsError, read_json};
use crate::units::{parse_seed, plural, quoted};

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("mechanical").multiple(true).args(["blind", "site"]))]
pub(super) struct BlindArgs {
    /// Test N mechanical mutants, drawn at random from the core, the database and the broker, and print the score.
    ///
    /// Each flips a comparison, drops a statement or is off by one. All scenarios and --seeds seeds
    /// first run without a mutant. Each mutant then repeats the runs that reach it. The exit status
    /// is 0 whatever the score. N is at most 2000.
    #[arg(long, value_name = "N", conflicts_with_all = KNOWN_BUGS_ONLY)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=2000))]
    blind: Option<u16>,
    /// The seed of the draw [default: random, or that of the results to resume].
    #[arg(long, value_name = "SEED", requires = "blind", conflicts_with_all = KNOWN_BUGS_ONLY)]
    #[arg(value_parser = parse_seed)]
    draw: Option<u64>,
    /// Test this mechanical mutant, named as --blind prints it. It does not count for the score.
    #[arg(long, value_name = "FILE:LINE:COLUMN:OPERATOR", conflicts_with_all = KNOWN_BUGS_ONLY)]
    site: Vec<String>,
    /// Maximum number of runs per mechanical mutant [default: 24].
    #[arg(long, value_name = "N", requires = "mechanical", conflicts_with_all = KNOWN_BUGS_ONLY)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    runs: Option<u16>,
    /// Number of runs at a time, for mechanical mutants. Each may take 4 GiB [default: one per core].
    #[arg(long, value_name = "J", requires = "mechanical", conflicts_with_all = KNOWN_BUGS_ONLY)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

/// The options that both kinds of mutants take.
pub(super) struct Common<'a> {
    pub seeds: u64,
    pub out: Option<&'a Path>,
    pub resume: bool,
}

/// Prints the results of a campaign, and stores the new ones.
struct Printer {
    results: Option<Results>,
    seed: u64,
    score: Score,
    json: bool,
}

impl BlindArgs {
    pub(super) fn is_selected(&self) -> bool {
        self.blind.is_some() || !self.site.is_empty()
    }
}

/// Runs the campaign and returns the exit status.
pub(super) fn run(tree: &Tree, args: &BlindArgs, common: &Common<'_>, json: bool) -> Result<u8, String> {
    let began = Instant::now();
    if common.seeds > SEEDS_MAX {
        return Err(format!("--seeds {}: mechanical mutants take at most {SEEDS_MAX}", common.seeds));
    }
    let mut plan = Plan {
        tree: tree.hash().to_owned(),
        // 32 bits are short to type, and exact in every JSON parser.
        draw: args.draw.unwrap_or_else(|| RandomState::new().hash_one(()) >> 32),
        count: args.blind.map_or(0, usize::from),
        named: args.site.clone(),
        seeds: common.seeds,
        runs_max: args.runs.unwrap_or(RUNS_DEFAULT).into(),
    };
    let (results, past) = open(common, &mut plan, args.draw.is_some())?;
    if json {
        println!("{}", serde_json::to_string(&plan).expect("plain data is always JSON"));
    }
    let stop = interrupt::flag()?;
    let campaign = Campaign { tree, plan: &plan, past: &past, jobs: jobs(args.jobs), stop: &stop };
    let mut printer = Printer { results, seed: plan.draw, score: Score::default(), json };
    let complete = match campaign.run(&mut printer) {
        Ok(()) => true,
        Err(Ended::Failed(what)) => return Err(what),
        Err(Ended::Stopped | Ended::OutOfTime) => false,
    };
    let score = printer.score;
    let wall_secs = began.elapsed().as_secs_f64();
    if json {
        let summary = serde_json::json!({
            "type": "summary", "draw": plan.draw, "score": score, "complete": complete, "wall_secs": wall_secs,
        });
        println!("{summary}");
    } else if plan.count > 0 {
        println!("draw {}: {score}, in {wall_secs:.1} s", plan.draw);
    }
    if !complete {
        let remedy = if common.out.is_some() { "; continue with --resume" } else { "" };
        eprintln!("chronon-sim: stopped before the end{remedy}");
        return Ok(INTERRUPTED);
    }
    if !json {
        let program = campaign.program().display().to_string();
        println!("to search further for one mutant: CHRONON_MUTANT=NAME {} swarm", quoted(&program));
    }
    Ok(ALL_HELD)
}

/// Opens the results file, if `--out` is given, and returns its entries. Unless `has_seed`, `plan`
/// takes the seed of the draw from the file.
fn open(
    common: &Common<'_>,
    plan: &mut Plan,
    has_seed: bool,
) -> Result<(Option<Results>, Vec<Entry>), String> {
    let Some(dir) = common.out else { return Ok((None, Vec::new())) };
    let describe = |error: ResultsError| error.to_string();
    let (mut results, past) =
        Results::open(&dir.join(RESULTS), read_json::<Plan>, read_json).map_err(describe)?;
    let Some(past) = past else {
        results.begin(plan).map_err(describe)?;
        return Ok((Some(results), Vec::new()));
    };
    if !common.resume {
        return Err(describe(ResultsError::Exists { path: past.path }));
    }
    if !has_seed {
        plan.draw = past.header.draw;
    }
    if past.header != *plan {
        let Plan { count, draw, seeds, runs_max, named, .. } = &past.header;
        return Err(format!(
            "{}: these results are from another source tree or other options (--blind {count} --draw {draw} \
             --seeds {seeds} --runs {runs_max}, and {}); use another --out directory",
            past.path.display(),
            plural(named.len(), "named site")
        ));
    }
    results.go_on(&past).map_err(describe)?;
    Ok((Some(results), past.records))
}

impl Observer for Printer {
    fn stage(&mut self, what: &str) {
        eprintln!("chronon-sim: {what}");
    }

    fn entry(&mut self, entry: &Entry, is_new: bool) -> Result<(), Ended> {
        if let Some(results) = self.results.as_mut().filter(|_| is_new) {
            results.add(entry).map_err(|error| Ended::Failed(error.to_string()))?;
        }
        if let Entry::Mutant(verdict) = entry {
            self.score.add(verdict);
        }
        match entry {
            Entry::Baseline(run) => {
                if let Some(failure) = &run.failure {
                    eprintln!(
                        "chronon-sim: {} fails without a mutant and is left out: {}",
                        run.subject, failure.cause
                    );
                }
            }
            _ if self.json => {
                println!("{}", serde_json::to_string(entry).expect("plain data is always JSON"))
            }
            Entry::Draw(draw) if draw.mutants.is_empty() => {}
            Entry::Draw(draw) => println!(
                "draw {}: {} of {}, after replacing {} that did not compile",
                self.seed,
                draw.mutants.len(),
                plural(draw.sites, "site"),
                draw.replaced.len()
            ),
            Entry::Mutant(verdict) => println!("{verdict}"),
        }
        Ok(())
    }
}

/// The arguments that apply only to the known bugs of `sim/mutants/`.
const KNOWN_BUGS_ONLY: [&str; 5] = ["names", "consensus", "time", "exhaust", "shrink"];
/// The name of the results file in the `--out` directory.
const RESULTS: &str = "blind.jsonl";
const RUNS_DEFAULT: u16 = 24;
/// The baseline of every seed stays in memory.
const SEEDS_MAX: u64 = 10_000;

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{Common, Plan, open};
    use crate::cli::Cli;

    #[test]
    fn an_option_that_would_have_no_effect_is_refused() {
        let parse =
            |words: &str| Cli::try_parse_from(["chronon-sim", "mutants"].into_iter().chain(words.split(' ')));
        for words in
            ["--blind 5 --draw 0x7 --runs 3 --seeds 9 --site a", "--site a --site b --runs 3 --jobs 2"]
        {
            assert!(parse(words).is_ok(), "{words}");
        }
        for (words, expected) in [
            ("--blind 0", "1..=2000"),
            ("--draw 1", "--blind <N>"),
            ("--site a --draw 1", "--blind <N>"),
            ("--runs 3", "--blind <N>"),
            ("--jobs 2", "--blind <N>"),
            ("--blind 5 name", "cannot be used with"),
            ("--draw 1 name", "cannot be used with"),
            ("--blind 5 --for 1m", "cannot be used with"),
            ("--blind 5 --consensus raft", "cannot be used with"),
            ("--site a --exhaust", "cannot be used with"),
            ("--site a --shrink 1m --out d", "cannot be used with"),
        ] {
            let error = parse(words).expect_err(words).to_string();
            assert!(error.contains(expected), "{words} gives {error}");
        }
    }

    #[test]
    fn resuming_takes_the_draw_from_the_results_and_refuses_another_plan() {
        let dir = tempfile::tempdir().expect("a folder");
        let opened = |draw, seeds, has_seed, resume| {
            let mut plan =
                Plan { tree: "t".to_owned(), draw, count: 5, named: Vec::new(), seeds, runs_max: 3 };
            open(&Common { seeds, out: Some(dir.path()), resume }, &mut plan, has_seed).map(|_| plan.draw)
        };
        assert_eq!(opened(7, 10, false, false), Ok(7));
        assert!(opened(7, 10, true, false).is_err_and(|error| error.contains("--resume")));
        assert_eq!(opened(8, 10, false, true), Ok(7));
        assert!(opened(8, 10, true, true).is_err_and(|error| error.contains("--draw 7")));
        assert!(opened(7, 11, true, true).is_err_and(|error| error.contains("--seeds 10")));
    }
}
