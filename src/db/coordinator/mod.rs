//! The coordinator: Kafka's consumer groups and offsets, producer ids, and the transactions of all front
//! ends. It is part of the catalog from schema 2 on. See `docs/internals/events.md`.
//!
//! Invariants:
//! * Until its first command, it adds nothing to a snapshot.
//! * A transaction is decided once, and is complete only after all of its groups have applied that.
//! * A transaction's offsets take effect when it is complete. No generation of their group begins earlier.
//! * The indexes are derived: a record is taken out before it changes, and then put back.

mod commands;
mod error;
mod extension;
mod groups;
mod kafka_settings;
mod membership;
mod offsets;
mod records;
mod resolution;
#[cfg(test)]
mod tests;
mod transactions;
mod views;

use alloc::string::String;
use core::ops::Bound;

use crate::model::NUMBERS_SKIPPED;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{GroupId, TimeReset, Timestamp, usize_of};
pub use commands::{
    CommittedOffset, CoordinatorCommand, GroupStep, Join, Link, Listeners, MemberRef, ProducerEpoch,
    TopicPartition, TransactionKey, TransactionStep,
};
pub use error::{CoordinatorError, Phase};
use extension::Extension;
pub use kafka_settings::KafkaSettings;
use records::{Group, PlainGroup, Transaction};
pub use views::{
    Assigned, CoordinatorAnswer, CoordinatorQuery, Decisions, Generation, GroupState, KafkaGroup,
    KafkaMember, KafkaTransaction, Positions, PreparedTransaction, Summary, Ticket, TransactionView,
};

/// The answer to a command or a query.
pub type Coordinated = Result<CoordinatorAnswer, CoordinatorError>;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Coordinator {
    summary: Summary,
    groups: PersistentMap<String, Group>,
    transactions: PersistentMap<TransactionKey, Transaction>,
    timers: PersistentMap<(Timestamp, Key), ()>,
    /// The transactions that are not complete, by number.
    unfinished: PersistentMap<u64, TransactionKey>,
    /// The decided ones among them, in the order of their decisions.
    decided: PersistentMap<u64, TransactionKey>,
    /// The transactions that hold offsets, by Kafka group and number.
    holders: PersistentMap<(String, u64), TransactionKey>,
    /// The complete named transactions, by number.
    outcomes: PersistentMap<u64, TransactionKey>,
    bytes: usize,
    /// `None` until the first use under schema 3.
    extension: Option<Extension>,
    /// The producers up to this id may have had epochs that a rebuild has lost. The catalog stores it.
    pub doubtful_producer_max: i64,
}

/// The coordinator's view of the rest of the catalog.
pub(crate) trait Cluster {
    fn has_partition(&self, partition: &TopicPartition) -> bool;
    /// Returns false for a retired group, which has nothing left to resolve.
    fn has_group(&self, group: GroupId) -> bool;
}

/// A snapshot row.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct Row(Content);

#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Content {
    Summary(Summary),
    Group(String, PlainGroup),
    Transaction(TransactionKey, Transaction),
    NotedGroup(String, Group),
    Extension(Extension),
}

/// The position of a [`Row`].
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) enum Key {
    Summary,
    Group(String),
    Transaction(TransactionKey),
    Extension,
}

