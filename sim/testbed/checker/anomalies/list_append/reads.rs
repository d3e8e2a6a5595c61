//! Derives each key's order of appends from its reads, and finds the anomalies that need no graph.

use std::collections::{BTreeMap, BTreeSet};

use super::transactions::{Access, Key, Read, TransactionId, Transactions};
use crate::checker::anomalies::anomaly::AnomalyKind;
use crate::checker::anomalies::findings::{Findings, brief, brief_list};
use crate::checker::anomalies::workload::Consistency;
use crate::checker::value::Value;

/// The facts that the reads establish.
pub(super) struct Observations<'h> {
    /// For each key, its longest read, of which every other read is a prefix. `None` if the reads
    /// are too damaged to give an order.
    pub(super) orders: Vec<Option<&'h [Value]>>,
    /// For each transaction, true if it succeeded, or got no answer and was seen by a read.
    pub(super) committed: Vec<bool>,
}

/// The check of one key.
struct KeyCheck<'a, 'h> {
    transactions: &'a Transactions<'h>,
    key: &'a Key<'h>,
    level: Consistency,
    committed: &'a mut [bool],
    findings: &'a mut Findings,
    /// The elements that were reported. Every later read repeats them.
    damaged: BTreeSet<&'h Value>,
}

pub(super) fn check<'h>(
    transactions: &Transactions<'h>,
    level: Consistency,
    findings: &mut Findings,
) -> Observations<'h> {
    let mut committed: Vec<bool> =
        transactions.all.iter().map(|transaction| transaction.acknowledged().is_some()).collect();
    let mut orders = Vec::with_capacity(transactions.keys.len());
    for key in &transactions.keys {
        let mut check = KeyCheck {
            transactions,
            key,
            level,
            committed: &mut committed,
            findings,
            damaged: BTreeSet::new(),
        };
        orders.push(check.derive_order());
        for (access, read) in key.reads() {
            check.check_internal(access, read);
            check.check_intermediate(access.transaction, read.list);
        }
        if level >= Consistency::SnapshotIsolation {
            check.check_lost_updates();
        }
    }
    Observations { orders, committed }
}

