//! Checks long histories, including those whose dependencies form one huge component.

#[cfg(target_os = "linux")]
use std::time::Duration;

use super::check_at;
use super::histories::{Database, Step, Transaction, draw_of, history_of};
use crate::checker::anomalies::Conclusion::{self, Anomalous, NoAnomaly};
use crate::checker::anomalies::Consistency::{self, Serializable, SnapshotIsolation, StrictSerializable};

type Generator = fn(u64) -> Vec<Transaction>;

const CASES: [(&str, Generator, Consistency, Conclusion); 8] = [
    ("serial", serial, StrictSerializable, NoAnomaly),
    ("snapshots", snapshots, SnapshotIsolation, NoAnomaly),
    ("snapshots", snapshots, StrictSerializable, Anomalous),
    ("no isolation", no_isolation, StrictSerializable, Anomalous),
    ("one cycle", one_cycle, SnapshotIsolation, NoAnomaly),
    ("one cycle", one_cycle, StrictSerializable, Anomalous),
    ("all lost", all_lost, Serializable, Anomalous),
    ("one stale read", one_stale_read, StrictSerializable, Anomalous),
];

#[test]
fn a_long_history_has_a_verdict_and_a_short_explanation() {
    for (name, generate, level, expected) in CASES {
        let history = history_of(&generate(1_500));
        let findings = check_at(level, &history);
        let text = findings.explain(&history);
        assert_eq!(findings.conclusion(), expected, "{name}: {text}");
        assert!(text.lines().count() < 100 && text.lines().all(|line| line.len() < 240), "{name}: {text}");
    }
}

#[test]
fn a_database_with_snapshot_isolation_passes_however_few_appends_are_read() {
    let scale = if std::env::var_os("CHRONON_FULL").is_some() { 10 } else { 1 };
    for seed in 0..6 * scale {
        let draw = &mut draw_of(seed);
        let database = Database {
            keys: draw.between(3, 40),
            lag: draw.between(2, 100),
            latency: draw.below(200),
            ..SERIAL
        };
        let mut transactions = database.run(500 * scale, draw);
        for transaction in &mut transactions {
            transaction
                .steps
                .retain(|step| !matches!(step, Step::Read(key, _) if *key as u64 % 4 < seed % 3));
        }
        assert_eq!(
            check_at(SnapshotIsolation, &history_of(&transactions)).conclusion(),
            NoAnomaly,
            "seed {seed}"
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn ten_times_the_transactions_take_at_most_15_times_as_long() {
    let mut worst: f64 = 0.0;
    for (name, generate, level, expected) in CASES {
        let time = |history: &_| {
            let start = processor_time();
            assert_eq!(check_at(level, history).conclusion(), expected, "{name}");
            processor_time() - start
        };
        let [short, long] = [10_000, 100_000].map(|count| {
            let history = history_of(&generate(count));
            (0..3).map(|_| time(&history)).fold(Duration::MAX, Duration::min)
        });
        let ratio = long.div_duration_f64(short);
        println!("{name} at {level}: {short:.1?} and {long:.1?}, {ratio:.1} times");
        worst = worst.max(ratio);
    }
    assert!(worst <= 15.0, "{worst:.1} times");
}

/// Returns the time for which this thread has run.
#[cfg(target_os = "linux")]
fn processor_time() -> Duration {
    // The kernel updates the count when it schedules.
    std::thread::yield_now();
    let counts = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanoseconds = counts.split(' ').next().and_then(|count| count.parse().ok());
    Duration::from_nanos(nanoseconds.expect("the first count is the time"))
}

const SERIAL: Database =
    Database { keys: 20, lag: 0, latency: 20, keeps_snapshot: true, aborts_conflicts: true };

fn serial(count: u64) -> Vec<Transaction> {
    SERIAL.run(count, &mut draw_of(1))
}

fn snapshots(count: u64) -> Vec<Transaction> {
    Database { lag: 60, ..SERIAL }.run(count, &mut draw_of(2))
}

fn no_isolation(count: u64) -> Vec<Transaction> {
    Database { lag: 60, keeps_snapshot: false, aborts_conflicts: false, ..SERIAL }.run(count, &mut draw_of(3))
}

/// Each transaction misses the append of the next, so the only cycle includes them all. Pairs of
/// them, two apart, also share a key that nobody reads.
fn one_cycle(count: u64) -> Vec<Transaction> {
    let count = count as usize;
    let steps = |key: usize| {
        vec![
            Step::Read((key + 1) % count, Vec::new()),
            Step::Append(key, 0),
            Step::Append(count + (key & !2), key as i64),
        ]
    };
    (0..count).map(steps).map(Transaction::concurrent).collect()
}

/// Each transaction misses the appends of all others.
fn all_lost(count: u64) -> Vec<Transaction> {
    let steps = |element| vec![Step::Read(0, Vec::new()), Step::Append(0, element)];
    (0..count as i64).map(steps).map(Transaction::concurrent).collect()
}

/// The last transaction misses an early append, which puts nearly all others into its component.
fn one_stale_read(count: u64) -> Vec<Transaction> {
    let mut transactions = serial(count - 1);
    let reader = Transaction::concurrent(vec![Step::Read(10, Vec::new())]);
    transactions.push(Transaction { invoked: 2 * count, completed: 2 * count, ..reader });
    transactions
}
