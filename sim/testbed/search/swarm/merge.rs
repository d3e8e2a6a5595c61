//! Merges the results of several swarms, such as the shards of one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::header::{Header, RESULTS, UNFINISHED};
use super::junit::Junit;
use super::ranges::Ranges;
use super::record::{Failed, RunRecord};
use super::verdicts::Verdicts;
use crate::exit::{CauseKey, NOT_DETERMINISTIC};
use crate::search::results_file::{Past, ResultsError};
use crate::units::plural;

/// The merged results of several swarms.
#[derive(Debug, PartialEq)]
pub struct Merge {
    pub coverage: Coverage,
    pub verdicts: Verdicts,
    pub junit: Junit,
}

/// The files of a merge, and the seeds that they have and lack.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Coverage {
    /// Seeds with a result.
    pub covered: Ranges,
    /// Seeds without a result, between the first and the last that the swarms of one scenario and
    /// set of options planned to run.
    pub gaps: Ranges,
    /// Seeds with more than one result.
    pub overlaps: Ranges,
    parts: Vec<Part>,
    series: Vec<Series>,
}

/// The results of one scenario, or of random clusters, under one set of options. Results of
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
    /// The header as the file has it.
    stored_header: serde_json::Value,
    seeds: Ranges,
    runs: usize,
    torn: bool,
    /// True if the file [`UNFINISHED`] is beside it.
    has_marker: bool,
}

/// Reads the results in each of `dirs` and merges them. `count` gets each distinct run once.
///
/// A seed with several results counts once if their traces are equal, and is a failure otherwise. Runs of
/// one seed with different options or scenarios are different runs.
pub fn merge<H: Serialize, R: RunRecord>(
    dirs: &[impl AsRef<Path>],
    read: impl Fn(&Path) -> Result<Option<Past<H, R>>, ResultsError>,
    outline: fn(&H) -> Header,
    count: &mut dyn FnMut(&R),
) -> Result<Merge, ResultsError> {
    let mut parts: Vec<Part> = Vec::new();
    let mut records_of_parts = Vec::new();
    for dir in dirs.iter().map(AsRef::as_ref).filter(|dir| !is_lost_and_found(dir)) {
        let past = read(dir)?.ok_or_else(|| ResultsError::Missing { dir: dir.to_owned() })?;
        let part = Part {
            path: past.path,
            header: outline(&past.header),
            stored_header: serde_json::json!(past.header),
            seeds: Ranges::of(past.records.iter().map(R::seed).collect::<BTreeSet<_>>()),
            runs: past.records.len(),
            torn: past.torn,
            has_marker: dir.join(UNFINISHED).exists(),
        };
        if let Some(first) = parts.first().filter(|first| first.header.program != part.header.program) {
            let named = |part: &Part| (part.path.clone(), part.header.program.clone());
            return Err(ResultsError::Programs { one: named(first), other: named(&part) });
        }
        parts.push(part);
        records_of_parts.push(past.records);
    }
    if let Some(dir) = dirs.first().filter(|_| parts.is_empty()) {
        return Err(ResultsError::Missing { dir: dir.as_ref().to_owned() });
    }
    let mut verdicts = Verdicts::default();
    let mut junit = Junit::default();
    let mut firsts = BTreeMap::new();
    let mut twice = BTreeSet::new();
    for (part, records) in parts.iter().zip(&records_of_parts) {
        for record in records {
            let first = *firsts.entry((record.seed(), part.series())).or_insert((record, part));
            if std::ptr::eq(first.0, record) {
                count(record);
                verdicts.add(record);
                junit.add(record);
                continue;
            }
            twice.insert(record.seed());
            if let Some(failed) = further_failure(first, (record, part)) {
                junit.add_case(record, Some(failed.clone()));
                verdicts.fail(record.seed(), failed);
            }
        }
    }
    let series = series_of(&parts);
    let coverage = Coverage {
        covered: Ranges::union(parts.iter().map(|part| &part.seeds)),
        gaps: Ranges::union(series.iter().map(|series| &series.gaps)),
        overlaps: Ranges::of(twice),
        parts,
        series,
    };
    verdicts.missing = coverage.missing();
    Ok(Merge { coverage, verdicts, junit })
}

impl Part {
    /// Returns true if a swarm without a seed count ended early. Any other swarm then leaves a gap.
    fn is_unfinished(&self) -> bool {
        self.header.seeds.is_none() && (self.has_marker || self.runs == 0)
    }

