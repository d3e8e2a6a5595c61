//! Compares the list-append checker with a search that builds no graph: it executes the
//! transactions in every order of commits, and from every snapshot.

use std::collections::{BTreeMap, BTreeSet};

use super::histories::{Database, Step, Transaction, draw_of, history_of};
use super::{LEVELS, check_at};
use crate::checker::anomalies::{Anomaly, AnomalyKind, Conclusion, Consistency, Dependency};
use crate::checker::{EventKind, History};
use crate::random::Draw;

/// Every committed append so far, as a key and an element.
type Log = [(usize, i64)];

#[test]
fn every_level_agrees_with_brute_force() {
    let seeds = if std::env::var_os("CHRONON_FULL").is_some() { 30_000 } else { 900 };
    let mut kinds: BTreeMap<AnomalyKind, usize> = BTreeMap::new();
    let mut by_levels_met = [0; LEVELS.len() + 1];
    for seed in 0..seeds {
        let draw = &mut draw_of(seed);
        let transactions = if seed % 3 == 0 { random_graph(draw) } else { faulty_run(draw) };
        let history = history_of(&transactions);
        let candidates: Vec<_> =
            transactions.iter().filter(|transaction| transaction.outcome != EventKind::Fail).collect();
        let mut levels_met = 0;
        for level in LEVELS {
            let findings = check_at(level, &history);
            let is_valid = can_finish(level, &candidates, &[&[]]);
            assert_ne!(findings.conclusion(), Conclusion::GaveUp);
            assert_eq!(
                findings.anomalies.is_empty(),
                is_valid,
                "seed {seed}: {transactions:?}\n{}",
                findings.explain(&history)
            );
            levels_met += usize::from(is_valid);
            for anomaly in &findings.anomalies {
                confirm_cycles(anomaly, level, &history, &transactions);
                *kinds.entry(anomaly.kind).or_default() += 1;
            }
        }
        by_levels_met[levels_met] += 1;
    }
    assert!(by_levels_met.iter().all(|count| *count > seeds / 50), "{by_levels_met:?}");
    assert_eq!(kinds.len(), 15, "some kind of transactional anomaly never occurred: {kinds:?}");
}

/// Returns true if the successful transactions of `remaining` can commit, with any of the unanswered
/// ones. `states` has the state after each commit so far.
fn can_finish(level: Consistency, remaining: &[&Transaction], states: &[&Log]) -> bool {
    let required = remaining.iter().filter(|transaction| transaction.outcome == EventKind::Ok);
    let Some(first_response) = required.map(|transaction| transaction.completed).min() else { return true };
    remaining.iter().enumerate().any(|(index, next)| {
        if level == Consistency::StrictSerializable && next.invoked > first_response {
            return false;
        }
        if next.outcome == EventKind::Ok && !can_commit(level, &next.steps, states) {
            return false;
        }
        let state: Vec<_> = states[states.len() - 1].iter().copied().chain(appends(&next.steps)).collect();
        can_finish(
            level,
            &[&remaining[..index], &remaining[index + 1..]].concat(),
            &[states, &[&state]].concat(),
        )
    })
}

fn can_commit(level: Consistency, steps: &[Step], states: &[&Log]) -> bool {
    let current = states[states.len() - 1];
    let fits = |position: usize, state: &Log| {
        let Step::Read(key, list) = &steps[position] else { return true };
        let visible = state.iter().copied().chain(appends(&steps[..position]));
        visible.filter(|append| append.0 == *key).map(|append| append.1).eq(list.iter().copied())
    };
    let all_fit = |state: &Log| (0..steps.len()).all(|position| fits(position, state));
    let writes = |steps: &[Step], key: usize| appends(steps).any(|append| append.0 == key);
    match level {
        Consistency::Serializable | Consistency::StrictSerializable => all_fit(current),
        Consistency::SnapshotIsolation => states.iter().any(|snapshot| {
            all_fit(snapshot) && current[snapshot.len()..].iter().all(|(key, _)| !writes(steps, *key))
        }),
        // A writer holds its key until it commits. Any other read may see any committed state.
        Consistency::ReadCommitted => steps.iter().enumerate().all(|(position, step)| match step {
            Step::Read(key, _) if writes(&steps[..position], *key) => fits(position, current),
            _ => states.iter().any(|state| fits(position, state)),
        }),
    }
}

