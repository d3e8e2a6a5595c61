//! Merges the results of several swarms, such as the shards of one.

use std::fmt;
use std::path::{Path, PathBuf};

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::ranges::Ranges;
use super::record::{Record, program};
use super::results::{Header, Past, RESULTS, read};
use super::summary::Summary;
use crate::config::{Feature, profile_option};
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
    /// Seeds without a result, between the first and the last that the swarms of one scenario and
    /// protocol planned to run.
    pub gaps: Ranges,
    /// Seeds with more than one result.
    pub overlaps: Ranges,
    parts: Vec<Part>,
    series: Vec<Series>,
}

/// The results of one scenario, or of random clusters, under one `--consensus` and `--profile`. Results of
/// another series cannot fill its gaps.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Series {
    name: String,
    gaps: Ranges,
    /// False if a swarm has no seed count. It has gaps whenever its shards ran at different speeds.
    has_end: bool,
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
/// Runs of one seed with different `--consensus` options, profiles or scenarios are different runs, and all
/// count. Each swarm must be complete by itself: a shard of another one does not stand in for its own.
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
                .entry((record.seed, record.consensus, past.header.profile, &past.header.scenario))
                .or_insert((record, &past.path));
            if std::ptr::eq(first, record) {
                summary.add(record);
                continue;
            }
            twice.insert(record.seed);
            if first.trace != record.trace {
                differs(&mut summary, past.header.profile, (first, path), (record, &past.path));
            } else if first.exit == ALL_HELD && record.exit != ALL_HELD {
                // The traces are equal, but only this run's checks found the failure.
                summary.add_failure(record);
            }
        }
    }
    let covered = Ranges::of(results.keys().map(|(seed, ..)| *seed).collect::<SortedSet<_>>());
    let series = series_of(&pasts);
    let gaps = Ranges::union(series.iter().map(|series| &series.gaps));
    let parts = pasts
        .iter()
        .map(|Past { path, header, records, torn, .. }| Part {
            path: path.clone(),
            header: header.clone(),
            runs: records.len(),
            torn: *torn,
        })
        .collect();
    let mut merged = Merged { summary, parts, series, covered, gaps, overlaps: Ranges::of(twice) };
    merged.summary.missing = merged.missing();
    Ok(merged)
}

/// Returns true for the directory that `mkfs` leaves at the root of a volume, unless it holds
/// results.
fn is_lost_and_found(dir: &Path) -> bool {
    dir.ends_with("lost+found") && !dir.join(RESULTS).is_file()
}

/// Records a failure for two runs of one seed with different traces.
fn differs(summary: &mut Summary, profile: Option<Feature>, one: (&Record, &Path), other: (&Record, &Path)) {
    let (seed, [this, that]) = (one.0.seed, [one, other].map(|(run, path)| (&run.trace, path.display())));
    let what = format!("seed {seed} has trace {} in {}, and {} in {}", this.0, this.1, that.0, that.1);
    let cause = Cause::NotDeterministic { what, beside: None };
    let key = CauseKey { site: "results put together".to_owned(), ..cause.key() };
    let options = consensus_text::option(one.0.consensus) + &profile_option(profile);
    let replay = match one.0.replay.rsplit_once(" --trace").filter(|_| one.0.name.is_some()) {
        Some((command, options)) => format!("{command} --check-determinism{options}"),
        None => format!("{} replay {seed} --check-determinism{options}", program()),
    };
    summary.fail(key, seed, cause.to_string(), replay);
}

fn series_of(pasts: &[Past]) -> Vec<Series> {
    let mut members: SortedMap<_, Vec<&Past>> = SortedMap::new();
    for past in pasts {
        members
            .entry((&past.header.scenario, past.header.consensus, past.header.profile))
            .or_default()
            .push(past);
    }
    let series = members.values().map(|pasts| {
        let seeds = pasts.iter().flat_map(|past| &past.records).map(|record| record.seed);
        let covered = Ranges::of(seeds.collect::<SortedSet<_>>());
        let header = &pasts[0].header;
        Series {
            name: subject(header)
                + &consensus_text::option(header.consensus)
                + &profile_option(header.profile),
            gaps: span(pasts).map_or_else(Ranges::default, |(first, last)| covered.gaps(first, last)),
            has_end: pasts.iter().all(|past| past.header.seeds.is_some()),
        }
    });
    series.collect()
}

