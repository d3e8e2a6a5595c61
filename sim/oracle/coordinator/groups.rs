//! The rules for a Kafka group's members, generations and committed offsets.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::coordinator::GroupState::{CompletingRebalance, Empty, PreparingRebalance, Stable};
use chronon_db::coordinator::{
    CommittedOffset, Coordinated, CoordinatorAnswer, CoordinatorError as Error, GroupStep, Join, KafkaGroup,
    MemberRef, TopicPartition,
};

use super::{Step, Violation, expect, group_in};
use crate::oracle::time_step::StepBack;
use crate::time::{MILLISECOND, SECOND};

#[derive(Clone, Default)]
pub(super) struct Groups {
    known: SortedMap<String, Group>,
    last_rank: u64,
}

#[derive(Clone, Default)]
struct Group {
    /// The group after the last entry, which these rules have accepted.
    view: KafkaGroup,
    /// The earliest deadline of the current phase of a rebalance.
    deadline: u64,
    /// The end of the last offer of an id to a new member, until a timer has fired after it.
    offered_until: Option<u64>,
    /// True if an unfinished transaction has staged offsets for it.
    is_held: bool,
    members: SortedMap<String, Member>,
    /// Each offset with the rank of its commit.
    offsets: SortedMap<TopicPartition, (CommittedOffset, u64)>,
    /// The last time at which it had a member or a commit.
    used_at: u64,
    /// The topics with offsets that have had neither a subscriber nor a commit for a while.
    left: SortedMap<String, Left>,
    news: News,
}

#[derive(Clone, Copy)]
struct Left {
    since: u64,
    /// False if an entry with several commands may have made the time begin later.
    is_exact: bool,
}

/// The changes that the commands of the current entry have made.
#[derive(Clone, Default)]
struct News {
    has_join: bool,
    /// True if a member has joined for the first time or has left, which needs a rebalance.
    needs_rebalance: bool,
    has_sync: bool,
    has_heartbeat: bool,
    offsets: SortedSet<TopicPartition>,
}

#[derive(Clone, Debug)]
struct Member {
    join: Join,
    /// The earliest and the latest time at which its session can have been renewed.
    heard_at: u64,
    heard_by: u64,
    /// True if it may have joined the rebalance that is being prepared.
    has_rejoined: bool,
    /// True if it surely has. It then sends no heartbeats.
    is_waiting: bool,
}

