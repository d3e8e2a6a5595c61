//! Statistics of many runs, and their failures grouped by cause.

use std::fmt::{self, Write};

use chronon_core::collections::sorted::{Order as _, SortedMap};

use super::record::Record;
use super::record::is_custom;
use crate::config::OPERATIONS_MIN;
use crate::oracle::{Counts, GIVEN_UP};
use crate::record::marks::{AnyMark, MarkTally};
use crate::record::tally::Tally;
use crate::record::usage::UsageTally;
use crate::run::{CauseKey, NOTHING_COMPARED, gravest, gravity};
use crate::units::plural;

/// The summary of a swarm, or of several shards of one. `Display` prints all statistics.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Summary {
    runs: u64,
    failures: SortedMap<CauseKey, Failures>,
    simulated_ns: Vec<u64>,
    simulated_sum_ns: u128,
    committed: Vec<u64>,
    wall_us: Vec<u64>,
    steps: Vec<u64>,
    groups: Vec<u64>,
    nodes: Vec<u64>,
    tally: Tally,
    counts: Counts,
    /// Number of runs in which each invariant compared something.
    comparing: SortedMap<String, u64>,
    marks: MarkTally,
    usage: UsageTally,
    /// A description of the planned shards or seeds that have no results.
    pub(super) missing: Option<String>,
}

/// The failures of one cause.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Failures {
    count: u64,
    /// The lowest failing seeds, each with its message and replay command. They do not depend on
    /// the order of the runs.
    first: SortedMap<u64, (String, String)>,
}

impl Summary {
    /// Adds a run. Returns true if it failed with a new cause.
    pub fn add(&mut self, record: &Record) -> bool {
        self.runs += 1;
        self.simulated_ns.push(record.simulated_ns);
        self.simulated_sum_ns += u128::from(record.simulated_ns);
        self.committed.push(record.tally.committed);
        self.wall_us.push(record.wall_us);
        self.steps.push(record.steps);
        self.groups.push(record.groups);
        self.nodes.push(u64::from(record.nodes));
        self.tally.merge(&record.tally);
        self.counts.merge(&record.compared);
        for (invariant, count) in record.compared.iter().filter(|(invariant, _)| *invariant != GIVEN_UP) {
            *self.comparing.entry(invariant.to_owned()).or_default() += u64::from(count > 0);
        }
        self.marks.add(&record.marks);
        self.usage.add(&record.usage);
        self.add_failure(record)
    }

    /// Adds the failure of a run that is already counted. Returns true if its cause is new.
    pub(super) fn add_failure(&mut self, record: &Record) -> bool {
        let Some(key) = record.key() else { return false };
        let cause = record.cause.clone().unwrap_or_default();
        self.fail(key, record.seed, cause, record.replay.clone())
    }

    /// Adds a failure, which may involve several runs. Returns true if its cause is new.
    pub(super) fn fail(&mut self, key: CauseKey, seed: u64, cause: String, replay: String) -> bool {
        let failures = self.failures.entry(key).or_default();
        failures.count += 1;
        failures.first.insert(seed, (cause, replay));
        if failures.first.len() > SEEDS_SHOWN_MAX {
            failures.first.pop_last();
        }
        failures.count == 1
    }

    /// Returns the number of runs.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the number of failures.
    pub fn failed(&self) -> u64 {
        self.failures.values().map(|failures| failures.count).sum()
    }

    /// Returns the number of faults that were planned but not injected.
    pub(crate) fn faults_skipped(&self) -> u64 {
        self.tally.spared.values().sum()
    }

    /// Returns the total simulated time in seconds.
    pub fn simulated_secs(&self) -> f64 {
        self.simulated_sum_ns as f64 / 1e9
    }

    /// Returns the exit status of the most severe failure. No runs, or missing results, count as
    /// [`NOTHING_COMPARED`].
    pub fn exit_code(&self) -> u8 {
        let is_whole = self.runs > 0 && self.missing.is_none();
        let failures = self.failures.keys().map(|key| key.exit);
        gravest(failures.chain((!is_whole).then_some(NOTHING_COMPARED)))
    }

    /// Returns the number of runs that reached each mark.
    pub(super) fn marks(&self) -> &MarkTally {
        &self.marks
    }

    /// Returns each invariant with the share of runs in which it compared something, lowest first.
    fn shares(&self) -> Vec<(&str, f64)> {
        let mut comparing: Vec<_> = self.comparing.iter().collect();
        comparing.order_by_key(|(_, runs)| **runs);
        comparing.into_iter().map(|(name, runs)| (name.as_str(), *runs as f64 / self.runs as f64)).collect()
    }

    /// Lists the `most` lowest shares in percent.
    fn listed_shares(&self, most: usize) -> String {
        let shares = self.shares().into_iter().take(most);
        shares.map(|(name, share)| format!(" {name} {:.0}%", share * 100.0)).collect()
    }

