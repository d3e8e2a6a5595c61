//! `chronon-sim merge`: combines the results files of several swarms.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use chronon_testbed::search::swarm::{Junit, RESULTS};
use clap::Args;

use crate::search::swarm::record::program;
use crate::search::swarm::{Known, News, merge};

/// Combine the results of swarm shards.
///
/// Prints the seeds covered, the gaps between them, and the failures grouped by cause. The exit
/// status is 14 if a shard has no results or a swarm is unfinished, unless a more
/// severe failure occurred. A seed with two results counts once; if they differ, it is a failure
/// (13).
///
/// Shards belong to one swarm if they have the same scenario, --start, --seeds, --consensus, --search and
/// --profile.
/// Several swarms can be merged, but each must be complete.
#[derive(Debug, Args)]
pub(super) struct MergeArgs {
    /// Directories that `swarm --out DIR` wrote. A volume's lost+found is skipped.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// TOML file of known failures and unreachable coverage marks.
    ///
    /// Known failures do not affect the exit status. A file that lists a mark implies --all-marks.
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Exit with 14 unless every coverage mark that --known does not list was reached.
    #[arg(long)]
    all_marks: bool,
    /// Append a Markdown report to FILE, such as a CI job summary.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Write a JUnit XML report, with a test case for each seed.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Print all statistics and the coverage marks that no run reached. JSON output always has
    /// them.
    #[arg(short, long)]
    verbose: bool,
}

/// Merges the results, prints them and returns the exit status.
pub(super) fn run(args: &MergeArgs, json: bool) -> Result<u8, String> {
    let known = args.known.as_deref().map(Known::load).transpose()?;
    let known = known.or_else(|| args.all_marks.then(Known::default));
    if let Some(path) = &args.junit {
        let inputs = args.dirs.iter().map(|dir| dir.join(RESULTS)).chain(args.markdown.clone());
        let inputs = inputs.chain(args.known.clone());
        Junit::prepare(path, program(), &Vec::from_iter(inputs))?;
    }
    let merged = merge(&args.dirs).map_err(|error| error.to_string())?;
    if json {
        println!("{}", merged.to_json());
        println!("{}", merged.summary.to_json());
    } else if args.verbose {
        super::print::verdicts(&merged.to_string());
    } else {
        super::print::verdicts(&merged.brief().to_string());
    }
    let news = match &known {
        Some(known) if args.all_marks || known.lists_marks() => News::new(&merged, known),
        Some(known) => News::new(&merged, known).without_marks(),
        None => News::without_known(&merged),
    };
    match (&known, json) {
        (Some(_), true) => println!("{}", news.to_json()),
        (Some(_), false) => println!("{news}"),
        (None, _) => {}
    }
    if let Some(path) = &args.markdown {
        append(path, &news.markdown()).map_err(|error| format!("--markdown {}: {error}", path.display()))?;
    }
    if let Some(path) = &args.junit {
        let mut junit = merged.junit.clone();
        junit.excuse(|key| Some(known.as_ref()?.failure(key)?.why.clone()));
        junit.write(path, program(), merged.missing().or_else(|| news.unreached()).as_deref())?;
    }
    Ok(news.exit_code())
}

fn append(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}