impl Coordinator {
    pub(crate) fn execute(
        &mut self,
        command: CoordinatorCommand,
        cluster: &dyn Cluster,
        now: Timestamp,
    ) -> Coordinated {
        self.summary.revision += 1;
        match command {
            CoordinatorCommand::Advertise(node, None) => drop(self.summary.addresses.remove(&node)),
            CoordinatorCommand::Advertise(node, Some(address)) => {
                error::check_id(&address.0)?;
                self.summary.addresses.insert(node, address);
            }
            CoordinatorCommand::AdvertiseListeners(node, listeners) => self.set_listeners(node, listeners)?,
            CoordinatorCommand::Group(name, step) => return self.step_group(name, step, cluster, now),
            CoordinatorCommand::NewProducer => return Ok(CoordinatorAnswer::Producer(self.new_producer())),
            CoordinatorCommand::Transaction { key, caller, step } => {
                return self
                    .step_transaction(key, caller, step, cluster, now)
                    .map(CoordinatorAnswer::Transaction);
            }
            CoordinatorCommand::Adopt { transactions, .. } => {
                let mut next = self.clone();
                transactions
                    .into_iter()
                    .try_for_each(|(id, (number, owner))| next.adopt(number, id, owner))?;
                *self = next;
            }
            CoordinatorCommand::Configure { expected, settings } => {
                return self.configure(expected, settings, now);
            }
            CoordinatorCommand::Resolved(groups) => self.note_resolved(&groups, cluster, now),
        }
        Ok(CoordinatorAnswer::Done)
    }

    pub(crate) fn query(&self, query: &CoordinatorQuery, cluster: &dyn Cluster) -> Coordinated {
        Ok(match query {
            CoordinatorQuery::Summary => CoordinatorAnswer::Summary(self.summary.clone()),
            CoordinatorQuery::GroupsAfter(name) => CoordinatorAnswer::Groups(self.groups_after(name)),
            CoordinatorQuery::Group(name) => CoordinatorAnswer::Group(self.describe_group(name)?),
            CoordinatorQuery::Resume(ticket) => self.resume(ticket)?,
            CoordinatorQuery::Transaction(key) => {
                let known = self.transactions.get(key).ok_or(CoordinatorError::UnknownTransaction)?;
                CoordinatorAnswer::Transaction(self.describe_transaction(known, cluster))
            }
            CoordinatorQuery::PreparedAfter(number) => {
                CoordinatorAnswer::Prepared(self.prepared_after(*number))
            }
            CoordinatorQuery::DecidedOffsetsAfter(name) => {
                CoordinatorAnswer::Offsets(self.decided_offsets_after(name))
            }
            CoordinatorQuery::UnfinishedAmong(numbers) => CoordinatorAnswer::Unfinished(
                numbers.iter().copied().filter(|number| self.unfinished.contains_key(number)).collect(),
            ),
            CoordinatorQuery::Session(name, member) => {
                let group = self.groups.get(name).filter(|_| self.extension.is_some());
                CoordinatorAnswer::Session(group.and_then(|group| group.membership.stable_session(member)))
            }
            CoordinatorQuery::Listeners => CoordinatorAnswer::Listeners(self.listeners()),
            CoordinatorQuery::Settings => CoordinatorAnswer::Settings(self.settings()),
            CoordinatorQuery::PositionsAfter(name) => {
                CoordinatorAnswer::Positions(self.positions_after(name))
            }
            CoordinatorQuery::KafkaTransactionsFrom(id, count) => CoordinatorAnswer::KafkaTransactions(
                self.kafka_transactions_from(id, usize_of(u64::from(*count))),
            ),
            CoordinatorQuery::ProducerAtDeletion(topic) => {
                CoordinatorAnswer::ProducerAtDeletion(self.last_producer_before_deletion(topic))
            }
            CoordinatorQuery::Decided => CoordinatorAnswer::Decided(
                (!self.decided.is_empty())
                    .then(|| self.decisions(u64::MAX, |group| cluster.has_group(group))),
            ),
        })
    }

    /// Returns true once a long poll with this query has something to report.
    pub(crate) fn has_news(&self, query: &CoordinatorQuery) -> bool {
        let CoordinatorQuery::Resume(ticket) = query else { return true };
        !matches!(self.resume(ticket), Ok(CoordinatorAnswer::Waiting(_)))
    }

    pub(crate) fn next_wakeup(&self) -> Option<Timestamp> {
        self.timers.first().map(|((at, _), ())| *at)
    }

