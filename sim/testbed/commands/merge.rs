//! The command `merge`.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;

use super::known::Known;
use super::news::News;
use super::system::System;
use crate::search::swarm::{Junit, RESULTS};
use crate::terminal::print;

/// Combine the results of swarm shards.
///
/// Prints the seeds covered, the gaps between them, and the failures grouped by cause. The exit
/// status is 14 if a shard has no results or a swarm is unfinished, unless a more
/// severe failure occurred. A seed with two results counts once; if they differ, it is a failure
/// (13).
///
/// Shards belong to one swarm if they have the same scenario, --start, --seeds, and options that change
/// runs. Several swarms can be merged, but each must be complete.
#[derive(Debug, Args)]
pub struct MergeArgs {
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

impl MergeArgs {
    pub(super) fn prepare_junit(&self, program: &str) -> Result<(), String> {
        let Some(path) = &self.junit else { return Ok(()) };
        let inputs = self.dirs.iter().map(|dir| dir.join(RESULTS)).chain(self.markdown.clone());
        Junit::prepare(path, program, &Vec::from_iter(inputs.chain(self.known.clone())))
    }

    /// Merges the results, prints them and returns the exit status.
    pub(super) fn run(&self, system: &impl System) -> Result<u8, String> {
        let known = self.known.as_deref().map(|path| Known::load(path, &system.marks())).transpose()?;
        let known = known.or_else(|| self.all_marks.then(Known::default));
        let merged = system.merge(&self.dirs)?;
        let coverage = &merged.merge.coverage;
        if system.is_json() {
            println!("{}\n{}", coverage.to_json(), merged.json);
        } else {
            print::verdicts(&format!(
                "{coverage}{}",
                if self.verbose { &merged.details } else { &merged.brief }
            ));
        }
        let news = match &known {
            Some(known) if self.all_marks || !known.marks.is_empty() => News::new(&merged, known),
            Some(known) => News::new(&merged, known).without_marks(),
            None => News::without_known(&merged),
        };
        if known.is_some() {
            println!("{}", if system.is_json() { news.to_json().to_string() } else { news.to_string() });
        }
        if let Some(path) = &self.markdown {
            append(path, &news.markdown())
                .map_err(|error| format!("--markdown {}: {error}", path.display()))?;
        }
        if let Some(path) = &self.junit {
            let mut junit = merged.merge.junit.clone();
            junit.excuse(|key| Some(known.as_ref()?.failure(key)?.why.clone()));
            let unreached = news.unreached();
            junit.write(path, &merged.program, merged.merge.verdicts.missing().or(unreached.as_deref()))?;
        }
        Ok(news.exit_code())
    }
}

fn append(path: &Path, text: &str) -> std::io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}
