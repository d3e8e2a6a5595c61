//! Merges the results of several swarms, such as the shards of one.

use std::fmt;
use std::path::{Path, PathBuf};

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::ranges::Ranges;
use super::record::{Record, program};
use super::results::{Header, Past, RESULTS, read};
use super::summary::Summary;
use crate::run::{ALL_HELD, Cause, CauseKey};
use crate::search::consensus_text;
use crate::search::results_file::ResultsError;
use crate::units::plural;

/// The merged results of several swarms.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Merged {
    /// The summary, which counts each seed once.
    pub summary: Summary,
    /// Seeds with a result.
    pub covered: Ranges,
    /// Seeds without a result, between the first and the last that any swarm planned to run.
    pub gaps: Ranges,
    /// Seeds with more than one result.
    pub overlaps: Ranges,
    parts: Vec<Part>,
}

/// One results file.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Part {
    path: PathBuf,
    header: Header,
    runs: usize,
    torn: bool,
}

/// Reads the results in each of `dirs` and merges them.
///
/// A seed with several results counts once if their traces are equal, and is a failure otherwise. A
/// directory named `lost+found` without readable results is skipped: `merge /results/*` names it on
/// an ext4 volume, where only root may read it.
///
/// Runs of one seed with different `--consensus` options or scenarios are different runs, and all
/// count.
///
/// # Errors
/// [`ResultsError`] if a directory has no results or an invalid line, or if the results come from
/// different builds.
pub fn merge(dirs: &[impl AsRef<Path>]) -> Result<Merged, ResultsError> {
    let mut pasts: Vec<Past> = Vec::new();
    for dir in dirs {
        let dir = dir.as_ref();
        if is_lost_and_found(dir) {
            continue;
        }
        let past = read(dir)?.ok_or_else(|| ResultsError::Missing { dir: dir.to_owned() })?;
        if let Some(first) = pasts.first().filter(|first| first.header.program != past.header.program) {
            let named = |past: &Past| (past.path.clone(), past.header.program.clone());
            return Err(ResultsError::Programs { one: named(first), other: named(&past) });
        }
        pasts.push(past);
    }
    if let Some(dir) = dirs.first().filter(|_| pasts.is_empty()) {
        return Err(ResultsError::Missing { dir: dir.as_ref().to_owned() });
    }
    let mut summary = Summary::default();
    let mut results: SortedMap<_, (&Record, &Path)> = SortedMap::new();
    let mut twice = SortedSet::new();
    for past in &pasts {
        for record in &past.records {
            let (first, path) = *results
                .entry((record.seed, record.consensus, &past.header.scenario))
                .or_insert((record, &past.path));
            if std::ptr::eq(first, record) {
                summary.add(record);
                continue;
            }
            twice.insert(record.seed);
            if first.trace != record.trace {
                differs(&mut summary, (first, path), (record, &past.path));
            } else if first.exit == ALL_HELD && record.exit != ALL_HELD {
                // The traces are equal, but only this run's checks found the failure.
                summary.add_failure(record);
            }
        }
    }
    let covered = Ranges::of(results.keys().map(|(seed, ..)| *seed).collect::<SortedSet<_>>());
    let gaps = span(&pasts).map_or_else(Ranges::default, |(first, last)| covered.gaps(first, last));
    let parts = pasts
        .iter()
        .map(|Past { path, header, records, torn, .. }| Part {
            path: path.clone(),
            header: header.clone(),
            runs: records.len(),
            torn: *torn,
        })
        .collect();
    let mut merged = Merged { summary, parts, covered, gaps, overlaps: Ranges::of(twice) };
    merged.summary.missing = merged.missing();
    Ok(merged)
}

/// Returns true for the directory that `mkfs` leaves at the root of a volume, unless it holds
/// results.
fn is_lost_and_found(dir: &Path) -> bool {
    dir.ends_with("lost+found") && !dir.join(RESULTS).is_file()
}

