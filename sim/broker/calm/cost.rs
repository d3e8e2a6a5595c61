//! Checks that the bytes which the cluster logs, writes and reads are in proportion to the users' events.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, EntryKind, NodeId};
use chronon_db::events::EventsCommand;
use serde::Deserialize;

use super::super::history::Findings;

/// Bytes that the cluster has moved.
#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    /// The payload of one committed entry.
    Logged(u64),
    /// The part of it in which compaction copies waiting events out of a full archive.
    Carried(u64),
    /// The payload of an entry in a group of another application, whose clients may still be at work.
    Unrelated(u64),
    /// One write to a node's disk. A new file counts with its size.
    Written(NodeId, u64),
    /// The part of such a write that holds entries: a flush, or a chunk without its fixed blocks.
    Stored(NodeId, u64),
    /// The end of a journal segment.
    Sealed(NodeId),
    /// The entries that a node has looked up for a broker.
    Read(u64),
}

#[derive(Clone, Default)]
pub(super) struct Meter {
    entries: u64,
    logged: u64,
    carried: u64,
    /// The bytes that a node may store for unrelated entries.
    unrelated: u64,
    written: SortedMap<NodeId, u64>,
    stored: SortedMap<NodeId, u64>,
    segments: SortedMap<NodeId, u64>,
    read: u64,
    reads: u64,
}

/// An entry of `known-failures.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KnownFailure {
    factor: u64,
    reason: String,
}

impl Meter {
    pub(super) fn add(&mut self, traffic: Traffic) {
        match traffic {
            Traffic::Logged(bytes) => {
                self.entries += 1;
                self.logged += bytes;
            }
            Traffic::Carried(bytes) => self.carried += bytes,
            Traffic::Unrelated(bytes) => self.unrelated += 2 * bytes + ENTRY_BYTES,
            Traffic::Written(node, bytes) => *self.written.entry(node).or_default() += bytes,
            Traffic::Stored(node, bytes) => *self.stored.entry(node).or_default() += bytes,
            Traffic::Sealed(node) => *self.segments.entry(node).or_default() += 1,
            Traffic::Read(bytes) => {
                self.reads += 1;
                self.read += bytes;
            }
        }
    }

    /// Judges the reads of any trial, in which events have reached consumers or receivers `arrivals` times.
    pub(super) fn judge_reads(&self, arrivals: u64, findings: &mut Findings) {
        spend("ReadCost", "reads of the log", self.reads, READS_PER_ARRIVAL * arrivals, findings);
    }

    /// Judges the traffic of `events` that were published, delivered once and acknowledged.
    pub(super) fn judge(&self, events: u64, payload_bytes: u64, findings: &mut Findings) {
        let bytes = events * (payload_bytes + EVENT_BYTES);
        let written = self.written.values().copied().max().unwrap_or_default();
        spend("LogCost", "entries", self.entries, ENTRIES_PER_EVENT * events, findings);
        spend("LogCost", "logged bytes", self.logged - self.carried, bytes, findings);
        spend("LogCost", "bytes that compaction copies", self.carried, bytes / 2, findings);
        let stored = self.stored.values().copied().max().unwrap_or_default();
        let budget = 2 * bytes + self.entries * ENTRY_BYTES + self.unrelated;
        let copied = self.segments.values().max().map_or(0, |count| count * SEGMENT_BYTES);
        spend("WriteCost", "bytes of flushes and chunks on a node", stored, budget + copied, findings);
        spend("WriteCost", "bytes written on a node", written, SMALL_FILES_FACTOR * budget, findings);
        spend("ReadCost", "bytes read from the log", self.read, 2 * bytes, findings);
    }
}

/// Returns the bytes of an entry's commands that carry events forward.
pub(super) fn carried_bytes(entry: &Entry) -> u64 {
    if entry.header().kind() != EntryKind::Commands {
        return 0;
    }
    let is_carry = |body: &[u8]| matches!(EventsCommand::decode(body), Ok(EventsCommand::Carry { .. }));
    let all = commands(entry.payload()).map_while(Result::ok);
    all.filter(|command| is_carry(command.body.as_slice()))
        .map(|command| command.body.as_slice().len() as u64)
        .sum()
}

#[track_caller]
fn spend(invariant: &'static str, unit: &str, spent: u64, budget: u64, findings: &mut Findings) {
    let mut limit = budget;
    if let Some((factor, waiver)) = KNOWN_FAILURES.get(invariant).filter(|_| spent > budget) {
        findings.waive(waiver);
        limit *= factor;
    }
    findings.check(invariant, spent <= limit, || {
        format!("expected the events of the trial to cost at most {limit} {unit}, but they cost {spent}")
    });
}

/// The factor and the waiver of each listed invariant.
static KNOWN_FAILURES: LazyLock<BTreeMap<String, (u64, String)>> = LazyLock::new(|| {
    let listed: BTreeMap<String, KnownFailure> =
        toml::from_str(include_str!("../../known-failures.toml")).expect("the file is valid");
    let with_waiver = |(invariant, known): (String, KnownFailure)| {
        let waiver = format!("{invariant}: known failure: {}", known.reason);
        (invariant, (known.factor, waiver))
    };
    listed.into_iter().map(with_waiver).collect()
});

/// An event's name and meta, its grant and its acknowledgement.
const EVENT_BYTES: u64 = 400;
/// Its publish, its timer, its claim and its acknowledgement, if none is combined with another.
const ENTRIES_PER_EVENT: u64 = 4;
/// A waiting event is read to learn its size, and again once it has room. Each read may take two lookups, and
/// brokers also read events that never arrive, such as filtered ones.
const READS_PER_ARRIVAL: u64 = 8;
/// The padding of an entry's flush, and the mark that follows it on an idle journal.
const ENTRY_BYTES: u64 = 2 * 4096;
/// The live records that are copied out of a segment, so that it can be freed. Only a simulated journal is so short
/// that it wraps before the archive has them.
const SEGMENT_BYTES: u64 = 16 << 10;

/// Each segment and chunk also costs a manifest, and some cost a snapshot. Simulated files are hundreds of times
/// smaller than real ones, so that dominates here. `tests/processes/storage/cost.rs` counts it at real sizes.
const SMALL_FILES_FACTOR: u64 = 12;

#[cfg(test)]
mod tests {
    use super::{Findings, KNOWN_FAILURES, spend};

    #[test]
    fn a_known_failure_is_waived_only_up_to_its_factor() {
        let violations = |invariant, spent| {
            let mut findings = Findings::default();
            spend(invariant, "bytes", spent, 10, &mut findings);
            (findings.violations.len(), findings.counts.usage.waivers.len())
        };
        assert_eq!(violations("UnlistedCost", 10), (0, 0));
        assert_eq!(violations("UnlistedCost", 11), (1, 0));
        for (invariant, (factor, _)) in KNOWN_FAILURES.iter() {
            assert_eq!(violations(invariant, 10), (0, 0));
            assert_eq!(violations(invariant, 10 * factor), (0, 1));
            assert_eq!(violations(invariant, 10 * factor + 1), (1, 1));
        }
    }
}