    /// Returns the causes by descending severity, and then by descending frequency.
    pub(super) fn causes(&self) -> Vec<(&CauseKey, &Failures)> {
        let mut causes: Vec<_> = self.failures.iter().collect();
        causes.order_by_key(|(key, failures)| (gravity(key.exit), u64::MAX - failures.count));
        causes
    }

    /// Returns the summary as a JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        let spread = |values: &[u64], scale: f64| {
            let [low, middle, high] = spread_of(values).map(|value| value as f64 / scale);
            serde_json::json!({ "min": low, "median": middle, "max": high })
        };
        let failures: Vec<_> =
            self.causes().into_iter().map(|(key, failures)| failures.to_json(key)).collect();
        let compared: serde_json::Map<_, _> =
            self.counts.iter().map(|(name, count)| (name.to_owned(), count.into())).collect();
        let shares: serde_json::Map<_, _> =
            self.shares().into_iter().map(|(name, share)| (name.to_owned(), share.into())).collect();
        let feature_shares: serde_json::Map<_, _> =
            self.usage.feature_shares().map(|(feature, share)| (feature.to_string(), share.into())).collect();
        serde_json::json!({
            "type": "summary",
            "runs": self.runs,
            "failed": self.failed(),
            "exit": self.exit_code(),
            "missing": self.missing,
            "simulated_secs": spread(&self.simulated_ns, 1e9),
            "committed": spread(&self.committed, 1.0),
            "seed_wall_secs": spread(&self.wall_us, 1e6),
            "steps": spread(&self.steps, 1.0),
            "groups": spread(&self.groups, 1.0),
            "nodes": spread(&self.nodes, 1.0),
            "view_changes": self.tally.view_changes,
            "crashes": self.tally.crashes,
            "faults": &self.tally.faults,
            "spared": &self.tally.spared,
            "attempts": &self.tally.attempts,
            "fates": &self.tally.fates,
            "compared": compared,
            "compared_share": shares,
            "feature_share": feature_shares,
            "calls_never_under_faults": self.usage.unused_calls(),
            "waivers": self.usage.waivers(),
            "marks": self.marks.to_json(),
            "failures": failures,
        })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows: [(&str, &[u64], f64); 6] = [
            ("simulated seconds", &self.simulated_ns, 1e9),
            ("committed operations", &self.committed, 1.0),
            ("wall seconds", &self.wall_us, 1e6),
            ("steps", &self.steps, 1.0),
            ("groups", &self.groups, 1.0),
            ("nodes", &self.nodes, 1.0),
        ];
        writeln!(f, "{:<22}{:>12}{:>12}{:>12}", "per seed", "median", "min", "max")?;
        for (name, values, scale) in rows {
            let [low, middle, high] = spread_of(values).map(|value| value as f64 / scale);
            writeln!(f, "{name:<22}{middle:>12.3}{low:>12.3}{high:>12.3}")?;
        }
        let several = self.groups.iter().filter(|groups| **groups > 1).count();
        let few = self.committed.iter().filter(|committed| **committed < OPERATIONS_MIN).count();
        writeln!(
            f,
            "{several} of {} seeds run several replication groups; {few} commit fewer than \
             {OPERATIONS_MIN} operations",
            self.runs
        )?;
        let Tally { view_changes, crashes, starts, messages, lost, duplicated, echoed, .. } = &self.tally;
        writeln!(f, "view changes {view_changes}, crashes {crashes}, boots {starts}")?;
        writeln!(
            f,
            "messages {messages}, lost {lost}, duplicated {duplicated}, replayed {echoed}, disk ops {}",
            self.tally.disk_ops
        )?;
        let Tally { committed, repeated, abandoned, .. } = &self.tally;
        writeln!(f, "operations: committed {committed}, resent {repeated}, abandoned {abandoned}")?;
        writeln!(
            f,
            "faults:{}",
            listed(self.tally.faults.iter().map(|(word, count)| (word.as_ref(), *count)))
        )?;
        let spared = self.tally.spared.iter().map(|(word, count)| (word.as_ref(), *count));
        writeln!(f, "faults skipped (over the fault budget, or not applicable):{}", listed(spared))?;
        writeln!(
            f,
            "side effect attempts:{}",
            listed(self.tally.attempts.iter().map(|(word, count)| (word.as_ref(), *count)))
        )?;
        let fates = self.tally.fates.iter().map(|(word, count)| (word.as_ref(), *count));
        writeln!(f, "event outcomes:{}", listed(fates))?;
        let Tally { rotted, disks_lost, beyond_budget, stalled, halts, .. } = &self.tally;
        writeln!(
            f,
            "flushes corrupted {rotted}, disks lost {disks_lost}; beyond the fault budget: {beyond_budget} seeds, of which {stalled} ended with a \
             stall or a halt that reports the loss ({halts} halts)"
        )?;
        writeln!(f, "compared:{}", listed(self.counts.iter()))?;
        writeln!(f, "share of seeds that compared:{}", self.listed_shares(usize::MAX))?;
        if !is_custom() {
            self.write_feature_shares(f)?;
            writeln!(f, "calls never under faults: {}", self.usage.unused_calls().join(" "))?;
            for (waiver, count) in self.usage.waivers() {
                writeln!(f, "waived {count} x {waiver}")?;
            }
            writeln!(f, "{}", self.marks)?;
        }
        self.write_verdict(f)
    }
}

