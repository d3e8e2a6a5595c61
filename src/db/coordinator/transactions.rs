//! The steps of a transaction up to its decision.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::commands::{
    CommittedOffset, Link, MemberRef, ProducerEpoch, TopicPartition, TransactionKey, TransactionStep as Step,
};
use super::error::{
    CoordinatorError as Error, GROUP_BYTES_MAX, Phase, STATE_BYTES_MAX, TRANSACTION_TIMEOUT_MAX, check_id,
};
use super::records::{Group, Transaction};
use super::views::{KafkaTransaction, PreparedTransaction, TransactionView};
use super::{Cluster, Coordinator};
use crate::model::UNFINISHED_MAX;
use chronon_core::types::{GroupId, Nanos, Timestamp};

impl Coordinator {
    pub(super) fn step_transaction(
        &mut self,
        key: TransactionKey,
        caller: Option<(String, bool)>,
        step: Step,
        cluster: &dyn Cluster,
        now: Timestamp,
    ) -> Result<TransactionView, Error> {
        if let TransactionKey::Kafka(id) | TransactionKey::Named(id) = &key {
            check_id(id)?;
        }
        let is_kafkas =
            matches!(step, Step::Init { .. } | Step::Add(..) | Step::StageOffsets { .. } | Step::End { .. });
        let creates = matches!(step, Step::Init { .. } | Step::Begin(..));
        // The step works on a copy, so a refusal changes nothing.
        let mut known = match self.transactions.get(&key) {
            _ if is_kafkas != matches!(key, TransactionKey::Kafka(_)) => {
                return Err(Error::UnknownTransaction);
            }
            Some(known) => known.clone(),
            None if !creates => return Err(Error::UnknownTransaction),
            None if self.bytes >= STATE_BYTES_MAX => return Err(Error::Full),
            None => Transaction::default(),
        };
        if let Some((name, is_admin)) = caller
            && *known.owner.get_or_insert_with(|| name.clone()) != name
            && !is_admin
        {
            return Err(Error::OtherOwner);
        }
        let stager = match &step {
            Step::StageOffsets { group, member, .. } if self.extension.is_some() && !member.id.is_empty() => {
                Some((group.clone(), member.id.clone()))
            }
            _ => None,
        };
        self.apply_step(&mut known, step, cluster, now)?;
        if let Some((group, member)) = stager {
            self.note_stager(group, member, known.number);
        }
        self.take_transaction(&key);
        let known = self.store_transaction(key, known, now);
        Ok(self.describe_transaction(&known, cluster))
    }

    pub(super) fn adopt(&mut self, number: u64, id: String, owner: Option<String>) -> Result<(), Error> {
        check_id(&id)?;
        owner.as_deref().map_or(Ok(()), check_id)?;
        let named = TransactionKey::Named(id);
        if self.transactions.contains_key(&named) {
            return Err(Error::Concurrent);
        }
        let Some(key @ TransactionKey::Unnamed(_)) = self.unfinished.get(&number).cloned() else {
            return Err(Error::UnknownTransaction);
        };
        self.transactions.get(&key).ok_or(Error::UnknownTransaction)?.check_open()?;
        let open = self.take_transaction(&key).expect("the transaction was just read");
        self.put_transaction(named, Transaction { owner, phase: Phase::Prepared, wakes_at: None, ..open });
        Ok(())
    }

    /// Aborts a transaction that has timed out, or forgets an idle one.
    pub(super) fn wake_transaction(&mut self, key: TransactionKey, now: Timestamp) {
        let Some(mut known) = self.take_transaction(&key).filter(Transaction::is_unfinished) else { return };
        self.decide(&mut known, Phase::TimedOut);
        if matches!(key, TransactionKey::Kafka(_)) {
            known.previous = Some(known.producer);
            self.raise_epoch(&mut known);
        }
        self.store_transaction(key, known, now);
    }

    pub(super) fn prepared_after(&self, number: u64) -> Vec<PreparedTransaction> {
        let prepared = self.unfinished.range(Bound::Excluded(&number)).filter_map(|(_, key)| {
            let TransactionKey::Named(id) = key else { return None };
            let known = self.transactions.get(key).filter(|known| known.phase == Phase::Prepared)?;
            Some(PreparedTransaction { number: known.number, id: id.clone(), owner: known.owner.clone() })
        });
        prepared.take(PAGE_TRANSACTIONS).collect()
    }

