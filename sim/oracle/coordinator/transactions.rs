//! A model of each transaction's phase, owner, producer, deadline and staged offsets.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::coordinator::{
    CommittedOffset, Coordinated, CoordinatorAnswer, CoordinatorError as Error, CoordinatorQuery, Phase,
    ProducerEpoch, TopicPartition, TransactionKey, TransactionStep as Request, TransactionView,
};

use super::groups::Groups;
use super::{IDLE_NS, Step, Violation, ask, expect, group_in};
use crate::oracle::time_step::StepBack;
use crate::time::{MILLISECOND, SECOND};
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub(super) struct Transactions {
    known: SortedMap<TransactionKey, Transaction>,
    last_number: u64,
}

#[derive(Clone, Debug, Default)]
struct Transaction {
    number: u64,
    phase: Phase,
    owner: Option<String>,
    producer: Option<ProducerEpoch>,
    /// The producer that may ask for the current one, because it has not learnt of it.
    predecessor: Option<ProducerEpoch>,
    timeout_ns: u64,
    deadline: u64,
    used_at: u64,
    /// The consensus groups that have yet to apply its decision.
    participants: SortedSet<GroupId>,
    /// Its staged offsets, by Kafka group.
    offsets: SortedMap<String, SortedMap<TopicPartition, CommittedOffset>>,
    /// The member that has staged them, by Kafka group.
    stagers: SortedMap<String, String>,
    /// True once it has held up a rebalance beyond its deadline, which then aborts it.
    is_in_the_way: bool,
    /// The place of its commit in the order of all commits of offsets.
    commit_rank: u64,
}

impl Transactions {
    pub(super) fn told(
        &mut self,
        step: Step<'_>,
        (key, caller): (TransactionKey, Option<(String, bool)>),
        request: &Request,
        verdict: &Coordinated,
        groups: &mut Groups,
    ) -> Result<(), Violation> {
        let mut model = self.known.get(&key).cloned().unwrap_or_default();
        let creates = matches!(request, Request::Init { .. } | Request::Begin(..));
        let expected = match caller {
            _ if !creates && !self.known.contains_key(&key) => Err(Error::UnknownTransaction),
            Some((name, is_admin))
                if *model.owner.get_or_insert_with(|| name.clone()) != name && !is_admin =>
            {
                Err(Error::OtherOwner)
            }
            _ => model.next_phase(step, request),
        };
        let describe = || format!("{expected:?} for {request:?} of {model:?}, but got {verdict:?}");
        let view = match verdict {
            Ok(CoordinatorAnswer::Transaction(view)) => view,
            Ok(_) => return expect(false, describe),
            Err(error) => {
                let is_caused =
                    expected.as_ref().map_or_else(|due| due == error, |_| model.may_refuse(request, error));
                return expect(is_caused, describe);
            }
        };
        expect(
            expected == Ok(view.phase) && view.owner == model.owner && model.has_producer(request, view),
            describe,
        )?;
        let begins = view.phase == Phase::Open && model.phase != Phase::Open;
        expect(view.number == if begins { self.last_number + 1 } else { model.number }, describe)?;
        expect(model.awaited(request).into_iter().all(|group| step.is_retired(group)), describe)?;
        if let Request::StageOffsets { group, member, .. } = request {
            groups.staged(step, group, member)?;
            if !member.id.is_empty() {
                model.stagers.insert(group.clone(), member.id.clone());
            }
        }

        self.last_number = self.last_number.max(view.number);
        model.apply(step.now, request, view);
        if begins {
            model.deadline = step.now + model.timeout_ns;
            model.commit_rank = 0;
            model.is_in_the_way = false;
            model.stagers.clear();
        }
        if model.phase == Phase::Committed && model.commit_rank == 0 {
            model.commit_rank = groups.next_rank();
        }
        self.known.insert(key, model);
        self.complete(groups);
        Ok(())
    }

    /// Checks that only an open, unnamed transaction gets a name, and only a free one.
    pub(super) fn adopted(
        &mut self,
        transactions: BTreeMap<String, (u64, Option<String>)>,
        verdict: &Coordinated,
    ) -> Result<(), Violation> {
        let mut next = self.known.clone();
        let is_valid = transactions.into_iter().all(|(id, (number, owner))| {
            let source = next.iter().find(|(key, model)| {
                matches!(key, TransactionKey::Unnamed(_))
                    && model.number == number
                    && model.phase == Phase::Open
            });
            let Some(model) = source.map(|(key, _)| key.clone()).and_then(|key| next.remove(&key)) else {
                return false;
            };
            next.insert(TransactionKey::Named(id), Transaction { owner, phase: Phase::Prepared, ..model })
                .is_none()
        });
        if is_valid {
            self.known = next;
        }
        expect(is_valid == verdict.is_ok(), || {
            format!(
                "an adoption to succeed exactly if its transactions are open and their names free, but got {verdict:?}"
            )
        })
    }

