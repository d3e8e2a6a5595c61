//! Generates histories of transactions.

use crate::checker::{EventKind, History, Value};
use crate::random::{Draw, Purpose, Randomness};

#[derive(Clone, Debug)]
pub(super) struct Transaction {
    pub(super) steps: Vec<Step>,
    pub(super) outcome: EventKind,
    pub(super) invoked: u64,
    pub(super) completed: u64,
}

/// A micro-operation on a key.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Append(usize, i64),
    Read(usize, Vec<i64>),
}

/// The settings of a simulated database. Transaction number `n` commits at time `n`.
#[derive(Clone, Copy)]
pub(super) struct Database {
    /// The number of keys in use at a time.
    pub(super) keys: u64,
    /// The number of commits by which a snapshot may be out of date.
    pub(super) lag: u64,
    /// The number of commits that may lie between a commit and its invocation or response.
    pub(super) latency: u64,
    pub(super) keeps_snapshot: bool,
    pub(super) aborts_conflicts: bool,
}

impl Database {
    pub(super) fn run(self, count: u64, draw: &mut Draw) -> Vec<Transaction> {
        // Each key's elements, with the times of their commits.
        let mut lists: Vec<Vec<(u64, i64)>> = vec![Vec::new(); (self.keys + count / KEY_INTERVAL) as usize];
        let mut transactions = Vec::new();
        let mut element = 0;
        for now in 0..count {
            let mut snapshot = now.saturating_sub(draw.between(0, self.lag));
            let mut appends: Vec<(usize, i64)> = Vec::new();
            let mut steps = Vec::new();
            for _ in 0..draw.between(1, 4) {
                let key = (now / KEY_INTERVAL + draw.below(self.keys)) as usize;
                if !self.keeps_snapshot {
                    snapshot = now.saturating_sub(draw.between(0, self.lag));
                }
                if draw.coin() {
                    element += 1;
                    appends.push((key, element));
                    steps.push(Step::Append(key, element));
                } else {
                    let visible = lists[key].iter().filter(|(time, _)| *time < snapshot).map(|entry| entry.1);
                    let pending = appends.iter().filter(|append| append.0 == key).map(|append| append.1);
                    steps.push(Step::Read(key, visible.chain(pending).collect()));
                }
            }
            let has_conflict =
                appends.iter().any(|(key, _)| lists[*key].last().is_some_and(|(time, _)| *time >= snapshot));
            let aborts = has_conflict && self.aborts_conflicts || draw.below(20) == 0;
            if !aborts {
                for (key, element) in appends {
                    lists[key].push((now, element));
                }
            }
            let outcome = if aborts { EventKind::Fail } else { EventKind::Ok };
            transactions.push(Transaction {
                steps,
                outcome: if draw.below(10) == 0 { EventKind::Info } else { outcome },
                invoked: now.saturating_sub(draw.between(0, self.latency)),
                completed: now + draw.between(0, self.latency),
            });
        }
        transactions
    }
}

impl Transaction {
    /// Returns a successful transaction that overlaps all others.
    pub(super) fn concurrent(steps: Vec<Step>) -> Self {
        Self { steps, outcome: EventKind::Ok, invoked: 0, completed: 0 }
    }

    fn value(&self, kind: EventKind) -> Value {
        let micro_operation =
            |f: &str, key: usize, value| Value::List(vec![f.into(), Value::Int(key as i64), value]);
        let items = self.steps.iter().map(|step| match step {
            Step::Append(key, element) => micro_operation("append", *key, Value::Int(*element)),
            Step::Read(key, list) if kind == EventKind::Ok => {
                micro_operation("r", *key, Value::List(list.iter().copied().map(Value::Int).collect()))
            }
            Step::Read(key, _) => micro_operation("r", *key, Value::Null),
        });
        Value::List(items.collect())
    }
}

/// Records each transaction under its index as the process. At equal times, invocations come first.
pub(super) fn history_of(transactions: &[Transaction]) -> History {
    let mut events = Vec::new();
    for (index, transaction) in transactions.iter().enumerate() {
        events.extend([(transaction.invoked, false, index), (transaction.completed, true, index)]);
    }
    events.sort();
    let mut history = History::default();
    for (_, is_response, index) in events {
        let transaction = &transactions[index];
        let recorded = if is_response {
            history.complete(index as u64, transaction.outcome, transaction.value(transaction.outcome))
        } else {
            history.invoke(index as u64, "txn", Value::Null, transaction.value(EventKind::Invoke))
        };
        recorded.expect("each process has one transaction");
    }
    history
}

pub(super) fn draw_of(seed: u64) -> Draw {
    Randomness::new(seed, 0).draw(Purpose::Workload, 0, &[])
}

/// A new key replaces the oldest after this many transactions, which keeps the lists short.
const KEY_INTERVAL: u64 = 16;
