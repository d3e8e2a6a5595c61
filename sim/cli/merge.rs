//! `chronon-sim merge`.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::search::swarm::{Known, News, merge};

/// Add up the results of shards: seeds covered, failures by cause.
///
/// Seeds without a result between the first and the last are named as gaps. Where a shard has no results, or a swarm of so
/// many seeds has not run them all, the exit status is 14 if nothing graver happened. A seed with two results counts once, and
/// is a failure (13) when they are not the same.
#[derive(Debug, Args)]
pub(super) struct MergeArgs {
    /// Directories that `swarm --out DIR` wrote. A volume's lost+found among them is skipped.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// What is known already, each with its reason: failures that do not count, and marks that no run can pass. Every
    /// other mark must have been reached, or the exit status is 14.
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Append what is new to FILE, in Markdown, for the page of a run in CI.
    #[arg(long, value_name = "FILE", requires = "known")]
    markdown: Option<PathBuf>,
}

/// Reads, adds up and prints; the exit status.
pub(super) fn run(args: &MergeArgs, json: bool) -> Result<u8, String> {
    let known = args.known.as_deref().map(Known::load).transpose()?;
    let merged = merge(&args.dirs).map_err(|error| error.to_string())?;
    if json {
        println!("{}", merged.to_json());
        println!("{}", merged.summary.to_json());
    } else {
        println!("{merged}");
    }
    let Some(known) = known else { return Ok(merged.exit_code()) };
    let news = News::new(&merged, &known);
    if json {
        println!("{}", news.to_json());
    } else {
        println!("{news}");
    }
    if let Some(path) = &args.markdown {
        append(path, &news.markdown()).map_err(|error| format!("--markdown {}: {error}", path.display()))?;
    }
    Ok(news.exit_code())
}

fn append(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}
