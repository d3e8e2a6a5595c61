use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::CoordinatorAnswer as Answer;
use super::CoordinatorError as Error;
use super::*;
use chronon_core::types::{Blob, Nanos};

#[derive(Default)]
struct Rig {
    state: Coordinator,
    now: Timestamp,
}

impl Cluster for () {
    fn has_partition(&self, (topic, _): &TopicPartition) -> bool {
        topic == "t"
    }

    fn has_group(&self, _: GroupId) -> bool {
        true
    }
}

impl Rig {
    /// Also checks that a snapshot which resumes after each row restores the state and its indexes.
    fn run(&mut self, command: CoordinatorCommand) -> Coordinated {
        let answer = self.state.execute(command, &(), self.now);
        let mut copy = Coordinator::default();
        let mut after = None;
        while let Some((key, row)) = self.state.rows_after(after.clone().as_ref()).next() {
            copy.restore(row);
            after = Some(key);
        }
        assert_eq!(copy, self.state);
        answer
    }

    fn pass(&mut self, seconds: u64) {
        let end = self.now.after(Nanos::from_secs(seconds));
        while let Some(at) = self.state.next_wakeup().filter(|at| *at <= end) {
            self.state.wake(at);
        }
        self.now = end;
    }

    fn group(&mut self, step: GroupStep) -> Coordinated {
        self.run(CoordinatorCommand::Group("g".into(), step))
    }

    fn join(&mut self, instance: Option<&str>, new_id: &str) -> Coordinated {
        self.group(Self::join_step(instance, new_id))
    }

    fn join_step(instance: Option<&str>, new_id: &str) -> GroupStep {
        let join = Join {
            member: MemberRef { instance: instance.map(Into::into), ..MemberRef::default() },
            session_timeout: Nanos::from_secs(10),
            rebalance_timeout: Nanos::from_secs(20),
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Blob::default())],
            ..Join::default()
        };
        GroupStep::Join(join, new_id.into())
    }

    fn with_member(instance: Option<&str>) -> (Self, MemberRef) {
        let mut rig = Self::default();
        let member = MemberRef { id: "a".into(), instance: instance.map(Into::into), generation: 1 };
        rig.join(instance, "a").unwrap();
        rig.pass(1);
        rig.group(GroupStep::Sync(member.clone(), vec![("a".into(), Blob::from(vec![7]))])).unwrap();
        (rig, member)
    }

    fn described(&self) -> KafkaGroup {
        self.state.describe_group(&"g".to_string()).unwrap()
    }

    fn step(&mut self, step: TransactionStep) -> Result<TransactionView, Error> {
        let key = TransactionKey::Kafka("x".into());
        let Answer::Transaction(view) =
            self.run(CoordinatorCommand::Transaction { key, caller: None, step })?
        else {
            panic!()
        };
        Ok(view)
    }

    fn init(&mut self, current: Option<ProducerEpoch>) -> Result<ProducerEpoch, Error> {
        Ok(self.step(TransactionStep::Init { timeout: Nanos::from_secs(60), current })?.producer)
    }

    fn stage_offset(&mut self, member: MemberRef) -> ProducerEpoch {
        let producer = self.init(None).unwrap();
        self.step(TransactionStep::Add(producer, BTreeSet::from([EVENTS]))).unwrap();
        let offsets = vec![(("t".into(), 0), CommittedOffset { offset: 5, ..CommittedOffset::default() })];
        self.step(TransactionStep::StageOffsets {
            producer,
            link: Link::default(),
            group: "g".into(),
            member,
            offsets,
        })
        .unwrap();
        producer
    }

    fn commit(&mut self, producer: ProducerEpoch, added: u64) -> Result<Phase, Error> {
        Ok(self
            .step(TransactionStep::End { producer, link: Link { added, ..Link::default() }, commits: true })?
            .phase)
    }

    fn resolve(&mut self, number: u64) {
        self.run(CoordinatorCommand::Resolved(vec![(EVENTS, vec![number])])).unwrap();
    }
}

const EVENTS: GroupId = GroupId::new(4);