    /// Handles the timers that are due, up to a limit. The next log entry handles the rest.
    pub(crate) fn wake(&mut self, now: Timestamp) {
        for _ in 0..TIMERS_MAX {
            match self.timers.first().map(|(timer, ())| timer.clone()).filter(|(at, _)| *at <= now) {
                Some((at, Key::Group(name))) => self.wake_group(name, at, now),
                Some((_, Key::Transaction(key))) => self.wake_transaction(key, now),
                Some((_, Key::Summary | Key::Extension)) | None => return,
            }
        }
    }

    /// Follows a step back of consensus time. Every timeout keeps the time that it had left.
    pub(crate) fn reset_time(&mut self, reset: TimeReset) {
        for (name, _) in self.groups.clone().iter() {
            let mut group = self.take_group(name).expect("the Kafka group was just listed");
            reset.shift(&mut group.used_at);
            group.wakes_at.iter_mut().for_each(|at| reset.shift(at));
            group.notes.left_at.values_mut().for_each(|at| reset.shift(at));
            group.membership.reset_time(reset);
            self.put_group(name.clone(), group);
        }
        for (key, _) in self.transactions.clone().iter() {
            let mut known = self.take_transaction(key).expect("the transaction was just listed");
            known.wakes_at.iter_mut().for_each(|at| reset.shift(at));
            self.put_transaction(key.clone(), known);
        }
    }

    /// Moves the counters past the values that the entries which a rebuild has lost may have given out. Producer ids
    /// follow the time, but after a time reset they are ahead of it, and only count.
    pub(crate) fn skip_lost_numbers(&mut self) {
        self.summary.revision += NUMBERS_SKIPPED;
        self.summary.last_transaction += NUMBERS_SKIPPED;
        self.doubtful_producer_max = self.summary.last_producer;
        self.summary.last_producer += PRODUCERS_SKIPPED;
    }

    /// Counts a command of the catalog that is not the coordinator's.
    pub(crate) fn note_catalog_change(&mut self) {
        self.summary.catalog_changes += u64::from(self.summary.revision > 0);
    }

    /// Drops the offsets in a deleted topic, so that they do not apply to a new one of its name.
    pub(crate) fn forget_topic(&mut self, topic: &str) {
        for (name, group) in self.groups.clone().iter() {
            if group.offsets.keys().any(|(of, _)| of == topic) {
                let mut group = self.take_group(name).unwrap_or_default();
                group.offsets.retain(|(of, _), _| of != topic);
                self.put_group(name.clone(), group);
            }
        }
        for key in self.holders.clone().values() {
            let mut known = self.take_transaction(key).unwrap_or_default();
            known.offsets.values_mut().for_each(|offsets| offsets.retain(|(of, _), _| of != topic));
            self.put_transaction(key.clone(), known);
        }
    }

    pub(crate) fn rows_after<'a>(&'a self, after: Option<&'a Key>) -> impl Iterator<Item = (Key, Row)> + 'a {
        let (groups, transactions) = match after {
            None | Some(Key::Summary) => (Some(Bound::Unbounded), Some(Bound::Unbounded)),
            Some(Key::Group(name)) => (Some(Bound::Excluded(name)), Some(Bound::Unbounded)),
            Some(Key::Transaction(key)) => (None, Some(Bound::Excluded(key))),
            Some(Key::Extension) => (None, None),
        };
        let summary = (after.is_none() && self.summary.revision > 0)
            .then(|| (Key::Summary, Content::Summary(self.summary.clone())));
        let groups = groups.into_iter().flat_map(|from| self.groups.range(from));
        let groups = groups.map(|(name, group)| {
            let content = match group.as_plain() {
                Some(plain) => Content::Group(name.clone(), plain),
                None => Content::NotedGroup(name.clone(), group.clone()),
            };
            (Key::Group(name.clone()), content)
        });
        let transactions = transactions.into_iter().flat_map(|from| self.transactions.range(from));
        let transactions = transactions.map(|(key, known)| {
            (Key::Transaction(key.clone()), Content::Transaction(key.clone(), known.clone()))
        });
        let extension = self.extension.iter().filter(move |_| after != Some(&Key::Extension));
        let extension = extension.map(|extension| (Key::Extension, Content::Extension(extension.clone())));
        summary
            .into_iter()
            .chain(groups)
            .chain(transactions)
            .chain(extension)
            .map(|(key, content)| (key, Row(content)))
    }

