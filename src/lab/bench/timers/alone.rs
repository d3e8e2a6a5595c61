//! Benchmarks the timer index, which orders scheduled events by due time, without a node. Measures
//! the time to set, cancel, reschedule and expire a timer, and the memory per timer.

use std::time::Instant;

use chronon_core::types::Timestamp;
use chronon_db::events::Timers;
use serde_json::{Value, json};

use super::super::resident::Resident;
use super::drawn::{Drawn, NOW_MS, YEAR_MS};

/// The results, with `pending` timers in the index.
#[derive(Debug)]
pub(super) struct Alone {
    set_ns: f64,
    set_in_batches_ns: f64,
    cancel_ns: f64,
    reschedule_ns: f64,
    expire_ns: f64,
    pending: u64,
    resident_bytes: u64,
}

/// A timer's due time in milliseconds since the Unix epoch, and its event's offset.
type Timer = (i64, u64);

/// The allocations of the measurement. The caller keeps them, so that a later memory measurement
/// does not reuse their pages.
#[derive(Debug)]
pub(super) struct Allocations {
    _timers: Timers,
    _drawn: [Vec<Timer>; 4],
}

/// Runs the measurement. Sets more timers than it removes, so that at least `pending` remain.
pub(super) fn measure(pending: u64) -> anyhow::Result<(Alone, Allocations)> {
    let mut drawn = Drawn::new();
    let changed = CHANGED_MAX.min(pending / 4);
    let mut draw = |from: u64, count: u64| -> Vec<Timer> {
        (from..from + count).map(|offset| (drawn.due_ms(), offset)).collect()
    };
    let first = draw(0, pending);
    let more = draw(pending, 2 * changed);
    let later = draw(0, changed);
    let before = Resident::now()?;
    let mut timers = Timers::default();
    timers.set_all(&first);
    let resident_bytes = Resident::now()?.since(before);
    // Half of the chosen timers are cancelled, and the other half are rescheduled.
    let chosen: Vec<Timer> = Drawn::new()
        .scattered(pending)
        .take(usize::try_from(2 * changed)?)
        .filter_map(|place| first.get(usize::try_from(place).ok()?).copied())
        .collect();
    let each = |began: Instant| began.elapsed().as_nanos() as f64 / changed as f64;
    // Alternate between the two methods. The tree's leaves fill up together, so the cost of an
    // insert depends on the current number of timers.
    let mut set_ns = 0.0;
    let mut set_in_batches_ns = 0.0;
    for (one_by_one, in_batches) in more.chunks(2 * TURN).map(|both| both.split_at(both.len() / 2)) {
        let began = Instant::now();
        one_by_one.iter().for_each(|(due_ms, offset)| timers.set(*due_ms, *offset));
        set_ns += each(began);
        let began = Instant::now();
        timers.set_all(in_batches);
        set_in_batches_ns += each(began);
    }
    let (cancelled, put_off) = chosen.split_at(chosen.len() / 2);
    let began = Instant::now();
    let done = cancelled.iter().filter(|(due_ms, offset)| timers.cancel(*due_ms, *offset)).count();
    let cancel_ns = each(began);
    let began = Instant::now();
    let put_off = put_off.iter().zip(&later).filter(|((due_ms, offset), (later_ms, _))| {
        let is_pending = timers.cancel(*due_ms, *offset);
        timers.set(*later_ms, *offset);
        is_pending
    });
    let put_off = put_off.count();
    let reschedule_ns = each(began);
    let end = Timestamp::from_nanos((NOW_MS + 2 * YEAR_MS) * 1_000_000);
    let began = Instant::now();
    let expired = (0..changed).filter(|_| timers.expire(end).is_some()).count();
    let expire_ns = each(began);
    let changed = usize::try_from(changed)?;
    anyhow::ensure!(
        done == changed && put_off == changed && expired == changed && timers.pending() == pending,
        "expected the timer benchmark to cancel, reschedule and expire {changed} timers each, but {done} timers were cancelled, {put_off} rescheduled and {expired} expired"
    );
    let alone =
        Alone { set_ns, set_in_batches_ns, cancel_ns, reschedule_ns, expire_ns, pending, resident_bytes };
    Ok((alone, Allocations { _timers: timers, _drawn: [first, more, later, chosen] }))
}

impl Alone {
    /// Returns the table rows: each operation and its mean time in nanoseconds.
    pub(super) fn lines(&self) -> [(&'static str, f64); 5] {
        [
            ("set", self.set_ns),
            ("set in batches", self.set_in_batches_ns),
            ("cancel", self.cancel_ns),
            ("reschedule", self.reschedule_ns),
            ("expire", self.expire_ns),
        ]
    }

    pub(super) fn bytes_each(&self) -> f64 {
        self.resident_bytes as f64 / self.pending as f64
    }

    pub(super) fn json(&self) -> Value {
        let [set, set_in_batches, cancel, reschedule, expire] = self.lines().map(|(_, ns)| ns);
        json!({
            "pending": self.pending,
            "set_ns": set,
            "set_in_batches_ns": set_in_batches,
            "cancel_ns": cancel,
            "reschedule_ns": reschedule,
            "expire_ns": expire,
            "resident_bytes_each": self.bytes_each(),
        })
    }
}

/// The limit of timers for each operation: set, cancel, reschedule and expire.
const CHANGED_MAX: u64 = 1_000_000;
/// The number of timers set by one method before switching to the other.
const TURN: usize = 4096;