/// Names the clusters that a swarm ran. Its results identify a scenario only by a hash.
fn subject(header: &Header) -> String {
    header
        .scenario
        .as_ref()
        .map_or_else(|| "random clusters".to_owned(), |hash| format!("scenario {hash:.8}"))
}

/// Returns the first and last seed that any swarm planned to run. A swarm without a seed count ends
/// at its highest result.
fn span(pasts: &[&Past]) -> Option<(u64, u64)> {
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
        let swarms = self.swarms();
        let mut lacks = Vec::new();
        for (header, shards) in swarms.iter().filter(|(_, shards)| !shards.is_empty()) {
            let mut text = shards.join(", ");
            if swarms.len() > 1 || self.series.len() > 1 {
                text = format!("{text} of {} with {}", subject(header), header.arguments());
            }
            lacks.push(text);
        }
        if !lacks.is_empty() {
            return Some(format!("shards without results: {}", lacks.join("; ")));
        }
        for Series { name, gaps, .. } in
            self.series.iter().filter(|series| series.has_end && series.gaps.count() > 0)
        {
            let text = format!("{} ({gaps})", gaps.count());
            lacks.push(if self.series.len() > 1 { format!("{text} of {name}") } else { text });
        }
        (!lacks.is_empty()).then(|| format!("seeds without results: {}", lacks.join("; ")))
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
            "shards_missing": self.swarms().into_iter().flat_map(|(_, shards)| shards).collect::<Vec<_>>(),
        })
    }

    /// Returns the header of each sharded swarm, and its shards that have no results, as `I/N`.
    fn swarms(&self) -> Vec<(Header, Vec<String>)> {
        let mut swarms: Vec<(Header, u64, SortedSet<u64>)> = Vec::new();
        for part in &self.parts {
            let Some(shard) = part.header.shard else { continue };
            let mut swarm = part.header.clone();
            swarm.shard = None;
            // A shard that also checks determinism still runs the same seeds.
            swarm.check_determinism = false;
            match swarms.iter_mut().find(|(other, count, _)| *other == swarm && *count == shard.of) {
                Some((_, _, present)) => _ = present.insert(shard.index),
                None => swarms.push((swarm, shard.of, [shard.index].into_iter().collect())),
            }
        }
        let swarms = swarms.into_iter().map(|(header, count, present)| {
            let missing = (1..=count).filter(|index| !present.contains(index)).take(SHARDS_SHOWN_MAX);
            (header, missing.map(|index| format!("{index}/{count}")).collect())
        });
        swarms.collect()
    }

    /// Returns the short form, which has the summary's totals instead of all its statistics.
    pub(crate) fn brief(&self) -> impl fmt::Display {
        fmt::from_fn(|f| {
            self.write_parts(f)?;
            write!(f, "{}", self.summary.brief())
        })
    }

    fn write_parts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Part { path, header, runs, torn } in &self.parts {
            let torn = if *torn { ", last line incomplete" } else { "" };
            let seeds = plural(runs, "seed");
            writeln!(
                f,
                "{}: {seeds} of {} with {}{torn}",
                path.display(),
                subject(header),
                header.arguments()
            )?;
        }
        let Self { covered, gaps, overlaps, .. } = self;
        writeln!(f, "seeds covered: {} ({covered})", covered.count())?;
        writeln!(f, "gaps: {} ({gaps})", gaps.count())?;
        writeln!(f, "overlaps: {} ({overlaps})", overlaps.count())
    }
}

impl fmt::Display for Merged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_parts(f)?;
        write!(f, "{}", self.summary)
    }
}

/// Maximum number of missing shards listed.
const SHARDS_SHOWN_MAX: usize = 32;