#[test]
fn a_static_member_keeps_its_assignment_and_fences_its_old_id() {
    let (mut rig, old) = Rig::with_member(Some("i"));
    let Ok(Answer::Joined(joined)) = rig.join(Some("i"), "b") else { panic!() };
    assert_eq!((joined.member.generation, joined.is_assigned), (1, true));
    let Ok(Answer::Synced(synced)) = rig.group(GroupStep::Sync(joined.member, Vec::new())) else { panic!() };
    assert_eq!(synced.assignment.as_slice(), [7]);
    assert_eq!(rig.group(GroupStep::Heartbeat(old)), Err(Error::FencedInstance));
}

#[test]
fn under_schema_3_a_group_grows_while_its_assignments_have_room() {
    let fill = |rig: &mut Rig, first: usize| {
        (first..).find(|number| {
            let command = CoordinatorCommand::Group("g".into(), Rig::join_step(None, &number.to_string()));
            rig.state.execute(command, &(), rig.now) == Err(Error::TooLarge)
        })
    };
    let mut rig = Rig::default();
    assert_eq!(fill(&mut rig, 0), Some(1000));
    rig.state.extend();
    let count = fill(&mut rig, 1000).unwrap();
    assert!(count > 1800, "{count}");
    rig.pass(1);
    let leader = MemberRef { id: "0".into(), instance: None, generation: 1 };
    let assignments = (0..count).map(|number| (number.to_string(), Blob::from(vec![0; 500])));
    rig.group(GroupStep::Sync(leader, assignments.collect())).unwrap();
    assert_eq!(rig.described().state, GroupState::Stable);
}

#[test]
fn an_outage_extends_sessions_and_silence_ends_them() {
    let (mut rig, _) = Rig::with_member(None);
    rig.now = rig.now.after(Nanos::from_secs(60));
    rig.state.wake(rig.now);
    assert_eq!(rig.described().state, GroupState::Stable);
    rig.pass(10);
    assert_eq!(rig.described().state, GroupState::Empty);
    rig.pass(600);
    assert_eq!((rig.state.bytes, rig.state.next_wakeup()), (0, None));
}

#[test]
fn offsets_take_effect_once_the_groups_have_resolved_and_go_with_their_topic() {
    let (mut rig, member) = Rig::with_member(None);
    let producer = rig.stage_offset(member);
    assert_eq!(rig.commit(producer, 1), Ok(Phase::Committed));
    assert_eq!((rig.described().offsets.len(), rig.described().unstable.len()), (0, 1));
    rig.resolve(1);
    assert_eq!((rig.described().offsets.len(), rig.described().unstable.len()), (1, 0));
    rig.state.forget_topic("t");
    assert!(rig.described().offsets.is_empty());
}

#[test]
fn a_rebalance_waits_for_held_offsets_and_aborts_at_its_deadline() {
    let (mut rig, member) = Rig::with_member(None);
    let producer = rig.stage_offset(member);
    rig.join(None, "b").unwrap();
    rig.pass(20);
    assert_eq!((rig.described().generation, rig.commit(producer, 1)), (1, Err(Error::Fenced)));
    rig.resolve(1);
    assert_eq!((rig.described().generation, rig.described().offsets.len()), (2, 0));
    assert_eq!(rig.init(Some(producer)), Ok((1, 1)));
    assert_eq!((rig.init(None), rig.init(Some(producer))), (Ok((1, 2)), Err(Error::Fenced)));
}

#[test]
fn a_delayed_commit_does_not_end_the_next_transaction() {
    let mut rig = Rig::default();
    let producer = rig.init(None).unwrap();
    rig.step(TransactionStep::Add(producer, BTreeSet::new())).unwrap();
    assert_eq!(
        (rig.commit(producer, 1), rig.commit(producer, 0)),
        (Ok(Phase::Committed), Ok(Phase::Committed))
    );
    rig.step(TransactionStep::Add(producer, BTreeSet::new())).unwrap();
    assert_eq!(
        (rig.commit(producer, 1), rig.commit(producer, 2)),
        (Err(Error::StaleLink), Ok(Phase::Committed))
    );
}
