//! Checks that key compaction removes only obsolete records, and in the end all of them.

use chronon_core::collections::sorted::SortedMap;

use super::super::super::names::TABLE;
use super::super::findings::Findings;
use super::logs::Log;
use super::records::{Records, Sent};

/// Checks that a record may be gone at the time `now_ms`, if tombstones stay for `grace_ms`.
pub(super) fn check_removal(
    number: usize,
    records: &Records,
    (now_ms, grace_ms): (i64, i64),
    findings: &mut Findings,
) {
    let gone = &records.sent[number];
    let supersedes = |other: &Sent| {
        (&other.topic, &other.key) == (&gone.topic, &gone.key)
            && records.may_appear(other.write)
            && other.ready_ms_min() <= now_ms
            && (other.offset.is_none() || other.offset > gone.offset)
    };
    let is_old_tombstone = gone.value.is_none() && gone.ready_ms_min() + grace_ms <= now_ms;
    findings.check("LastValueKept", is_old_tombstone || records.sent.iter().any(supersedes), || {
        format!("expected record {number}, the last of its key, at offset {:?}, but it is gone", gone.offset)
    });
}

pub(super) fn owed(log: &Log, records: &Records, findings: &mut Findings) {
    let mut keys = SortedMap::<_, Vec<&Sent>>::new();
    for sent in records.sent.iter().filter(|sent| sent.topic == TABLE && records.may_appear(sent.write)) {
        keys.entry(&sent.key).or_default().push(sent);
    }
    let start = log.start.last();
    for (key, all) in keys {
        // The key's last record is at this offset or later. Some records were removed unseen.
        let certain = all.iter().filter(|sent| records.must_appear(sent.write));
        let Some(floor) = certain.map(|sent| sent.offset.unwrap_or(sent.offset_min)).max() else { continue };
        let may_be_last = |sent: &Sent| sent.offset.is_none_or(|offset| offset >= floor);
        let is_kept = |offset: u64| offset >= start && !log.holes.contains_key(&offset);
        let kept: Vec<_> = all.iter().filter(|sent| sent.offset.is_some_and(is_kept)).collect();
        let may_be_empty = floor < start || all.iter().any(|sent| sent.value.is_none() && may_be_last(sent));
        let holds = if kept.is_empty() { may_be_empty } else { kept.iter().any(|sent| may_be_last(sent)) };
        findings.check("LastValueKept", holds, || {
            format!(
                "expected key {key:?} to keep its last value, at offset {floor} or later, but it has {kept:?}"
            )
        });
        findings.check(
            "CompactionEnds",
            kept.len() <= 1 && kept.iter().all(|sent| sent.value.is_some()),
            || format!("expected one value at most and no tombstone for key {key:?}, but it has {kept:?}"),
        );
    }
}