    pub(crate) fn restore(&mut self, Row(content): Row) {
        match content {
            Content::Summary(summary) => self.summary = summary,
            Content::Group(name, group) => self.put_group(name, group.into()),
            Content::NotedGroup(name, group) => self.put_group(name, group),
            Content::Extension(extension) => self.extension = Some(extension),
            Content::Transaction(key, known) => self.put_transaction(key, known),
        }
    }

    /// Makes further producer ids exceed the time in microseconds. A cluster that is restored from a
    /// backup thus repeats no id of the original, whose producers may still run.
    pub(crate) fn advance_producer_ids(&mut self, now: Timestamp) {
        let micros = (now.as_nanos() / 1000).cast_signed();
        self.summary.last_producer = self.summary.last_producer.max(micros);
    }

    fn new_producer(&mut self) -> i64 {
        self.summary.last_producer += 1;
        self.summary.last_producer
    }

    fn take_group(&mut self, name: &String) -> Option<Group> {
        let group = self.groups.remove(name)?;
        self.bytes -= group.bytes();
        index(&mut self.timers, group.wakes_at.map(|at| (at, Key::Group(name.clone()))), None);
        Some(group)
    }

    fn put_group(&mut self, name: String, group: Group) {
        self.bytes += group.bytes();
        index(&mut self.timers, group.wakes_at.map(|at| (at, Key::Group(name.clone()))), Some(&()));
        let replaced = self.groups.insert(name, group);
        assert!(replaced.is_none(), "a Kafka group is taken out before it changes");
    }

    fn take_transaction(&mut self, key: &TransactionKey) -> Option<Transaction> {
        let known = self.transactions.remove(key)?;
        self.bytes -= known.bytes();
        self.index_transaction(key, &known, false);
        Some(known)
    }

    fn put_transaction(&mut self, key: TransactionKey, known: Transaction) {
        self.bytes += known.bytes();
        self.index_transaction(&key, &known, true);
        assert!(
            self.decided.len() <= self.unfinished.len(),
            "only an unfinished transaction awaits resolution"
        );
        let replaced = self.transactions.insert(key, known);
        assert!(replaced.is_none(), "a transaction is taken out before it changes");
    }

    fn index_transaction(&mut self, key: &TransactionKey, known: &Transaction, is_present: bool) {
        let value = is_present.then_some(key);
        let is_unfinished = known.is_unfinished();
        let is_outcome = !is_unfinished && matches!(key, TransactionKey::Named(_));
        index(
            &mut self.timers,
            known.wakes_at.map(|at| (at, Key::Transaction(key.clone()))),
            value.map(|_| &()),
        );
        index(&mut self.unfinished, is_unfinished.then_some(known.number), value);
        index(&mut self.decided, known.decided, value);
        index(&mut self.outcomes, is_outcome.then_some(known.number), value);
        index(&mut self.holders, known.offsets.keys().map(|group| (group.clone(), known.number)), value);
    }
}

/// Sets entries of an index, or with `None`, removes them.
fn index<K: Ord + Clone, V: Clone>(
    map: &mut PersistentMap<K, V>,
    keys: impl IntoIterator<Item = K>,
    value: Option<&V>,
) {
    for key in keys {
        match value {
            Some(value) => map.insert(key, value.clone()),
            None => map.remove(&key),
        };
    }
}

const TIMERS_MAX: usize = 256;
/// More than the lost entries can have given out. As microseconds it is an hour, after which ids follow the time again.
const PRODUCERS_SKIPPED: i64 = 3_600_000_000;
