//! Infers the dependencies between committed transactions.
//!
//! Two relations can have a quadratic number of pairs: real-time order, and that between the readers
//! of a whole list and the appends that nobody read. Both pass through chains of junctions, so the
//! number of links is linear in the size of the history.

use std::collections::BTreeSet;

use super::reads::Observations;
use super::transactions::{Key, KeyId, TransactionId, Transactions};
use crate::checker::anomalies::anomaly::Dependency;
use crate::checker::anomalies::workload::Consistency;
use crate::checker::value::Value;

pub(super) struct Dependencies<'h> {
    pub(super) transaction_count: usize,
    pub(super) junction_count: usize,
    pub(super) links: Vec<Link<'h>>,
    /// For each key, the committed transactions with an append that nobody read, in ascending order.
    pub(super) unread_writers: Vec<Vec<TransactionId>>,
}

pub(super) struct Link<'h> {
    pub(super) from: Source<'h>,
    pub(super) to: Target,
}

#[derive(Clone, Copy)]
pub(super) enum Source<'h> {
    Transaction(Step<'h>),
    /// A junction's number, and the kind of the dependencies that pass through it.
    Junction(usize, Dependency),
}

#[derive(Clone, Copy)]
pub(super) enum Target {
    Transaction(TransactionId),
    Junction(usize),
}

/// A transaction on a path, and the reason why it precedes the next one.
#[derive(Clone, Copy)]
pub(super) struct Step<'h> {
    pub(super) transaction: TransactionId,
    pub(super) reason: Reason<'h>,
}

/// A path whose last transaction precedes its first.
pub(super) type Cycle<'h> = Vec<Step<'h>>;