impl Summary {
    /// Returns the short form of the summary: a few lines of totals, the failures, and the verdict.
    pub(crate) fn brief(&self) -> impl fmt::Display {
        fmt::from_fn(|f| {
            let Tally { committed, crashes, view_changes, faults, .. } = &self.tally;
            let steps = plural(self.steps.iter().sum::<u64>(), "step");
            let (seconds, operations) = (self.simulated_secs(), plural(committed, "committed operation"));
            writeln!(f, "simulated: {seconds:.0} s, {steps}, {operations}")?;
            let faults: u64 = faults.values().sum();
            writeln!(f, "faults injected: {faults}, crashes: {crashes}, view changes: {view_changes}")?;
            let invariants = self.counts.iter().filter(|(_, count)| *count > 0).count();
            let comparisons = plural(self.counts.total(), "comparison");
            write!(f, "checked: {comparisons} of {}", plural(invariants, "invariant"))?;
            if is_custom() {
                writeln!(f)?;
                return self.write_verdict(f);
            }
            writeln!(f, "; in the fewest seeds:{}", self.listed_shares(SHARES_SHOWN))?;
            let (all, never) = (AnyMark::all().len(), self.marks.unreached().count());
            writeln!(f, "marks: {} of {all} reached (--verbose prints the details)", all - never)?;
            self.write_verdict(f)
        })
    }

    fn write_feature_shares(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "worked under faults:")?;
        for (feature, share) in self.usage.feature_shares() {
            write!(f, " {feature} {:.0}%", share * 100.0)?;
        }
        writeln!(f)
    }

    /// Writes the failures by cause, and then the last line.
    fn write_verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, failures) in self.causes() {
            failures.show(key, f)?;
        }
        let verdict = match (self.runs, self.failures.is_empty(), &self.missing) {
            (0, ..) => "nothing was run, nothing compared",
            (_, true, None) => "all held",
            (_, true, Some(_)) => "INCOMPLETE",
            (_, false, _) => "FAILED",
        };
        let causes = match self.failures.len() {
            0 => String::new(),
            1 => " of one cause".to_owned(),
            several => format!(" of {several} causes"),
        };
        write!(f, "{}, {} failed{causes}: {verdict}", plural(self.runs, "seed"), self.failed())?;
        self.missing.as_ref().map_or(Ok(()), |missing| write!(f, ", {missing}"))
    }
}

impl Failures {
    /// Lists the lowest seeds, followed by `...` if there are more.
    pub(super) fn seeds(&self) -> String {
        let seeds: Vec<String> = self.first.keys().map(u64::to_string).collect();
        let more = if self.count > seeds.len() as u64 { ", ..." } else { "" };
        seeds.join(", ") + more
    }

    /// Returns the message and the replay command of the lowest seed.
    pub(super) fn example(&self) -> (&str, &str) {
        self.first.values().next().map_or(("", ""), |(cause, replay)| (cause, replay))
    }

    fn show(&self, key: &CauseKey, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CauseKey { exit, kind, site } = key;
        writeln!(f, "FAILED {} x {kind} at {site} (exit {exit}): seeds {}", self.count, self.seeds())?;
        let (cause, replay) = self.example();
        writeln!(f, "  {cause}")?;
        writeln!(f, "  replay: {replay}")
    }

    pub(super) fn to_json(&self, key: &CauseKey) -> serde_json::Value {
        let CauseKey { exit, kind, site } = key;
        let (cause, replay) = self.example();
        serde_json::json!({
            "exit": exit,
            "kind": kind,
            "site": site,
            "count": self.count,
            "first_seeds": self.first.keys().collect::<Vec<_>>(),
            "cause": cause,
            "replay": replay,
        })
    }
}

fn listed<'a>(counts: impl Iterator<Item = (&'a str, u64)>) -> String {
    counts.fold(String::new(), |mut text, (name, count)| {
        let _ = write!(text, " {name} {count}");
        text
    })
}

/// Returns the minimum, median and maximum.
fn spread_of(values: &[u64]) -> [u64; 3] {
    let mut sorted = values.to_vec();
    sorted.order();
    match (sorted.first(), sorted.last()) {
        (Some(first), Some(last)) => [*first, sorted[sorted.len() / 2], *last],
        _ => [0; 3],
    }
}

/// Number of invariants whose share the short summary shows.
const SHARES_SHOWN: usize = 3;
/// Maximum number of seeds listed per cause.
const SEEDS_SHOWN_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::spread_of;

    #[test]
    fn the_median_is_the_middle_one() {
        assert_eq!(spread_of(&[5, 1, 9]), [1, 5, 9]);
        assert_eq!(spread_of(&[]), [0; 3]);
    }
}