/// Records a failure for two runs of one seed with different traces.
fn differs(summary: &mut Summary, one: (&Record, &Path), other: (&Record, &Path)) {
    let (seed, [this, that]) = (one.0.seed, [one, other].map(|(run, path)| (&run.trace, path.display())));
    let what = format!("seed {seed} has trace {} in {}, and {} in {}", this.0, this.1, that.0, that.1);
    let cause = Cause::NotDeterministic { what, beside: None };
    let key = CauseKey { site: "results put together".to_owned(), ..cause.key() };
    let consensus = consensus_text::option(one.0.consensus);
    let replay = match one.0.replay.rsplit_once(" --trace").filter(|_| one.0.name.is_some()) {
        Some((command, options)) => format!("{command} --check-determinism{options}"),
        None => format!("{} replay {seed} --check-determinism{consensus}", program()),
    };
    summary.fail(key, seed, cause.to_string(), replay);
}

/// Returns the first and last seed that any swarm planned to run. A swarm without a seed count ends
/// at its highest result.
fn span(pasts: &[Past]) -> Option<(u64, u64)> {
    let first = pasts.iter().map(|past| past.header.start).min()?;
    let last = pasts.iter().filter_map(|Past { header, records, .. }| match header.seeds {
        Some(seeds) => Some(header.start.saturating_add(seeds.saturating_sub(1))),
        None => records.iter().map(|record| record.seed).max(),
    });
    Some((first, last.max()?))
}

impl Merged {
    /// Returns the exit status of the most severe failure. Missing results count as
    /// [`NOTHING_COMPARED`](crate::run::NOTHING_COMPARED).
    pub fn exit_code(&self) -> u8 {
        self.summary.exit_code()
    }

    /// Describes the planned shards or seeds that have no results.
    pub(super) fn missing(&self) -> Option<String> {
        let shards = self.shards_missing();
        if !shards.is_empty() {
            return Some(format!("shards without results: {}", shards.join(", ")));
        }
        // A swarm without a seed count has gaps whenever its shards ran at different speeds.
        let has_end = self.parts.iter().all(|part| part.header.seeds.is_some());
        let count = self.gaps.count();
        (has_end && count > 0).then(|| format!("seeds without results: {count} ({})", self.gaps))
    }

    /// Returns the merge as a JSON object, without the summary.
    pub fn to_json(&self) -> serde_json::Value {
        let ranges = |ranges: &Ranges| ranges.iter().map(|(first, last)| [first, last]).collect::<Vec<_>>();
        let parts: Vec<_> = self
            .parts
            .iter()
            .map(|Part { path, header, runs, torn }| {
                serde_json::json!({ "file": path, "swarm": header, "runs": runs, "torn": torn })
            })
            .collect();
        serde_json::json!({
            "type": "merge",
            "parts": parts,
            "covered": ranges(&self.covered),
            "gaps": ranges(&self.gaps),
            "overlaps": ranges(&self.overlaps),
            "shards_missing": self.shards_missing(),
        })
    }

    /// Returns the shards, as `I/N`, that the headers imply but that have no results.
    fn shards_missing(&self) -> Vec<String> {
        let mut shards: SortedMap<u64, SortedSet<u64>> = SortedMap::new();
        for shard in self.parts.iter().filter_map(|part| part.header.shard) {
            shards.entry(shard.of).or_default().insert(shard.index);
        }
        let missing = |(of, there): (&u64, &SortedSet<u64>)| -> Vec<String> {
            let missing = (1..=*of).filter(|index| !there.contains(index));
            missing.take(SHARDS_SHOWN_MAX).map(|index| format!("{index}/{of}")).collect()
        };
        shards.iter().flat_map(missing).collect()
    }
}

impl fmt::Display for Merged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Part { path, header, runs, torn } in &self.parts {
            let torn = if *torn { ", last line incomplete" } else { "" };
            writeln!(f, "{}: {} of {}{torn}", path.display(), plural(runs, "seed"), header.arguments())?;
        }
        let Self { covered, gaps, overlaps, .. } = self;
        writeln!(f, "seeds covered: {} ({covered})", covered.count())?;
        writeln!(f, "gaps: {} ({gaps})", gaps.count())?;
        writeln!(f, "overlaps: {} ({overlaps})", overlaps.count())?;
        write!(f, "{}", self.summary)
    }
}

/// Maximum number of missing shards listed.
const SHARDS_SHOWN_MAX: usize = 32;
