//! Statistics of many runs, and their failures grouped by cause.

use std::fmt::{self, Write};

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_testbed::search::swarm::Verdicts;

use super::record::Record;
use super::record::is_custom;
use crate::config::{OPERATIONS_MIN, Search};
use crate::oracle::{Counts, GIVEN_UP};
use crate::record::marks::{AnyMark, MarkTally};
use crate::record::tally::Tally;
use crate::record::usage::UsageTally;
use crate::units::plural;

/// The summary of a swarm, or of several shards of one. `Display` prints all statistics.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Summary {
    pub(crate) verdicts: Verdicts,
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
    searches: SortedMap<Search, Spent>,
}

/// The part of a swarm that one search has had.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Spent {
    seeds: u64,
    cpu_us: u64,
}

impl Spent {
    fn cpu_secs(self) -> f64 {
        self.cpu_us as f64 / 1e6
    }
}

impl Summary {
    /// Adds a run. Returns true if it failed with a new cause.
    pub fn add(&mut self, record: &Record) -> bool {
        self.add_statistics(record);
        self.verdicts.add(record)
    }

    pub(super) fn add_statistics(&mut self, record: &Record) {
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
        if let Some(search) = record.search {
            let spent = self.searches.entry(search).or_default();
            spent.seeds += 1;
            spent.cpu_us += record.processor_us();
        }
    }

    /// Returns the number of runs.
    pub fn runs(&self) -> u64 {
        self.verdicts.runs()
    }

    /// Returns the number of failures.
    pub fn failed(&self) -> u64 {
        self.verdicts.failed()
    }

    /// Returns the number of faults that were planned but not injected.
    pub(crate) fn faults_skipped(&self) -> u64 {
        self.tally.spared.values().sum()
    }

    /// Describes the longest waits of the clients in any run.
    pub(crate) fn waits_text(&self) -> String {
        self.tally.waits_text()
    }

    /// Returns the total simulated time in seconds.
    pub fn simulated_secs(&self) -> f64 {
        self.simulated_sum_ns as f64 / 1e9
    }

    /// Returns the exit status of the most severe failure. No runs, or missing results, count as
    /// [`NOTHING_COMPARED`](crate::run::NOTHING_COMPARED).
    pub fn exit_code(&self) -> u8 {
        self.verdicts.exit_code()
    }

    /// Returns the number of runs that reached each mark.
    pub(super) fn marks(&self) -> &MarkTally {
        &self.marks
    }

    /// Returns each invariant with the share of runs in which it compared something, lowest first.
    fn shares(&self) -> Vec<(&str, f64)> {
        let mut comparing: Vec<_> = self.comparing.iter().collect();
        comparing.order_by_key(|(_, runs)| **runs);
        comparing
            .into_iter()
            .map(|(name, runs)| (name.as_str(), *runs as f64 / self.verdicts.runs() as f64))
            .collect()
    }

    /// Lists the `most` lowest shares in percent.
    fn listed_shares(&self, most: usize) -> String {
        let shares = self.shares().into_iter().take(most);
        shares.map(|(name, share)| format!(" {name} {:.0}%", share * 100.0)).collect()
    }

    /// Returns the summary as a JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        let spread = |values: &[u64], scale: f64| {
            let [low, middle, high] = spread_of(values).map(|value| value as f64 / scale);
            serde_json::json!({ "min": low, "median": middle, "max": high })
        };
        let failures: Vec<_> =
            self.verdicts.causes().into_iter().map(|(key, failures)| failures.to_json(key)).collect();
        let compared: serde_json::Map<_, _> =
            self.counts.iter().map(|(name, count)| (name.to_owned(), count.into())).collect();
        let shares: serde_json::Map<_, _> =
            self.shares().into_iter().map(|(name, share)| (name.to_owned(), share.into())).collect();
        let feature_shares: serde_json::Map<_, _> =
            self.usage.feature_shares().map(|(feature, share)| (feature.to_string(), share.into())).collect();
        let of_search = |(search, spent): (&Search, &Spent)| {
            (search.to_string(), serde_json::json!({ "seeds": spent.seeds, "cpu_secs": spent.cpu_secs() }))
        };
        let searches: serde_json::Map<_, _> = self.searches.iter().map(of_search).collect();
        serde_json::json!({
            "type": "summary",
            "searches": searches,
            "runs": self.verdicts.runs(),
            "failed": self.failed(),
            "exit": self.exit_code(),
            "missing": self.verdicts.missing(),
            "simulated_secs": spread(&self.simulated_ns, 1e9),
            "committed": spread(&self.committed, 1.0),
            "seed_wall_secs": spread(&self.wall_us, 1e6),
            "steps": spread(&self.steps, 1.0),
            "groups": spread(&self.groups, 1.0),
            "nodes": spread(&self.nodes, 1.0),
            "view_changes": self.tally.view_changes,
            "latency_ns_max": self.tally.latency_ns_max,
            "unavailable_ns_max": self.tally.unavailable_ns_max,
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
        for (search, spent) in &self.searches {
            writeln!(
                f,
                "search {search}: {} in {:.1} processor seconds",
                plural(spent.seeds, "seed"),
                spent.cpu_secs()
            )?;
        }
        let several = self.groups.iter().filter(|groups| **groups > 1).count();
        let few = self.committed.iter().filter(|committed| **committed < OPERATIONS_MIN).count();
        writeln!(
            f,
            "{several} of {} seeds run several replication groups; {few} commit fewer than \
             {OPERATIONS_MIN} operations",
            self.verdicts.runs()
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
        write!(f, "{}", self.verdicts)
    }
}

impl Summary {
    /// Returns the short form of the summary: a few lines of totals, the failures, and the verdict.
    pub(crate) fn brief(&self) -> impl fmt::Display {
        fmt::from_fn(|f| {
            let Tally { committed, crashes, view_changes, faults, .. } = &self.tally;
            let steps = plural(self.steps.iter().sum::<u64>(), "step");
            let seconds = self.simulated_secs();
            let operations = plural(committed, "committed operation");
            writeln!(f, "simulated: {seconds:.0} s, {steps}, {operations}")?;
            let faults: u64 = faults.values().sum();
            writeln!(f, "faults injected: {faults}, crashes: {crashes}, view changes: {view_changes}")?;
            let invariants = self.counts.iter().filter(|(_, count)| *count > 0).count();
            let comparisons = plural(self.counts.total(), "comparison");
            write!(f, "checked: {comparisons} of {}", plural(invariants, "invariant"))?;
            if is_custom() {
                writeln!(f)?;
                return write!(f, "{}", self.verdicts);
            }
            writeln!(f, "; in the fewest seeds:{}", self.listed_shares(SHARES_SHOWN))?;
            let all = AnyMark::all().len();
            let never = self.marks.unreached().count();
            writeln!(f, "marks: {} of {all} reached (--verbose prints the details)", all - never)?;
            write!(f, "{}", self.verdicts)
        })
    }

    fn write_feature_shares(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "worked under faults:")?;
        for (feature, share) in self.usage.feature_shares() {
            write!(f, " {feature} {:.0}%", share * 100.0)?;
        }
        writeln!(f)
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

#[cfg(test)]
mod tests {
    use super::spread_of;

    #[test]
    fn the_median_is_the_middle_one() {
        assert_eq!(spread_of(&[5, 1, 9]), [1, 5, 9]);
        assert_eq!(spread_of(&[]), [0; 3]);
    }
}
