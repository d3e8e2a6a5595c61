//! Counters of the operations, messages and faults in a run.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::env::sink::Verdict;

/// The counters of one run, or their aggregate over many runs.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tally {
    /// Client operations that were acknowledged.
    pub committed: u64,
    /// Client operations that were abandoned without a reply.
    pub abandoned: u64,
    /// Acknowledged operations that were resent and answered again.
    pub repeated: u64,
    /// Requests sent, repetitions included.
    pub requests: u64,
    /// Messages sent between nodes.
    pub messages: u64,
    /// Messages lost, clients' included.
    pub lost: u64,
    /// Messages that arrived twice, clients' included.
    pub duplicated: u64,
    /// Old messages that were replayed much later.
    pub echoed: u64,
    /// Disk operations submitted.
    pub disk_ops: u64,
    /// Flushes that were corrupted.
    pub rotted: u64,
    /// Nodes that halted because of corruption and reported it.
    pub halts: u64,
    /// Disks that were wiped or rolled back.
    #[serde(default)]
    pub disks_lost: u64,
    /// The peak size of any data directory, in bytes.
    #[serde(default)]
    pub disk_bytes_max: u64,
    /// The largest number of commands in one entry.
    #[serde(default)]
    pub entry_commands_max: u64,
    /// The longest time from a client's first attempt at an operation until its reply.
    #[serde(default)]
    pub latency_ns_max: u64,
    /// The longest time in which clients waited for a consensus group, and it answered none.
    #[serde(default)]
    pub unavailable_ns_max: u64,
    /// Runs that exceeded the fault budget.
    pub beyond_budget: u64,
    /// Runs over the fault budget that ended in a stall or with a halted node.
    pub stalled: u64,
    /// Node boots.
    pub starts: u64,
    /// Node crashes.
    pub crashes: u64,
    /// Views started, excluding the first of each group.
    pub view_changes: u64,
    /// Planned faults that were injected, by kind.
    pub faults: BTreeMap<Cow<'static, str>, u64>,
    /// Planned faults that were skipped, by kind. They exceeded the fault budget or did not apply
    /// at their time.
    #[serde(default)]
    pub spared: BTreeMap<Cow<'static, str>, u64>,
    /// Side effect attempts, by outcome.
    #[serde(default)]
    pub attempts: BTreeMap<Cow<'static, str>, u64>,
    /// Outcomes of events, deliveries and consumers.
    #[serde(default)]
    pub fates: BTreeMap<Cow<'static, str>, u64>,
}

impl Tally {
    /// Counts an injected fault.
    pub fn fault(&mut self, word: &'static str) {
        *self.faults.entry(Cow::Borrowed(word)).or_default() += 1;
    }

    /// Counts a skipped fault.
    pub fn spare(&mut self, word: &'static str) {
        *self.spared.entry(Cow::Borrowed(word)).or_default() += 1;
    }

    /// Counts an attempt at a side effect.
    pub fn side_effect(&mut self, verdict: Verdict) {
        *self.attempts.entry(Cow::Borrowed(verdict.word())).or_default() += 1;
    }

    /// Adds `count` to an event outcome.
    pub fn fate(&mut self, word: &'static str, count: u64) {
        *self.fates.entry(Cow::Borrowed(word)).or_default() += count;
    }

    /// Describes the longest waits of the clients.
    pub(crate) fn waits_text(&self) -> String {
        let ms = |ns: u64| ns as f64 / 1e6;
        format!(
            "latency up to {:.1} ms, unavailable up to {:.1} ms",
            ms(self.latency_ns_max),
            ms(self.unavailable_ns_max)
        )
    }

    /// Adds another run's counts.
    pub fn merge(&mut self, other: &Self) {
        self.committed += other.committed;
        self.abandoned += other.abandoned;
        self.repeated += other.repeated;
        self.requests += other.requests;
        self.messages += other.messages;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.echoed += other.echoed;
        self.disk_ops += other.disk_ops;
        self.rotted += other.rotted;
        self.halts += other.halts;
        self.disks_lost += other.disks_lost;
        self.disk_bytes_max = self.disk_bytes_max.max(other.disk_bytes_max);
        self.entry_commands_max = self.entry_commands_max.max(other.entry_commands_max);
        self.latency_ns_max = self.latency_ns_max.max(other.latency_ns_max);
        self.unavailable_ns_max = self.unavailable_ns_max.max(other.unavailable_ns_max);
        self.beyond_budget += other.beyond_budget;
        self.stalled += other.stalled;
        self.starts += other.starts;
        self.crashes += other.crashes;
        self.view_changes += other.view_changes;
        for (word, count) in &other.faults {
            *self.faults.entry(word.clone()).or_default() += count;
        }
        for (word, count) in &other.spared {
            *self.spared.entry(word.clone()).or_default() += count;
        }
        for (word, count) in &other.attempts {
            *self.attempts.entry(word.clone()).or_default() += count;
        }
        for (word, count) in &other.fates {
            *self.fates.entry(word.clone()).or_default() += count;
        }
    }
}