impl Groups {
    pub(super) fn told(
        &mut self,
        step: Step<'_>,
        name: &str,
        request: &GroupStep,
        verdict: &Coordinated,
    ) -> Result<(), Violation> {
        let rank = self.next_rank();
        let group = self.touch(name);
        if step.is_single {
            group.check_verdict(request, verdict)?;
        }
        match (request, verdict) {
            (GroupStep::Join(join, new_id), Ok(_)) => group.joined(step, join, new_id),
            (GroupStep::Heartbeat(member) | GroupStep::Sync(member, _), Ok(_) | Err(Error::Rebalancing)) => {
                group.news.has_sync |= matches!(request, GroupStep::Sync(..));
                group.news.has_heartbeat |= matches!(request, GroupStep::Heartbeat(_));
                group.members.get_mut(&member.id).into_iter().for_each(|known| known.hear(step.now));
            }
            (GroupStep::Heard(heartbeats), Ok(_)) => {
                for (id, age) in heartbeats {
                    let Some(known) = group.members.get_mut(id) else { continue };
                    let heard_at = step.now.saturating_sub(age.as_nanos());
                    known.heard_at = known.heard_at.max(heard_at);
                    known.heard_by = known.heard_by.max(heard_at);
                }
            }
            (GroupStep::Leave(members), Ok(CoordinatorAnswer::Each(results))) => {
                let count = group.members.len();
                for (member, _) in members.iter().zip(results).filter(|(_, result)| result.is_ok()) {
                    let is_it = |known: &Member| {
                        member.id.is_empty() && known.join.member.instance == member.instance
                    };
                    group.members.retain(|id, known| *id != member.id && !is_it(known));
                }
                group.news.needs_rebalance |= group.members.len() < count;
            }
            (GroupStep::Commit(_, offsets), Ok(CoordinatorAnswer::Each(results))) => {
                for ((partition, offset), _) in
                    offsets.iter().zip(results).filter(|(_, result)| result.is_ok())
                {
                    self.commit(name, partition.clone(), offset.clone(), rank);
                }
            }
            (GroupStep::Delete, Ok(_)) => *group = Group::default(),
            (GroupStep::DeleteOffsets(partitions), Ok(CoordinatorAnswer::Each(results))) => {
                for (partition, result) in partitions.iter().zip(results) {
                    let is_subscribed = group.has_subscriber(&partition.0);
                    let is_right = match result {
                        Ok(()) => !is_subscribed,
                        Err(Error::Subscribed) => is_subscribed,
                        Err(error) => *error == Error::UnknownPartition,
                    };
                    expect(is_right, || {
                        format!("only unused offsets to be deleted, not {result:?} for {partition:?}")
                    })?;
                    if result.is_ok() {
                        group.offsets.remove(partition);
                    }
                }
            }
            (GroupStep::Join(join, _), Err(Error::MemberIdRequired(_))) => {
                group.offered_until =
                    group.offered_until.max(Some(step.now + join.session_timeout.as_nanos()));
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the member of offsets that a transaction has staged.
    pub(super) fn staged(&mut self, step: Step<'_>, name: &str, member: &MemberRef) -> Result<(), Violation> {
        let refusal = self.touch(name).refusal_of(member);
        let is_anonymous = member.generation < 0 && member.id.is_empty();
        expect(!step.is_single || is_anonymous || refusal.is_none(), || {
            format!("{refusal:?} for the offsets of {member:?}")
        })
    }

    pub(super) fn next_rank(&mut self) -> u64 {
        self.last_rank += 1;
        self.last_rank
    }

    /// Stores an offset, unless a later commit has stored one.
    pub(super) fn commit(
        &mut self,
        name: &str,
        partition: TopicPartition,
        offset: CommittedOffset,
        rank: u64,
    ) {
        let group = self.touch(name);
        if group.offsets.get(&partition).is_none_or(|(_, stored_rank)| *stored_rank < rank) {
            group.offsets.insert(partition.clone(), (offset, rank));
            group.news.offsets.insert(partition);
        }
    }

    /// Returns true if this wake-up has removed the member.
    pub(super) fn has_expired(&self, step: Step<'_>, name: &String, member: &String) -> bool {
        step.is_wakeup
            && self.known.get(name).is_some_and(|group| group.members.contains_key(member))
            && group_in(step.after, name).members.iter().all(|kept| kept.id != *member)
    }

    pub(super) fn is_held_up(&self, step: Step<'_>, name: &String) -> bool {
        self.known
            .get(name)
            .is_some_and(|group| group.view.state == PreparingRebalance && group.is_overdue(step.now))
    }

    /// Checks the groups after an entry. `unstable` gives the offsets that transactions hold of a group.
    pub(super) fn compare(
        &mut self,
        step: Step<'_>,
        unstable: impl Fn(&String) -> Option<SortedSet<TopicPartition>>,
    ) -> Result<(), Violation> {
        for (name, group) in self.known.iter_mut() {
            let after = group_in(step.after, name);
            let held = unstable(name);
            group.is_held = held.is_some();
            let held = held.unwrap_or_default();
            expect(held.iter().eq(&after.unstable), || {
                format!("the unstable offsets {held:?}, but got {after:?}")
            })?;
            group.compare_members(step, &after)?;
            group.compare_state(step, &after)?;
            group.compare_offsets(step, &after)?;
            group.news = News::default();
            group.view = after;
        }
        Ok(())
    }

    fn touch(&mut self, name: &str) -> &mut Group {
        self.known.entry(name.to_owned()).or_default()
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for group in self.known.values_mut() {
            step.shift(&mut group.deadline);
            step.shift(&mut group.used_at);
            group.left.values_mut().for_each(|left| step.shift(&mut left.since));
            group.offered_until.iter_mut().for_each(|until| step.shift(until));
            for member in group.members.values_mut() {
                step.shift(&mut member.heard_at);
                step.shift(&mut member.heard_by);
            }
        }
    }
}

impl Group {
    fn check_verdict(&self, request: &GroupStep, verdict: &Coordinated) -> Result<(), Violation> {
        let state = self.view.state;
        let refusal = match request {
            GroupStep::Heartbeat(member) | GroupStep::Sync(member, _) => {
                self.refusal_of(member).or((state == PreparingRebalance).then_some(Error::Rebalancing))
            }
            // A client that assigns partitions by itself may commit while the group has no members.
            GroupStep::Commit(member, _) if member.generation < 0 && state == Empty => None,
            GroupStep::Commit(member, _) => {
                self.refusal_of(member).or((state == CompletingRebalance).then_some(Error::Rebalancing))
            }
            GroupStep::Delete if state != Empty || self.is_held => Some(Error::GroupInUse),
            GroupStep::Delete => self.view.name.is_empty().then_some(Error::UnknownGroup),
            GroupStep::DeleteOffsets(_) if self.view.name.is_empty() => Some(Error::UnknownGroup),
            GroupStep::DeleteOffsets(_) => (!self.shows_subscriptions()).then_some(Error::GroupInUse),
            GroupStep::Join(join, new_id) => match self.refusal_of(&join.member) {
                _ if !(SECOND..=1800 * SECOND).contains(&join.session_timeout.as_nanos()) => {
                    Some(Error::BadSessionTimeout)
                }
                // The model does not follow the ids that were only offered.
                Some(Error::UnknownMember) if !join.member.id.is_empty() => return Ok(()),
                Some(Error::FencedInstance) if !join.member.id.is_empty() => Some(Error::FencedInstance),
                _ if !self.suits(join) => Some(Error::InconsistentProtocol),
                _ if join.learns_id && join.member.id.is_empty() && join.member.instance.is_none() => {
                    Some(Error::MemberIdRequired(new_id.clone()))
                }
                _ => None,
            },
            GroupStep::Leave(_) | GroupStep::Heard(_) => None,
        };
        expect(verdict.as_ref().err() == refusal.as_ref(), || {
            format!("the refusal {refusal:?} for {request:?} in {:?}, but got {verdict:?}", self.view)
        })
    }

    fn refusal_of(&self, member: &MemberRef) -> Option<Error> {
        let has_instance =
            |known: &Member| member.instance.is_some() && known.join.member.instance == member.instance;
        match self.members.get(&member.id) {
            Some(known) if member.instance.is_none() || has_instance(known) => {
                (member.generation != self.view.generation).then_some(Error::IllegalGeneration)
            }
            _ if self.members.values().any(has_instance) => Some(Error::FencedInstance),
            _ => Some(Error::UnknownMember),
        }
    }

    /// Returns true if a member shares a protocol with all others.
    fn suits(&self, join: &Join) -> bool {
        let others = || {
            self.members.iter().filter(|(id, known)| !known.is_replaced_by(id, join)).map(|(_, known)| known)
        };
        others().all(|known| known.join.protocol_type == join.protocol_type)
            && join.protocols.iter().any(|(name, _)| others().all(|known| known.offers(name)))
    }

    fn joined(&mut self, step: Step<'_>, join: &Join, new_id: &String) {
        let former = self.members.iter().find(|(id, known)| known.is_replaced_by(id, join));
        // A static member that restarts with the same topics keeps its partitions.
        let is_restart = join.member.id.is_empty()
            && former.is_some_and(|(_, known)| known.join.topics == join.topics)
            && join.protocols.iter().any(|(name, _)| *name == self.view.protocol);
        self.news.has_join |= !is_restart || self.view.state != Stable;
        self.news.needs_rebalance |= former.is_none();
        self.members.retain(|id, known| !known.is_replaced_by(id, join));
        let id = if join.member.id.is_empty() { new_id } else { &join.member.id };
        self.members.insert(
            id.clone(),
            Member {
                join: join.clone(),
                heard_at: step.now,
                heard_by: step.now,
                has_rejoined: true,
                is_waiting: step.is_single,
            },
        );
    }

    fn compare_members(&mut self, step: Step<'_>, after: &KafkaGroup) -> Result<(), Violation> {
        let is_overdue = self.is_overdue(step.now);
        let state = self.view.state;
        let is_kept = |id: &String| after.members.iter().any(|member| member.id == *id);
        // A late timer shows an outage, in which no heartbeat could arrive. Sessions then start again.
        let is_late =
            self.members.values().any(|member| step.now >= member.heard_at + member.session_ns() + OUTAGE_NS);
        for (id, member) in self.members.iter_mut() {
            let keeps_place = state == PreparingRebalance && member.join.member.instance.is_some();
            let may_go = step.now >= member.heard_at + member.session_ns() || is_overdue && !keeps_place;
            expect(is_kept(id) || step.is_wakeup && may_go && !member.is_waiting, || {
                format!("{member:?} to stay until its time is up, but it is gone at {}", step.now)
            })?;
            if is_late
                || state != Stable
                || !step.is_wakeup && after.generation != self.view.generation
                || step.is_wakeup && self.offered_until.is_some()
            {
                member.heard_by = step.now;
            }
            let must_go = step.is_wakeup && step.now >= member.heard_by + member.session_ns();
            expect(!must_go || !is_kept(id), || {
                format!("{member:?} to expire, but it stays at {}", step.now)
            })?;
        }
        if step.is_wakeup {
            self.offered_until.take_if(|until| *until <= step.now);
            self.deadline = self.deadline.min(step.now + self.rebalance_ns());
        }
        let count = self.members.len();
        self.members.retain(|id, _| is_kept(id));
        self.news.needs_rebalance |= self.members.len() < count;
        expect(after.members.len() == self.members.len(), || {
            format!("the members {:?}, but got {after:?}", self.members)
        })
    }

    fn compare_state(&mut self, step: Step<'_>, after: &KafkaGroup) -> Result<(), Violation> {
        let before = &self.view;
        let is_next = after.generation > before.generation;
        let describe = || {
            format!(
                "a cause for each step of a rebalance, and none left out, but {before:?} has become {after:?}"
            )
        };
        expect((after.state == Empty) == self.members.is_empty(), describe)?;
        expect(after.state == Empty || after.generation >= before.generation, describe)?;
        if matches!(before.state, Stable | CompletingRebalance) {
            let rebalances = is_next || matches!(after.state, PreparingRebalance | Empty);
            expect(rebalances || !self.news.needs_rebalance, describe)?;
            expect(!rebalances || self.news.needs_rebalance || self.news.has_join, describe)?;
            expect(before.state == Stable || after.state != Stable || self.news.has_sync, describe)?;
        } else {
            expect(is_next || matches!(after.state, PreparingRebalance | Empty), describe)?;
        }
        if is_next && after.state == CompletingRebalance {
            let is_excused =
                |member: &Member| member.join.member.instance.is_some() && self.is_overdue(step.now);
            expect(self.members.values().all(|member| member.has_rejoined || is_excused(member)), describe)?;
            expect(self.members.values().all(|member| member.offers(&after.protocol)), describe)?;
            expect(after.unstable.is_empty() || !step.is_single && !step.is_wakeup, describe)?;
        }
        if is_next || after.state != before.state {
            self.deadline =
                step.now + if step.is_single || step.is_wakeup { self.rebalance_ns() } else { SECOND };
        }
        for member in self.members.values_mut() {
            member.has_rejoined &= after.state == PreparingRebalance;
            member.is_waiting &= after.state == PreparingRebalance && !is_next;
        }
        Ok(())
    }

    fn compare_offsets(&mut self, step: Step<'_>, after: &KafkaGroup) -> Result<(), Violation> {
        if !self.news.offsets.is_empty() || self.view.state != Empty && step.is_wakeup && after.state == Empty
        {
            self.used_at = step.now;
        }
        let stored = |partition: &TopicPartition| self.offsets.get(partition).map(|(offset, _)| offset);
        // The deletion of a topic takes its offsets, and a timer those of a group that nobody uses.
        let lifetime_ns = step.offsets_lifetime_ns();
        let may_lose_all =
            if step.is_wakeup { step.now >= self.used_at + lifetime_ns } else { step.has_other_commands };
        let overdue = |(topic, _): &TopicPartition| {
            self.left.get(topic).filter(|left| step.now >= left.since + lifetime_ns)
        };
        let must_expire = step.is_single && self.news.has_heartbeat && after.state == Stable;
        let is_right = after.offsets.iter().all(|(partition, offset)| stored(partition) == Some(offset))
            && self.offsets.keys().all(|partition| {
                if after.offsets.contains_key(partition) {
                    !must_expire || overdue(partition).is_none_or(|left| !left.is_exact)
                } else {
                    may_lose_all || overdue(partition).is_some()
                }
            });
        expect(is_right, || format!("the offsets {:?} at {}, but got {after:?}", self.offsets, step.now))?;
        self.offsets.retain(|partition, _| after.offsets.contains_key(partition));
        self.note_left_topics(step);
        Ok(())
    }

    fn note_left_topics(&mut self, step: Step<'_>) {
        let before = std::mem::take(&mut self.left);
        if self.members.is_empty() || !self.shows_subscriptions() {
            return;
        }
        let is_plain = step.is_single && !step.has_other_commands || step.is_wakeup;
        let topics = self.offsets.keys().map(|(topic, _)| topic);
        let left = topics.filter(|topic| !self.has_subscriber(topic)).map(|topic| {
            let has_commit = self.news.offsets.iter().any(|(name, _)| name == topic);
            let earlier = before.get(topic).copied().filter(|_| !has_commit);
            let left = earlier.unwrap_or(Left { since: step.now, is_exact: true });
            (topic.clone(), Left { is_exact: left.is_exact && is_plain, ..left })
        });
        self.left = left.collect();
    }

    fn shows_subscriptions(&self) -> bool {
        self.members.values().all(|member| !member.join.topics.is_empty())
    }

    fn has_subscriber(&self, topic: &String) -> bool {
        self.members.values().any(|member| member.join.topics.contains(topic))
    }

    /// Returns true if the deadline of a rebalance may have passed.
    fn is_overdue(&self, now: u64) -> bool {
        matches!(self.view.state, PreparingRebalance | CompletingRebalance) && now >= self.deadline
    }

    fn rebalance_ns(&self) -> u64 {
        self.members.values().map(|member| member.join.rebalance_timeout.as_nanos()).fold(SECOND, u64::max)
    }
}

impl Member {
    fn hear(&mut self, now: u64) {
        self.heard_at = now;
        self.heard_by = now;
    }

    fn session_ns(&self) -> u64 {
        self.join.session_timeout.as_nanos()
    }

    fn offers(&self, protocol: &String) -> bool {
        self.join.protocols.iter().any(|(name, _)| name == protocol)
    }

    fn is_replaced_by(&self, id: &String, join: &Join) -> bool {
        *id == join.member.id
            || join.member.instance.is_some() && self.join.member.instance == join.member.instance
    }
}

/// The lateness of a timer from which the coordinator assumes an outage.
const OUTAGE_NS: u64 = 500 * MILLISECOND;