    /// Returns the key of the part's [`Series`].
    fn series(&self) -> (Option<&str>, &str) {
        (self.header.scenario.as_deref(), &self.header.options)
    }
}

/// Returns true for the directory that `mkfs` leaves at the root of a volume, unless it holds
/// results.
fn is_lost_and_found(dir: &Path) -> bool {
    dir.ends_with("lost+found") && !dir.join(RESULTS).is_file()
}

/// Returns the failure that a second result of one seed adds to the first.
fn further_failure<R: RunRecord>(
    (first, first_part): (&R, &Part),
    (second, second_part): (&R, &Part),
) -> Option<Failed> {
    let Some((one, other)) = first.trace().zip(second.trace()).filter(|(one, other)| one != other) else {
        // Only the checks of the second run may have found a failure.
        return second.failed().filter(|_| first.failed().is_none());
    };
    let kind = "not deterministic".to_owned();
    let cause = format!(
        "{kind}: two runs of the same seed differ: seed {} has trace {one} in {}, and {other} in {}",
        first.seed(),
        first_part.path.display(),
        second_part.path.display()
    );
    let key = CauseKey { exit: NOT_DETERMINISTIC, kind, site: "results put together".to_owned() };
    Some(Failed { key, cause, replay: first.replay_twice(&first_part.header.options), verdict: None })
}

fn series_of(parts: &[Part]) -> Vec<Series> {
    let mut members: BTreeMap<_, Vec<&Part>> = BTreeMap::new();
    for part in parts {
        members.entry(part.series()).or_default().push(part);
    }
    let series = members.values().map(|parts| {
        let covered = Ranges::union(parts.iter().map(|part| &part.seeds));
        let header = &parts[0].header;
        Series {
            name: header.subject() + &header.options,
            gaps: span(parts).map_or_else(Ranges::default, |(first, last)| covered.gaps(first, last)),
            has_end: parts.iter().all(|part| part.header.seeds.is_some()),
        }
    });
    series.collect()
}

/// Returns the first and last seed that any swarm planned to run. A swarm without a seed count ends
/// at its highest result.
fn span(parts: &[&Part]) -> Option<(u64, u64)> {
    let first = parts.iter().map(|part| part.header.start).min()?;
    let last = parts.iter().filter_map(|Part { header, seeds, .. }| match header.seeds {
        Some(count) => Some(header.start.saturating_add(count.saturating_sub(1))),
        None => seeds.iter().map(|(_, last)| last).max(),
    });
    Some((first, last.max()?))
}

impl Coverage {
    /// Describes the planned shards or seeds that have no results.
    fn missing(&self) -> Option<String> {
        let swarms = self.swarms();
        let mut lacks = Vec::new();
        for (header, shards) in swarms.iter().filter(|(_, shards)| !shards.is_empty()) {
            let mut text = shards.join(", ");
            if swarms.len() > 1 || self.series.len() > 1 {
                text = format!("{text} of {} with {}", header.subject(), header.arguments());
            }
            lacks.push(text);
        }
        if !lacks.is_empty() {
            return Some(format!("shards without results: {}", lacks.join("; ")));
        }
        let unfinished = self.parts.iter().filter(|part| part.is_unfinished());
        let files = Vec::from_iter(unfinished.map(|part| part.path.display().to_string()));
        if !files.is_empty() {
            return Some(format!(
                "unfinished swarms: {}; continue with --resume and --for",
                files.join(", ")
            ));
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
            .map(|Part { path, stored_header, runs, torn, .. }| {
                serde_json::json!({ "file": path, "swarm": stored_header, "runs": runs, "torn": torn })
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
        let mut swarms: Vec<(Header, u64, BTreeSet<u64>)> = Vec::new();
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
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Part { path, header, runs, torn, .. } in &self.parts {
            let torn = if *torn { ", last line incomplete" } else { "" };
            let seeds = plural(runs, "seed");
            writeln!(
                f,
                "{}: {seeds} of {} with {}{torn}",
                path.display(),
                header.subject(),
                header.arguments()
            )?;
        }
        let Self { covered, gaps, overlaps, .. } = self;
        writeln!(f, "seeds covered: {} ({covered})", covered.count())?;
        writeln!(f, "gaps: {} ({gaps})", gaps.count())?;
        writeln!(f, "overlaps: {} ({overlaps})", overlaps.count())
    }
}

/// Maximum number of missing shards listed.
const SHARDS_SHOWN_MAX: usize = 32;