    pub(super) fn resolved(&mut self, step: Step<'_>, resolved: &[(GroupId, Vec<u64>)], groups: &mut Groups) {
        for model in self.known.values_mut().filter(|model| model.is_decided()) {
            for (group, _) in resolved.iter().filter(|(_, numbers)| numbers.contains(&model.number)) {
                model.participants.remove(group);
            }
            model.participants.retain(|group| !step.is_retired(*group));
        }
        self.complete(groups);
    }

    /// Checks the timeouts of a wake-up.
    pub(super) fn compare(&mut self, step: Step<'_>, groups: &Groups) -> Result<(), Violation> {
        for model in self.known.values_mut() {
            for (group, offsets) in model.offsets.iter_mut() {
                model.is_in_the_way |= groups.is_held_up(step, group);
                // The deletion of a topic takes its offsets.
                if step.has_other_commands {
                    let unstable = group_in(step.after, group).unstable;
                    offsets.retain(|partition, _| unstable.contains(partition));
                }
            }
        }
        let mut forgotten = Vec::new();
        for (key, model) in self.known.iter_mut().filter(|_| step.is_wakeup) {
            let view = match ask(step.after, &CoordinatorQuery::Transaction(key.clone())) {
                Some(CoordinatorAnswer::Transaction(view)) => Some(view),
                _ => None,
            };
            let has_timed_out = view.as_ref().is_some_and(|view| view.phase == Phase::TimedOut);
            let is_orphaned =
                model.stagers.iter().any(|(group, member)| groups.has_expired(step, group, member));
            if model.phase == Phase::Open
                && (step.now >= model.deadline || is_orphaned || model.is_in_the_way && has_timed_out)
            {
                model.time_out(step.now);
            }
            let Some(view) = view else {
                let is_over =
                    matches!(key, TransactionKey::Unnamed(_)) || step.now >= model.used_at + IDLE_NS;
                expect(is_over && !matches!(model.phase, Phase::Open | Phase::Prepared), || {
                    format!("{model:?} to be kept")
                })?;
                forgotten.push(key.clone());
                continue;
            };
            let is_same =
                view.phase == model.phase && model.producer.is_none_or(|producer| producer == view.producer);
            expect(is_same, || format!("{model:?} at the time {}, but got {view:?}", step.now))?;
        }
        self.known.retain(|key, _| !forgotten.contains(key));
        Ok(())
    }

    /// Returns the offsets of a Kafka group that unfinished transactions may still change, if any holds the group.
    pub(super) fn unstable(&self, group: &String) -> Option<SortedSet<TopicPartition>> {
        let mut held = self.known.values().filter_map(|model| model.offsets.get(group)).peekable();
        held.peek()?;
        Some(held.flat_map(|offsets| offsets.keys().cloned()).collect())
    }

    fn complete(&mut self, groups: &mut Groups) {
        for model in self.known.values_mut().filter(|model| model.is_complete()) {
            for (group, offsets) in std::mem::take(&mut model.offsets) {
                for (partition, offset) in offsets.into_iter().filter(|_| model.phase == Phase::Committed) {
                    groups.commit(&group, partition, offset, model.commit_rank);
                }
            }
        }
        self.known.retain(|key, model| !matches!(key, TransactionKey::Unnamed(_)) || !model.is_complete());
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for model in self.known.values_mut() {
            step.shift(&mut model.deadline);
            step.shift(&mut model.used_at);
        }
    }
}

