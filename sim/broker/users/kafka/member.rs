//! A member of a Kafka group. It joins, syncs, reads the committed offsets, and then alternates between
//! fetches and heartbeats.

use chronon_broker::api::{
    CommitOffsets, DescribeKafkaGroup, JoinKafkaGroup, KafkaHeartbeat, LeaveKafkaGroup, Response,
    SyncKafkaGroup,
};
use chronon_core::types::{Blob, Nanos};
use chronon_db::coordinator::{
    CommittedOffset, CoordinatorError as Error, Generation, Join, KafkaGroup, MemberRef,
};

use super::super::super::names::INPUT;
use super::super::calls::Turn;
use super::reader::Positions;
use super::session::{Action, Answer, call};
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Member {
    group: &'static str,
    me: MemberRef,
    state: State,
    positions: Positions,
    /// The number of partitions that the topic had at its last join.
    partitions: usize,
    beats_at: WorldTime,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum State {
    Outside,
    /// It has its partitions, but not their offsets.
    Assigned,
    Reading,
}

impl Member {
    pub(super) fn new(group: &'static str, name: &str, is_static: bool) -> Self {
        let me =
            MemberRef { id: String::new(), instance: is_static.then(|| name.to_owned()), generation: -1 };
        Self {
            group,
            me,
            state: State::Outside,
            positions: Positions::default(),
            partitions: 0,
            beats_at: WorldTime::ZERO,
        }
    }

    /// Acts as a member that commits its offsets without a transaction.
    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        match self.poll(answer, turn) {
            Ok(_) => call(self.commit(turn.history.kafka.records.begin(false))),
            Err(action) => action,
        }
    }

    /// Returns the numbers of new records, or the next step towards them.
    pub(super) fn poll(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Result<Vec<usize>, Action> {
        let Some(answer) = answer else { return Err(self.next(turn)) };
        match answer.response() {
            Some(Response::JoinKafkaGroup(Ok(generation))) => return Err(self.sync(generation, turn)),
            Some(Response::SyncKafkaGroup(Ok(assigned))) => {
                let positions = assigned.assignment.as_slice().iter().skip(1);
                self.positions.0 =
                    positions.map(|position| ((INPUT.to_owned(), u32::from(*position)), 0)).collect();
                self.state = State::Assigned;
            }
            Some(Response::DescribeKafkaGroup(Some(state))) => self.seek(&state.group)?,
            Some(Response::Fetch(_)) => {
                // An aborted transaction at the end of a log moves a position too.
                let before = self.positions.0.clone();
                let (numbers, _) = self.positions.advance(&answer);
                return if self.positions.0 == before { Err(Action::Rest(50)) } else { Ok(numbers) };
            }
            Some(
                Response::JoinKafkaGroup(Err(error))
                | Response::SyncKafkaGroup(Err(error))
                | Response::KafkaHeartbeat(Err(error))
                | Response::CommitOffsets(Err(error)),
            ) if self.recovers_from(error) => {}
            Some(Response::CommitOffsets(Ok(results))) if results.iter().all(Result::is_ok) => {}
            Some(Response::KafkaHeartbeat(Ok(())) | Response::LeaveKafkaGroup(Ok(_))) => {}
            None if answer.result.is_none() => self.rewind(),
            _ => return Err(answer.unexpected(turn)),
        }
        Err(self.next(turn))
    }

    /// Goes back to the committed offsets.
    pub(super) fn rewind(&mut self) {
        self.state = self.state.min(State::Assigned);
    }

    /// Prepares to join again. Returns false for an error that this does not cure.
    pub(super) fn recovers_from(&mut self, error: &Error) -> bool {
        match error {
            Error::MemberIdRequired(id) => self.me.id.clone_from(id),
            Error::UnknownMember | Error::FencedInstance => self.me.id.clear(),
            Error::Rebalancing | Error::IllegalGeneration => {}
            _ => return false,
        }
        self.state = State::Outside;
        true
    }

    /// Returns true if some member is already in a later generation.
    pub(super) fn is_outdated(&self, turn: &Turn<'_>) -> bool {
        turn.history.kafka.coordinator.generation(self.group) > self.me.generation
    }

    pub(super) fn commit(&self, write: usize) -> CommitOffsets {
        let stored = |offset| CommittedOffset { offset, leader_epoch: -1, metadata: write.to_string() };
        let offsets = self.positions.0.iter().map(|(at, offset)| (at.clone(), stored(*offset))).collect();
        CommitOffsets { group: self.group.to_owned(), member: self.me.clone(), offsets }
    }

    fn next(&mut self, turn: &mut Turn<'_>) -> Action {
        let group = self.group.to_owned();
        let member = self.me.clone();
        let partitions = turn.history.kafka.logs.partitions(INPUT).len();
        if self.state == State::Outside || self.partitions != partitions {
            (self.state, self.partitions) = (State::Outside, partitions);
            let join = Join {
                member,
                learns_id: turn.draw.below(4) > 0,
                session_timeout: Nanos::from_millis(turn.draw.between(1500, 3000)),
                rebalance_timeout: Nanos::from_millis(turn.draw.between(1000, 2000)),
                protocol_type: "consumer".to_owned(),
                protocols: vec![("rotating".to_owned(), Blob::default())],
                // A restarted static member must not keep a generation that lacks the new partition.
                topics: [INPUT.to_owned(), format!("absent-{partitions}")].into(),
                ..Join::default()
            };
            call(JoinKafkaGroup { group, join })
        } else if self.beats_at <= turn.now {
            self.beats_at = turn.now.after(500 * MILLISECOND);
            if turn.is_healed || turn.draw.below(40) > 0 {
                return call(KafkaHeartbeat { group, member });
            }
            (self.state, self.me.id) = (State::Outside, String::new());
            call(LeaveKafkaGroup { group, members: vec![member] })
        } else if self.positions.0.is_empty() {
            Action::Rest(200)
        } else if self.state == State::Assigned {
            call(DescribeKafkaGroup { group, with_bounds: false })
        } else {
            self.positions.fetch(if turn.is_healed { &[1500] } else { &[1, 400, 1500, 1500] }, 500, turn)
        }
    }

    /// A leader assigns differently each time, so that a generation with two assignments has two owners.
    fn sync(&mut self, Generation { member, members, .. }: &Generation, turn: &mut Turn<'_>) -> Action {
        self.me = member.clone();
        let shift = turn.draw.below(6) as usize;
        let partitions = turn.history.kafka.logs.partitions(INPUT).len();
        let assignment = |index| {
            let own = (0..partitions).filter(|position| (position + shift) % members.len() == index);
            Blob::from(
                [member.generation as u8].into_iter().chain(own.map(|at| at as u8)).collect::<Vec<_>>(),
            )
        };
        let assignments =
            members.iter().enumerate().map(|(index, of)| (of.id.clone(), assignment(index))).collect();
        call(SyncKafkaGroup { group: self.group.to_owned(), member: member.clone(), assignments })
    }

    fn seek(&mut self, group: &KafkaGroup) -> Result<(), Action> {
        if self.positions.0.keys().any(|at| group.unstable.contains(at)) {
            return Err(Action::Rest(150));
        }
        self.positions
            .0
            .iter_mut()
            .for_each(|(at, next)| *next = group.offsets.get(at).map_or(0, |of| of.offset));
        self.state = State::Reading;
        Ok(())
    }
}
