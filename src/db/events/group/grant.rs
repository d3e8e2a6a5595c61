//! Assignment of buffered events to the members of a consumer group, by credits and ordering keys.

use alloc::vec::Vec;
use core::ops::Bound;

use super::flows::Place;
use super::members::Member;
use super::sorting::{Candidate, SORTED_MAX, Sorting};
use super::{Group, GroupKey, Moment, Open};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::values::{GrantId, MemberId, Mode};
use crate::events::job_state::{Job, JobState, Lanes};
use crate::events::seqs::Queued;
use chronon_core::collections::NumberRun;
use chronon_core::types::{Timestamp, u64_of, usize_of};

/// The queue that an event was buffered in.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Queue {
    Again,
    Repeats,
    New,
    Lanes,
}

impl Group {
    /// Grants buffered events to members with free credits. Work beyond the limit of one log entry
    /// is deferred to the next.
    ///
    /// Members are served round-robin. Each gets its share as one consecutive run, because
    /// neighbouring payloads are read from the log together. `end` is the end of the ready
    /// sequence, and `candidate` looks up an event in it. `edge` is the group's next event that is on disk, or `end`.
    ///
    /// Returns the granted events in the order of their turns if the group sorts them, and otherwise none.
    pub(in crate::events) fn grant(
        &mut self,
        place: GroupKey,
        (edge, mut end): (u64, u64),
        candidate: impl Fn(u64) -> Candidate,
        (jobs, sorting): (&JobState, Sorting),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Vec<u64> {
        assert!(self.head.floor <= self.head.next, "a consumer group's floor never passes its next event");
        assert!(self.head.next <= end, "a consumer group stays within the ready sequence");
        let mut turns = Vec::new();
        if self.head.is_paused {
            return turns;
        }
        self.drop_outdated_paces(place, moment, agenda);
        let sorts = jobs.head.lanes == Lanes::InUse || self.has_own_lanes();
        if sorts && (!self.sort(edge, sorting, &candidate, jobs) || self.head.next < end) {
            self.defer_work(place, moment, agenda);
            if sorting == Sorting::Whole {
                return turns;
            }
            end = self.head.next;
        }
        self.unblock_tasks();
        let tracks_jobs = self.tracks_jobs();
        let rooms = self.members.values().map(Member::room).filter(|room| *room > 0);
        let (with_room, mut room) = rooms.fold((0, 0), |(members, all), room| (members + 1, all + room));
        room = room.min(self.room_in_limits());
        let share = self.buffered(end).min(room).div_ceil(u64::max(with_room, 1));
        let mut run: Option<(MemberId, u64)> = None;
        let mut steps = 0;
        let has_cold_queues = self.cold_count() > 0;
        let mut granted: Option<(NumberRun, Open)> = None;
        while room > 0 && self.offer_turns(end) {
            let awaits_queues = has_cold_queues && self.awaits_queues();
            if steps == STEPS_MAX || (edge..end).contains(&self.head.next) || awaits_queues {
                self.defer_work(place, moment, agenda);
                break;
            }
            steps += 1;
            let Some((queue, seq, attempts)) = self.next_buffered(end) else { break };
            if queue == Queue::New && self.is_passed_over(seq) {
                continue;
            }
            let key = match candidate(seq) {
                Candidate::Key(key) => key,
                Candidate::Gone => {
                    self.pass(seq, 0);
                    continue;
                }
                Candidate::Expired => {
                    self.pass_expired(seq, 0);
                    continue;
                }
                Candidate::Expires(_) if queue == Queue::Repeats => {
                    self.repeats.push(seq, attempts, Timestamp::default());
                    break;
                }
                Candidate::Expires(_) => {
                    self.again.insert(seq, attempts);
                    break;
                }
            };
            if self.head.options.mode == Mode::Ordered && self.is_blocked(seq, attempts, key) {
                continue;
            }
            let job = self.with_declared(jobs.of(seq));
            let job = job.as_deref();
            if self.waits_for_steps(seq, attempts, job)
                || (tracks_jobs && self.waits_for_limits(queue, (seq, attempts), job, end, moment))
            {
                continue;
            }
            let goes_on = run.filter(|(member, left)| *left > 0 && self.has_room(*member));
            let next = goes_on.or_else(|| self.next_member().map(|member| (member, share)));
            let Some((member, left)) = next else { panic!("there is room for {room} more") };
            run = Some((member, left.saturating_sub(1)));
            let mut open = self.assign((seq, attempts, key), member, moment);
            if tracks_jobs || job.is_some() {
                open = self.begin_job(place, (seq, open), job, moment, agenda);
            }
            if !granted.as_mut().is_some_and(|(seqs, shared)| *shared == open && seqs.extend(seq)) {
                self.open_deliveries(place, granted.replace((NumberRun::of(seq), open)), agenda);
            }
            room -= 1;
            if sorts {
                turns.push(seq);
            }
            if queue == Queue::Repeats || attempts == 0 {
                self.repeats.yields = queue == Queue::Repeats;
            }
        }
        self.open_deliveries(place, granted, agenda);
        turns
    }

    /// Returns true if an event can be granted, after giving a turn to the tasks that the last step has left room for.
    #[inline(always)]
    fn offer_turns(&mut self, end: u64) -> bool {
        if self.jobs.flows.has_blocked() {
            self.unblock_tasks();
        }
        self.has_buffered(end)
    }

    /// Returns the most new events that the group's grants look at, if it gains `credits`.
    pub(in crate::events) fn reach(&self, credits: u64, sorts: bool) -> u64 {
        let room = credits + self.room();
        let passed_over = self.settled.behind(self.head.next.checked_sub(1)).take(usize_of(STEPS_MAX.into()));
        if sorts || self.has_own_lanes() {
            SORTED_MAX.into()
        } else if room == 0 {
            0
        } else if self.head.options.mode == Mode::Ordered {
            room + u64::from(STEPS_MAX)
        } else {
            // Reaching the edge defers the grants, even if the last credit has gone to a retry.
            room + u64_of(passed_over.count()) + 1
        }
    }

    /// Returns the most credits that the group gains in an entry that adds some, and finishes this many events.
    pub(in crate::events) fn gain(&self, new_credits: u64, finished: u64) -> u64 {
        if new_credits == 0 && self.members.is_empty() { 0 } else { new_credits + finished }
    }

    /// Sums the free credits of the members.
    pub(in crate::events) fn room(&self) -> u64 {
        self.members.values().map(Member::room).sum()
    }

    /// Sums the credits of the members.
    pub(in crate::events) fn credits(&self) -> u64 {
        self.members.values().map(|member| u64::from(member.credits)).sum()
    }

    /// Sets an alarm so that the next log entry continues to grant or to retire, unless one is set.
    pub(in crate::events) fn defer_work(
        &mut self,
        GroupKey { topic, group }: GroupKey,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        if self.head.deferred_at.is_none() {
            let at = moment.now.next();
            self.head.deferred_at = Some(at);
            agenda.set(at, Alarm::Grant { topic, group });
        }
    }

    /// Records that the alarm for deferred work has fired.
    pub(in crate::events) fn clear_deferred(&mut self) {
        self.head.deferred_at = None;
    }

    /// Grants a certain event to a member with a free credit, whatever the limits. Does nothing unless the event
    /// waits for an attempt, and no other holds its ordering key.
    pub(in crate::events) fn reserve(
        &mut self,
        place: GroupKey,
        (seq, key, job): (u64, u64, Option<&Job>),
        is_expired: impl Fn(u64) -> bool,
        member: MemberId,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        while let Some(passed) = self.take_new(seq + 1) {
            if self.is_passed_over(passed) {
                continue;
            }
            if is_expired(passed) {
                self.pass_expired(passed, 0);
            } else {
                self.again.insert(passed, 0);
            }
        }
        let is_ordered = self.head.options.mode == Mode::Ordered;
        let Some(attempts) = self.dequeue(place, seq, key, agenda) else { return };
        if (is_ordered && self.is_blocked(seq, attempts, key)) || self.waits_for_steps(seq, attempts, job) {
            return;
        }
        let open = self.assign((seq, attempts, if is_ordered { key } else { 0 }), member, moment);
        let job = self.with_declared(job);
        let open = self.begin_job(place, (seq, open), job.as_deref(), moment, agenda);
        self.open_deliveries(place, Some((NumberRun::of(seq), open)), agenda);
    }

    /// Returns true if an event below `end` waits to be granted, and the group's limits allow that.
    #[inline(always)]
    pub(in crate::events) fn has_buffered(&self, end: u64) -> bool {
        self.buffered(end) > 0 && self.room_in_limits() > 0
    }

    /// Returns true if the event's flow or task is at a limit, and puts the event into its lane. A repeat goes last there,
    /// so that events which keep failing do not starve their own flow.
    fn waits_for_limits(
        &mut self,
        queue: Queue,
        (seq, attempts): (u64, u32),
        job: Option<&Job>,
        end: u64,
        moment: Moment,
    ) -> bool {
        let order = if queue == Queue::Repeats { end } else { seq };
        let place = Place { lane: self.lane_of(job), order, attempts };
        if let Some(job) = job
            && let Some(task) = self.limited_task(job)
        {
            return self.waits_for_task(seq, place, job, task, moment.op);
        }
        let is_at_limit = self.is_at_limit(place.lane.flow);
        if is_at_limit {
            self.queue_in_lane(seq, place);
        }
        is_at_limit
    }

    pub(super) fn buffered(&self, end: u64) -> u64 {
        let in_lanes = if self.jobs.flows.has_turn() { self.jobs.flows.len() } else { 0 };
        u64_of(self.count_retries() + in_lanes) + self.count_new(end)
    }

    fn has_room(&self, member: MemberId) -> bool {
        self.members.get(&member).is_some_and(|member| member.room() > 0)
    }

    /// Takes the next event to grant. Returns its queue, its sequence number and its attempts so far.
    fn next_buffered(&mut self, end: u64) -> Option<(Queue, u64, u32)> {
        let has_new = self.head.next < end || self.jobs.flows.has_turn();
        // In an ordered group, each ack puts the next event of its key in `again`. That one is new too.
        let is_repeats_turn = match self.again.first() {
            Some((_, 0)) => !self.repeats.yields,
            Some(_) => false,
            None => !(has_new && self.repeats.yields),
        };
        if is_repeats_turn
            && !self.holds_repeats()
            && let Some((seq, attempts)) = self.repeats.pop()
        {
            return Some((Queue::Repeats, seq, attempts));
        }
        if let Some((seq, attempts)) = self.again.pop_first() {
            return Some((Queue::Again, seq, attempts));
        }
        if self.jobs.flows.has_turn() {
            return self.jobs.flows.pop().map(|(seq, attempts)| (Queue::Lanes, seq, attempts));
        }
        Some((Queue::New, self.take_new(end)?, 0))
    }

    /// Returns true if repeats must wait for a member that is busy, because all that have room may be hung.
    /// Such members would otherwise take the same events at each timeout, until no attempt is left.
    fn holds_repeats(&self) -> bool {
        let mut prompt = self.members.values().filter(|member| !member.is_late && member.credits > 0);
        self.has_repeats() && prompt.clone().next().is_some() && prompt.all(|member| member.room() == 0)
    }

    pub(in crate::events) fn has_repeats(&self) -> bool {
        self.repeats.len() + self.cold.repeats.len() > 0
    }

    /// Returns true if another event blocks the key, and queues this one behind it. Otherwise this
    /// event takes the key.
    pub(super) fn is_blocked(&mut self, seq: u64, attempts: u32, key: u64) -> bool {
        match self.busy.get(&key) {
            Some(holder) if *holder != seq => {
                let replaced = self.held.insert((key, seq), attempts);
                assert!(replaced.is_none(), "event {seq} waits for its key once");
                true
            }
            Some(_) => false,
            None => {
                self.busy.insert(key, seq);
                false
            }
        }
    }

    /// Unblocks an ordering key, and passes it to the oldest event that waits for it.
    pub(super) fn free_key(&mut self, seq: u64, key: u64) {
        if self.busy.get(&key) != Some(&seq) {
            return;
        }
        self.busy.remove(&key);
        let Some(seq) = self.next_held(key) else { return };
        self.busy.insert(key, seq);
        if let Some(attempts) = self.held.remove(&(key, seq)) {
            self.again.insert(seq, attempts);
        } else {
            self.cold.held.remove(Queued::by_name(key, seq));
            self.cold.again.insert(Queued::by_seq(seq));
        }
    }

    /// Returns the next member with a free credit, round-robin. A late member may be hung, so it is
    /// chosen only if all candidates are late.
    fn next_member(&mut self) -> Option<MemberId> {
        let behind = self.head.turn.map_or(Bound::Unbounded, Bound::Excluded);
        let in_turn = || self.members.range((behind, Bound::Unbounded)).chain(&self.members);
        let mut with_room = in_turn().filter(|(_, member)| member.room() > 0);
        let prompt = in_turn().find(|(_, member)| member.room() > 0 && !member.is_late);
        let next = prompt.or_else(|| with_room.next()).map(|(id, _)| *id);
        self.head.turn = next.or(self.head.turn);
        next
    }

    /// Takes one of the member's credits. Returns the delivery for [`Self::open_deliveries`].
    #[inline(always)]
    fn assign(&mut self, (seq, attempts, key): (u64, u32, u64), member: MemberId, moment: Moment) -> Open {
        let attempt = attempts.saturating_add(1);
        let granted = moment.op;
        let until = moment.after(self.head.options.ack_timeout);
        // The event may have been discarded before a seek.
        self.unsettled.remove(&seq);
        self.outcomes.remove(&seq);
        let holder = self.members.get_mut(&member).expect("only a member gets a delivery");
        holder.open.insert(GrantId { op: granted, seq });
        assert!(u64_of(holder.open.len()) <= u64::from(holder.credits), "a grant needs a free credit");
        Open { member, attempt, granted, until, key }
    }

    fn open_deliveries(
        &mut self,
        GroupKey { topic, group }: GroupKey,
        granted: Option<(NumberRun, Open)>,
        agenda: &mut Agenda,
    ) {
        let Some((seqs, open)) = granted else { return };
        let is_new = self.open.insert_run(seqs, open);
        assert!(is_new, "each event of {seqs:?} has one open delivery");
        agenda.set_all(open.until, Alarm::Unsettled { topic, group, seq: seqs.first() }, seqs);
    }
}

/// The maximum number of events that one log entry grants or queues behind their keys.
pub(in crate::events) const STEPS_MAX: u32 = 4096;