#[derive(Clone, Copy)]
pub(super) enum Reason<'h> {
    /// A read shows these elements of the two transactions next to each other.
    Adjacent { key: KeyId, earlier: &'h Value, later: &'h Value },
    /// The longest read ends with this element, and lacks an append of the next transaction.
    BeforeUnread { key: KeyId, element: &'h Value },
    /// Both appended to the key, in an order that no read shows. This is one of the two cases.
    Supposed { key: KeyId },
    /// The next transaction read a list that ends with this element.
    Seen { key: KeyId, element: &'h Value },
    /// This transaction read this list, which lacks an append of the next transaction.
    Missed { key: KeyId, list: &'h [Value] },
    /// This transaction completed before the next one began.
    Completed,
}

/// Junctions that lead to each suffix of a list of transactions.
struct Chain {
    first_junction: usize,
    length: usize,
}

impl<'h> Dependencies<'h> {
    pub(super) fn infer(
        transactions: &Transactions<'h>,
        observations: &Observations<'h>,
        level: Consistency,
    ) -> Self {
        let mut dependencies = Self {
            transaction_count: transactions.all.len(),
            junction_count: 0,
            links: Vec::new(),
            unread_writers: Vec::new(),
        };
        let committed = &observations.committed;
        for (id, key) in transactions.keys.iter().enumerate() {
            dependencies.add_write_read(id, key, committed);
            let mut unread = Vec::new();
            if let Some(order) = observations.orders[id] {
                let writer = |element| key.writer(element).expect("an order has only appended elements");
                let writers: Vec<_> = order.iter().map(|element| writer(element).transaction).collect();
                unread = unread_writers(key, order, committed);
                dependencies.add_write_write(id, order, &writers, &unread);
                dependencies.add_read_write(id, key, &writers, &unread);
            }
            dependencies.unread_writers.push(unread);
        }
        if level == Consistency::StrictSerializable {
            dependencies.add_real_time(transactions);
        }
        dependencies
    }

    fn add_write_read(&mut self, id: KeyId, key: &Key<'h>, committed: &[bool]) {
        for (reader, read) in key.reads() {
            if let Some(element) = read.list.last()
                && let Some(writer) = key.writer(element).filter(|writer| committed[writer.transaction])
            {
                self.link(writer.transaction, reader.transaction, Reason::Seen { key: id, element });
            }
        }
    }

    /// `writers` has the transaction of each element of `order`.
    fn add_write_write(
        &mut self,
        key: KeyId,
        order: &'h [Value],
        writers: &[TransactionId],
        unread: &[TransactionId],
    ) {
        for (elements, writers) in order.windows(2).zip(writers.windows(2)) {
            self.link(
                writers[0],
                writers[1],
                Reason::Adjacent { key, earlier: &elements[0], later: &elements[1] },
            );
        }
        if let Some((element, last_writer)) = order.last().zip(writers.last()) {
            for writer in unread {
                self.link(*last_writer, *writer, Reason::BeforeUnread { key, element });
            }
        }
    }

    fn add_read_write(
        &mut self,
        id: KeyId,
        key: &Key<'h>,
        writers: &[TransactionId],
        unread: &[TransactionId],
    ) {
        // A reader may be one of the writers, and must not lead back to itself. So one chain leads
        // to the writers with a higher id, and another to those with a lower id.
        let upward = self.add_chain(unread.iter().copied(), Dependency::ReadWrite);
        let downward = self.add_chain(unread.iter().rev().copied(), Dependency::ReadWrite);
        for (access, read) in key.reads() {
            // The write-write links already cover a read that follows an append of its own, and an
            // intermediate state is no version that another transaction could replace.
            if read.own_appends > 0 || is_intermediate(key, read.list) {
                continue;
            }
            let reader = access.transaction;
            let reason = Reason::Missed { key: id, list: read.list };
            if let Some(next_writer) = writers.get(read.list.len()) {
                self.link(reader, *next_writer, reason);
            } else {
                let step = Step { transaction: reader, reason };
                self.link_to_suffix(step, &upward, unread.partition_point(|writer| *writer <= reader));
                let lower_count = unread.partition_point(|writer| *writer < reader);
                self.link_to_suffix(step, &downward, unread.len() - lower_count);
            }
        }
    }

    /// An unanswered transaction may commit at any later time, so it precedes nothing in real time.
    fn add_real_time(&mut self, transactions: &Transactions<'h>) {
        let chain = self.add_chain(0..transactions.all.len(), Dependency::RealTime);
        for (id, transaction) in transactions.all.iter().enumerate() {
            if let Some(completed) = transaction.acknowledged() {
                let next = transactions.all.partition_point(|other| other.operation.invoked < completed);
                self.link_to_suffix(Step { transaction: id, reason: Reason::Completed }, &chain, next);
            }
        }
    }

    fn add_chain(
        &mut self,
        members: impl ExactSizeIterator<Item = TransactionId>,
        dependency: Dependency,
    ) -> Chain {
        let chain = Chain { first_junction: self.junction_count, length: members.len() };
        self.junction_count += chain.length;
        for (junction, member) in (chain.first_junction..).zip(members) {
            let from = Source::Junction(junction, dependency);
            self.links.push(Link { from, to: Target::Transaction(member) });
            if junction + 1 < self.junction_count {
                self.links.push(Link { from, to: Target::Junction(junction + 1) });
            }
        }
        chain
    }

    fn link_to_suffix(&mut self, step: Step<'h>, chain: &Chain, start: usize) {
        if start < chain.length {
            self.links.push(Link {
                from: Source::Transaction(step),
                to: Target::Junction(chain.first_junction + start),
            });
        }
    }

    fn link(&mut self, from: TransactionId, to: TransactionId, reason: Reason<'h>) {
        if from != to {
            let step = Step { transaction: from, reason };
            self.links.push(Link { from: Source::Transaction(step), to: Target::Transaction(to) });
        }
    }
}

impl Reason<'_> {
    pub(super) fn dependency(&self) -> Dependency {
        match self {
            Self::Adjacent { .. } | Self::BeforeUnread { .. } | Self::Supposed { .. } => {
                Dependency::WriteWrite
            }
            Self::Seen { .. } => Dependency::WriteRead,
            Self::Missed { .. } => Dependency::ReadWrite,
            Self::Completed => Dependency::RealTime,
        }
    }
}

fn unread_writers(key: &Key<'_>, order: &[Value], committed: &[bool]) -> Vec<TransactionId> {
    let seen: BTreeSet<&Value> = order.iter().collect();
    let unread =
        key.accesses.iter().filter(|access| access.appended.last().is_some_and(|last| !seen.contains(last)));
    unread.map(|access| access.transaction).filter(|writer| committed[*writer]).collect()
}

/// Returns true if the writer of the last element of `list` appended more afterwards.
fn is_intermediate(key: &Key<'_>, list: &[Value]) -> bool {
    let writer = list.last().and_then(|last| key.writer(last));
    writer.is_some_and(|writer| writer.appended.last().copied() != list.last())
}