    pub(super) fn kafka_transactions_from(&self, id: &str, count: usize) -> Vec<KafkaTransaction> {
        let later = self.transactions.range(Bound::Included(&TransactionKey::Kafka(id.into())));
        let rows = later.map_while(|(key, known)| {
            let TransactionKey::Kafka(id) = key else { return None };
            let deadline = known.wakes_at.filter(|_| known.phase == Phase::Open);
            let began_at = deadline.map(|at| at.as_nanos().saturating_sub(known.timeout.as_nanos()));
            Some(KafkaTransaction {
                id: id.clone(),
                owner: known.owner.clone(),
                producer: known.producer,
                phase: known.phase,
                is_resolving: known.decided.is_some(),
                timeout: known.timeout,
                began_at: began_at.map(Timestamp::from_nanos),
            })
        });
        rows.take(count.min(PAGE_KAFKA_TRANSACTIONS)).collect()
    }

    fn apply_step(
        &mut self,
        known: &mut Transaction,
        step: Step,
        cluster: &dyn Cluster,
        now: Timestamp,
    ) -> Result<(), Error> {
        match step {
            Step::Init { timeout, current } => self.init(known, timeout, current),
            Step::Add(producer, groups) => {
                known.check_producer(producer)?;
                if known.phase != Phase::Open {
                    self.begin(known, now)?;
                }
                known.enrol(groups)
            }
            Step::StageOffsets { producer, link, group, member, offsets } => {
                known.check_producer(producer)?;
                known.check_open()?;
                known.check_offsets_link(link)?;
                self.stage_offsets(known, (group, &member), offsets, cluster)
            }
            Step::End { producer, link, commits } => {
                known.check_producer(producer)?;
                // KAFKA-17754: a delayed request of an earlier transaction must not end this one.
                if known.phase == Phase::Open && link.added.max(link.handshake.unwrap_or(0)) < known.number {
                    return Err(Error::StaleLink);
                }
                self.end(known, commits)
            }
            Step::Begin(timeout, groups) => {
                if known.phase == Phase::Unused {
                    known.set_timeout(timeout, TRANSACTION_TIMEOUT_MAX)?;
                    self.begin(known, now)?;
                }
                known.enrol(groups)
            }
            Step::Enrol(groups) => known.enrol(groups),
            Step::Prepare(number, _) | Step::Commit(number, _) | Step::Abort(number)
                if number != known.number =>
            {
                Err(Error::UnknownTransaction)
            }
            Step::Prepare(_, sealed) | Step::Commit(_, Some(sealed))
                if known.phase == Phase::Open
                    && known.groups.difference(&sealed).any(|group| cluster.has_group(*group)) =>
            {
                Err(Error::Concurrent)
            }
            Step::Prepare(..) if matches!(known.phase, Phase::Prepared | Phase::Committed) => Ok(()),
            Step::Prepare(..) => {
                known.check_open().map(|()| (known.phase, known.wakes_at) = (Phase::Prepared, None))
            }
            Step::Commit(..) => self.end(known, true),
            Step::Abort(_) => self.end(known, false),
        }
    }

    fn init(
        &mut self,
        known: &mut Transaction,
        timeout: Nanos,
        current: Option<ProducerEpoch>,
    ) -> Result<(), Error> {
        known.set_timeout(timeout, self.settings().longest_transaction())?;
        if current.is_some() && current == known.previous {
            return Ok(());
        }
        if known.producer != NO_PRODUCER && current.is_some_and(|current| current != known.producer) {
            return Err(Error::Fenced);
        }
        if known.phase == Phase::Open {
            self.decide(known, Phase::Aborted);
        }
        known.previous = current;
        self.raise_epoch(known);
        Ok(())
    }

    fn raise_epoch(&mut self, known: &mut Transaction) {
        let (id, epoch) = known.producer;
        let needs_id =
            known.producer == NO_PRODUCER || epoch >= i16::MAX - 1 || id <= self.doubtful_producer_max;
        known.producer = if needs_id { (self.new_producer(), 0) } else { (id, epoch + 1) };
        known.offsets_connection = None;
    }