/// Checks that each cycle is simple and forbidden, and that the transactions bear out each edge.
fn confirm_cycles(anomaly: &Anomaly, level: Consistency, history: &History, transactions: &[Transaction]) {
    let all_reads = || transactions.iter().flat_map(reads);
    for cycle in &anomaly.cycles {
        assert_eq!(
            cycle.iter().map(|edge| edge.from).collect::<BTreeSet<_>>().len(),
            cycle.len(),
            "{anomaly:?}"
        );
        for (edge, next) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
            assert!(edge.to == next.from && edge.from != edge.to, "{anomaly:?}");
            let [from, to] =
                [edge.from, edge.to].map(|index| &transactions[history.operations()[index].process as usize]);
            let is_true = match edge.dependency {
                Dependency::WriteWrite => appends(&from.steps).any(|(key, earlier)| {
                    appends(&to.steps).filter(|append| append.0 == key).any(|(_, later)| {
                        let is_shown = |list: &[i64]| {
                            list.iter().find(|element| [earlier, later].contains(element)) == Some(&earlier)
                        };
                        edge.explanation.starts_with("suppose")
                            || all_reads().any(|read| read.0 == key && is_shown(read.1))
                    })
                }),
                Dependency::WriteRead => appends(&from.steps).any(|(key, element)| {
                    reads(to).any(|read| read.0 == key && read.1.last() == Some(&element))
                }),
                Dependency::ReadWrite => appends(&to.steps).any(|(key, element)| {
                    reads(from).any(|read| read.0 == key && !read.1.contains(&element))
                }),
                Dependency::Process | Dependency::RealTime => {
                    from.outcome == EventKind::Ok && from.completed < to.invoked
                }
            };
            let lowest_level = match (edge.dependency, next.dependency) {
                (Dependency::Process | Dependency::RealTime, _) => Consistency::StrictSerializable,
                (Dependency::ReadWrite, Dependency::ReadWrite) => Consistency::Serializable,
                (Dependency::ReadWrite, _) => Consistency::SnapshotIsolation,
                _ => Consistency::ReadCommitted,
            };
            assert!(
                is_true && level >= lowest_level && from.outcome != EventKind::Fail,
                "{edge:?} in {transactions:?}"
            );
        }
    }
}

/// Runs up to seven transactions on a database with random flaws, and may then damage one of them.
fn faulty_run(draw: &mut Draw) -> Vec<Transaction> {
    let database = Database {
        keys: draw.between(1, 4),
        lag: draw.below(5),
        latency: draw.below(3),
        keeps_snapshot: draw.below(3) > 0,
        aborts_conflicts: draw.coin(),
    };
    let mut transactions = database.run(draw.between(2, 7), draw);
    let victim = draw.below(transactions.len() as u64) as usize;
    let victim = &mut transactions[victim];
    match draw.below(8) {
        0 => victim.outcome = *draw.pick(&[EventKind::Ok, EventKind::Fail]),
        1 => draw.shuffle(&mut victim.steps),
        2..=4 => {
            for step in &mut victim.steps {
                let Step::Read(_, list) = step else { continue };
                match draw.below(4) {
                    0 => draw.shuffle(list),
                    1 => list.push(draw.between(1, 8) as i64),
                    2 if !list.is_empty() => _ = list.remove(draw.below(list.len() as u64) as usize),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    transactions
}

/// Relates random pairs of up to seven transactions, each pair by a key of its own. This gives the
/// long cycles and the conflicts of unread appends that a short run rarely has.
fn random_graph(draw: &mut Draw) -> Vec<Transaction> {
    let count = draw.between(3, 7);
    let mut transactions = vec![Transaction::concurrent(Vec::new()); count as usize];
    let ring = if draw.coin() { count as usize } else { 0 };
    for key in 0..ring {
        let next = (key + 1) % ring;
        let is_seen = draw.coin();
        let [writer, reader] = if is_seen { [key, next] } else { [next, key] };
        transactions[writer].steps.push(Step::Append(key, 1));
        transactions[reader].steps.push(Step::Read(key, if is_seen { vec![1] } else { Vec::new() }));
    }
    for key in ring..draw.between(count, 4 * count) as usize {
        let writer = draw.below(count);
        let other = (writer + draw.between(1, count - 1)) % count;
        transactions[writer as usize].steps.push(Step::Append(key, 1));
        transactions[other as usize].steps.push(match draw.below(8) {
            0 => Step::Read(key, vec![1]),
            1..=4 => Step::Read(key, Vec::new()),
            _ => Step::Append(key, 2),
        });
    }
    transactions
}

fn appends(steps: &[Step]) -> impl Iterator<Item = (usize, i64)> {
    steps.iter().filter_map(|step| match step {
        Step::Append(key, element) => Some((*key, *element)),
        Step::Read(..) => None,
    })
}

fn reads(transaction: &Transaction) -> impl Iterator<Item = (usize, &[i64])> {
    transaction.steps.iter().filter_map(|step| match step {
        Step::Read(key, list) if transaction.outcome == EventKind::Ok => Some((*key, &list[..])),
        _ => None,
    })
}