impl<'h> KeyCheck<'_, 'h> {
    fn derive_order(&mut self) -> Option<&'h [Value]> {
        let Self { transactions, key, .. } = *self;
        let Some((longest_access, longest)) = key.reads().max_by_key(|(_, read)| read.list.len()) else {
            return Some(&[]);
        };
        self.check_elements(longest_access.transaction, longest.list);
        let mut is_compatible = true;
        for (access, read) in key.reads() {
            let difference = read.list.iter().zip(longest.list).position(|(left, right)| left != right);
            let Some(position) = difference else { continue };
            self.check_elements(access.transaction, read.list);
            if is_compatible {
                let other = longest_access.transaction;
                self.report(AnomalyKind::IncompatibleOrder, &[access.transaction, other], &|| {
                    let [first, second] = [read, longest].map(|read| brief(&read.list[position]));
                    format!(
                        "with {first} as element number {}, where {} read {second}",
                        position + 1,
                        transactions.name(other)
                    )
                });
            }
            is_compatible = false;
        }
        (is_compatible && self.damaged.is_empty()).then_some(longest.list)
    }

    /// Checks that committed transactions can have produced `list`, and marks them as committed.
    fn check_elements(&mut self, reader: TransactionId, list: &'h [Value]) {
        let mut earlier = BTreeSet::new();
        for element in list {
            let is_repeated = !earlier.insert(element);
            let Some(append) = self.key.appends.get(element) else {
                self.report_element(
                    AnomalyKind::UnwrittenElement,
                    &[reader],
                    element,
                    ", which nobody appended",
                );
                continue;
            };
            let access = &self.key.accesses[append.access];
            let writer = access.transaction;
            if self.transactions.all[writer].has_failed() {
                let cause = format!(", which comes from the failed {}", self.transactions.name(writer));
                self.report_element(AnomalyKind::G1a, &[reader, writer], element, &cause);
                continue;
            }
            self.committed[writer] = true;
            if is_repeated {
                self.report_element(
                    AnomalyKind::DuplicateElements,
                    &[reader, writer],
                    element,
                    " more than once",
                );
            } else if let Some(previous) = access.appended[..append.ordinal].last()
                && !earlier.contains(previous)
            {
                let cause = format!(
                    ", but not after {}, which {} appended first",
                    brief(previous),
                    self.transactions.name(writer)
                );
                self.report_element(AnomalyKind::AppendOrder, &[reader, writer], element, &cause);
            }
        }
    }

    /// Checks a read against the other micro-operations of its transaction.
    fn check_internal(&mut self, access: &Access<'h>, read: &Read<'h>) {
        let reader = [access.transaction];
        if let Some(next) = access.appended.get(read.own_appends).filter(|next| read.list.contains(next)) {
            return self.report(AnomalyKind::FutureRead, &reader, &|| {
                format!("with {}, and appended that element only afterwards", brief(next))
            });
        }
        let Some(snapshot) = snapshot_of(access, read) else {
            return self.report(AnomalyKind::Internal, &reader, &|| {
                format!("as {}, which does not end with its own appends", brief_list(read.list))
            });
        };
        // Read committed lets a transaction see the commits between two of its reads.
        let first = &access.reads[0];
        if self.level >= Consistency::SnapshotIsolation
            && snapshot_of(access, first).is_some_and(|earlier| earlier != snapshot)
        {
            self.report(AnomalyKind::Internal, &reader, &|| {
                let [before, after] = [first.list, read.list].map(brief_list);
                format!("as {before} and then as {after}, a change that it did not make")
            });
        }
    }

    fn check_intermediate(&mut self, reader: TransactionId, list: &[Value]) {
        let Self { transactions, key, .. } = *self;
        let Some(append) = list.last().and_then(|last| key.appends.get(last)) else { return };
        let writer = &key.accesses[append.access];
        if writer.transaction != reader
            && let [last, next, ..] = writer.appended[append.ordinal..]
        {
            self.report(AnomalyKind::G1b, &[reader, writer.transaction], &|| {
                let name = transactions.name(writer.transaction);
                format!("between two appends of {name}: after {} and before {}", brief(last), brief(next))
            });
        }
    }

    fn check_lost_updates(&mut self) {
        let Self { transactions, key, .. } = *self;
        let mut updaters: BTreeMap<(usize, &[Value]), TransactionId> = BTreeMap::new();
        for access in key.accesses.iter().filter(|access| !access.appended.is_empty()) {
            let Some(read) = access.reads.first().filter(|read| read.own_appends == 0) else { continue };
            // The length spares most comparisons of long, equal prefixes.
            let first = *updaters.entry((read.list.len(), read.list)).or_insert(access.transaction);
            if first != access.transaction {
                self.report(AnomalyKind::LostUpdate, &[first, access.transaction], &|| {
                    let second = transactions.name(access.transaction);
                    format!("as {}, as did {second}, and both then appended to it", brief_list(read.list))
                });
            }
        }
    }

    fn report_element(
        &mut self,
        kind: AnomalyKind,
        involved: &[TransactionId],
        element: &'h Value,
        cause: &str,
    ) {
        if self.damaged.insert(element) {
            self.report(kind, involved, &|| format!("with {}{cause}", brief(element)));
        }
    }

    /// Reports a read by the first of `involved`. `ending` completes the sentence "T1 read key 2 ...".
    fn report(&mut self, kind: AnomalyKind, involved: &[TransactionId], ending: &dyn Fn() -> String) {
        let operations: Vec<usize> = involved.iter().map(|id| self.transactions.all[*id].index).collect();
        self.findings.add(kind, &operations, &|| {
            format!("{} read key {} {}", self.transactions.name(involved[0]), brief(self.key.name), ending())
        });
    }
}

/// Returns a read without its transaction's earlier appends, or `None` if it does not end with them.
fn snapshot_of<'h>(access: &Access<'h>, read: &Read<'h>) -> Option<&'h [Value]> {
    let (snapshot, tail) = read.list.split_at(read.list.len().checked_sub(read.own_appends)?);
    tail.iter().zip(&access.appended).all(|(found, appended)| found == *appended).then_some(snapshot)
}