    fn begin(&mut self, known: &mut Transaction, now: Timestamp) -> Result<(), Error> {
        if known.decided.is_some() {
            return Err(Error::Concurrent);
        }
        if self.unfinished.len() >= UNFINISHED_MAX {
            return Err(Error::Full);
        }
        assert!(!known.is_unfinished(), "an id has one transaction at a time");
        assert!(known.groups.is_empty(), "all consensus groups have resolved the id's last transaction");
        assert!(known.offsets.is_empty(), "the id's last transaction has released its offsets");
        self.summary.last_transaction += 1;
        (known.number, known.phase) = (self.summary.last_transaction, Phase::Open);
        known.wakes_at = Some(now.after(known.timeout));
        Ok(())
    }

    fn stage_offsets(
        &self,
        known: &mut Transaction,
        (name, member): (String, &MemberRef),
        offsets: Vec<(TopicPartition, CommittedOffset)>,
        cluster: &dyn Cluster,
    ) -> Result<(), Error> {
        check_id(&name)?;
        let unused = Group::default();
        let mut room = self.room_of(&name);
        let group = self.groups.get(&name).unwrap_or(&unused);
        // Clients older than Kafka 2.5 do not name their member.
        if member.generation >= 0 || !member.id.is_empty() {
            group.membership.check_generation(member)?;
        }
        let staged = known.offsets.entry(name).or_default();
        staged.extend(offsets);
        staged.iter().try_for_each(|offset| group.check_offset(offset, cluster, &mut room))?;
        // Twice the limit, so that groups which have filled the state can still commit.
        if known.bytes() > GROUP_BYTES_MAX || self.bytes > 2 * STATE_BYTES_MAX {
            Err(Error::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Decides a transaction, or confirms its decision for a retry.
    fn end(&mut self, known: &mut Transaction, commits: bool) -> Result<(), Error> {
        match (known.phase, commits) {
            (Phase::Open | Phase::Prepared, true) => self.decide(known, Phase::Committed),
            (Phase::Open | Phase::Prepared, false) => self.decide(known, Phase::Aborted),
            (Phase::Committed, true) | (Phase::Aborted | Phase::TimedOut, false) => {}
            (phase, _) => return Err(Error::WrongPhase(phase)),
        }
        Ok(())
    }

    fn decide(&mut self, known: &mut Transaction, phase: Phase) {
        assert!(matches!(known.phase, Phase::Open | Phase::Prepared), "a transaction is decided once");
        self.summary.revision += 1;
        (known.phase, known.decided, known.wakes_at) = (phase, Some(self.summary.revision), None);
    }
}

impl Transaction {
    fn check_producer(&self, producer: ProducerEpoch) -> Result<(), Error> {
        match producer {
            _ if producer == self.producer => Ok(()),
            (id, _) if id == self.producer.0 || Some(producer) == self.previous => Err(Error::Fenced),
            _ => Err(Error::UnknownTransaction),
        }
    }

    fn check_open(&self) -> Result<(), Error> {
        if self.phase == Phase::Open { Ok(()) } else { Err(Error::WrongPhase(self.phase)) }
    }

    /// Refuses offsets from a connection that the client may have abandoned in an earlier transaction.
    /// Clients send them on another connection than their other steps, so `added` cannot tell.
    fn check_offsets_link(&mut self, link: Link) -> Result<(), Error> {
        let has_changed =
            self.offsets_connection.replace(link.connection).is_some_and(|last| last != link.connection);
        let is_older = link.handshake.is_some_and(|seen| seen.max(link.added) < self.number);
        if has_changed && is_older { Err(Error::StaleLink) } else { Ok(()) }
    }

    fn enrol(&mut self, groups: BTreeSet<GroupId>) -> Result<(), Error> {
        self.check_open().map(|()| self.groups.extend(groups))
    }

    fn set_timeout(&mut self, timeout: Nanos, longest: Nanos) -> Result<(), Error> {
        self.timeout = timeout;
        if (Nanos::from_millis(1)..=longest).contains(&timeout) {
            Ok(())
        } else {
            Err(Error::BadTransactionTimeout)
        }
    }
}

/// Producer ids count from 1.
const NO_PRODUCER: ProducerEpoch = (0, 0);
const PAGE_TRANSACTIONS: usize = 64;
const PAGE_KAFKA_TRANSACTIONS: usize = 1024;