impl Transaction {
    fn next_phase(&self, step: Step<'_>, request: &Request) -> Result<Phase, Error> {
        use Phase::{Aborted, Committed, Open, Prepared, TimedOut, Unused};
        let if_open = |next| if self.phase == Open { Ok(next) } else { Err(Error::WrongPhase(self.phase)) };
        let end = |commits| match (self.phase, commits) {
            (Open | Prepared | Committed, true) => Ok(Committed),
            (Open | Prepared | Aborted, false) => Ok(Aborted),
            (TimedOut, false) => Ok(TimedOut),
            (phase, _) => Err(Error::WrongPhase(phase)),
        };
        let setting =
            step.settings.transaction_timeout_max.filter(|_| matches!(request, Request::Init { .. }));
        let longest_ns = setting.map_or(900 * SECOND, |span| span.as_nanos());
        let is_allowed = |timeout_ns| (MILLISECOND..=longest_ns).contains(&timeout_ns);
        match request {
            Request::Init { timeout, .. } if !is_allowed(timeout.as_nanos()) => {
                Err(Error::BadTransactionTimeout)
            }
            Request::Init { current, .. } if self.is_repeated_init(*current) => Ok(self.phase),
            Request::Init { current: Some(current), .. }
                if self.producer.is_some_and(|producer| producer != *current) =>
            {
                Err(Error::Fenced)
            }
            Request::Init { .. } => Ok(if self.phase == Open { Aborted } else { self.phase }),
            Request::Add(producer, _)
            | Request::StageOffsets { producer, .. }
            | Request::End { producer, .. }
                if self.producer != Some(*producer) =>
            {
                let is_known = self.producer.is_some_and(|(id, _)| id == producer.0)
                    || self.predecessor == Some(*producer);
                Err(if is_known { Error::Fenced } else { Error::UnknownTransaction })
            }
            Request::Add(..) => Ok(Open),
            Request::End { link, .. }
                if self.phase == Open && link.added.max(link.handshake.unwrap_or(0)) < self.number =>
            {
                Err(Error::StaleLink)
            }
            Request::End { commits, .. } => end(*commits),
            Request::Begin(timeout, _) if self.phase == Unused => {
                if is_allowed(timeout.as_nanos()) {
                    Ok(Open)
                } else {
                    Err(Error::BadTransactionTimeout)
                }
            }
            Request::Begin(..) | Request::Enrol(_) | Request::StageOffsets { .. } => if_open(Open),
            Request::Prepare(number, _) | Request::Commit(number, _) | Request::Abort(number)
                if *number != self.number =>
            {
                Err(Error::UnknownTransaction)
            }
            Request::Prepare(..) if matches!(self.phase, Prepared | Committed) => Ok(self.phase),
            Request::Prepare(..) => if_open(Prepared),
            Request::Commit(..) => end(true),
            Request::Abort(_) => end(false),
        }
    }

    /// Returns true if a step that suits the phase has another cause for this refusal.
    fn may_refuse(&self, request: &Request, error: &Error) -> bool {
        match (request, error) {
            (_, Error::Concurrent) => !self.awaited(request).is_empty(),
            (Request::StageOffsets { link, .. }, Error::StaleLink) => {
                link.handshake.is_some_and(|seen| seen.max(link.added) < self.number)
            }
            // Its Kafka group judges the member and the offsets.
            (Request::StageOffsets { .. }, _) => true,
            _ => false,
        }
    }

    /// Returns the participants that lack the last decision, or that a step has not sealed.
    fn awaited(&self, request: &Request) -> Vec<GroupId> {
        let participants = self.participants.iter().copied();
        match request {
            Request::Add(..) if self.is_decided() => participants.collect(),
            Request::Prepare(_, sealed) | Request::Commit(_, Some(sealed)) if self.phase == Phase::Open => {
                participants.filter(|group| !sealed.contains(group)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn has_producer(&self, request: &Request, view: &TransactionView) -> bool {
        let Some((id, epoch)) = self.producer else { return view.producer.1 == 0 };
        let raises = matches!(request, Request::Init { current, .. } if !self.is_repeated_init(*current));
        view.producer == (id, epoch + i16::from(raises))
    }

    fn apply(&mut self, now: u64, request: &Request, view: &TransactionView) {
        match request {
            Request::Init { timeout, current } => {
                self.timeout_ns = timeout.as_nanos();
                self.predecessor = *current;
                self.producer = Some(view.producer);
            }
            Request::Begin(timeout, groups) => {
                self.timeout_ns = timeout.as_nanos();
                self.participants.extend(groups.iter().copied());
            }
            Request::Add(_, groups) | Request::Enrol(groups) => {
                self.participants.extend(groups.iter().copied())
            }
            Request::StageOffsets { group, offsets, .. } => {
                self.offsets.entry(group.clone()).or_default().extend(offsets.iter().cloned());
            }
            _ => {}
        }
        self.number = view.number;
        self.phase = view.phase;
        self.used_at = now;
    }

    fn time_out(&mut self, now: u64) {
        self.phase = Phase::TimedOut;
        self.used_at = now;
        self.predecessor = self.producer;
        self.producer = self.producer.map(|(id, epoch)| (id, epoch + 1));
        if self.is_complete() {
            self.offsets.clear();
        }
    }

    fn is_repeated_init(&self, current: Option<ProducerEpoch>) -> bool {
        current.is_some() && current == self.predecessor
    }

    fn is_decided(&self) -> bool {
        matches!(self.phase, Phase::Committed | Phase::Aborted | Phase::TimedOut)
    }

    fn is_complete(&self) -> bool {
        self.is_decided() && self.participants.is_empty()
    }
}
