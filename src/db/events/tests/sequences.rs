//! Property tests over long command sequences: snapshots restore the same state, and live consumers
//! finish every event.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::{Fixture, LEASE, event, nack, name, options, settlement};
use crate::events::group::Group;
use crate::events::{
    Delivery, Disposition, Due, Events, EventsCommand, EventsQuery, EventsState, EventsView, Expires,
    Forwarded, GrantId, GroupChange, MemberId, Mode, NewEvent, Rule, SettleNotes, Settlement, Source, Start,
    Succession, TopicConfig, snapshot,
};
use crate::model::{PartitionName, Retention};
use chronon_core::kernel::{ChrApplication, Cursor};
use chronon_core::types::{Nanos, Op, Timestamp};

/// A client command, or the passing of time.
#[derive(Clone, Debug)]
enum Step {
    Publish {
        id: u8,
        key: u8,
        delay_ms: u64,
        count: u8,
        useful_ms: Option<u64>,
    },
    Attach {
        group: u8,
        member: u8,
    },
    /// A claim by a dedicated member that has no credits.
    Claim {
        group: u8,
        count: u32,
    },
    Settle {
        group: u8,
        member: u8,
        which: u8,
        how: u8,
    },
    Detach {
        group: u8,
        member: u8,
        /// The number of its deliveries that it has started.
        begun: usize,
    },
    Cancel {
        id: u8,
    },
    Reschedule {
        id: u8,
        delay_ms: u64,
    },
    Redrive {
        group: u8,
        seq: u64,
    },
    Discard {
        group: u8,
        seq: u64,
    },
    Retain {
        below: u64,
    },
    Recur,
    Occur {
        count: u8,
        lies: bool,
    },
    Pause {
        pauses: bool,
    },
    Forget,
    PauseGroup {
        group: u8,
        pauses: bool,
    },
    Seek {
        group: u8,
        to: Start,
    },
    AlterGroup {
        group: u8,
        attempts_max: u32,
    },
    DeleteGroup {
        group: u8,
        force: bool,
    },
    /// An event from another partition, with that partition's watermark.
    Forward {
        group: u8,
        grant: (u64, u64),
        settled: (u64, u64),
    },
    Close,
    Open {
        is_paused: bool,
    },
    Pass {
        ms: u64,
    },
}

fn steps() -> impl Strategy<Value = Step> {
    let group = 0..2_u8;
    let member = 0..=CLAIMER;
    let id = any::<u8>();
    prop_oneof![
        6 => (id, 0..3_u8, 0..600_u64, 1..4_u8, prop::option::of(0..900_u64)).prop_map(
            |(id, key, delay_ms, count, useful_ms)| Step::Publish { id, key, delay_ms, count, useful_ms },
        ),
        2 => (group.clone(), 0..CLAIMER).prop_map(|(group, member)| Step::Attach { group, member }),
        1 => (group.clone(), 1..4_u32).prop_map(|(group, count)| Step::Claim { group, count }),
        8 => (group.clone(), member.clone(), any::<u8>(), 0..9_u8)
            .prop_map(|(group, member, which, how)| Step::Settle { group, member, which, how }),
        1 => (group.clone(), member, 0..4_usize)
            .prop_map(|(group, member, begun)| Step::Detach { group, member, begun }),
        1 => any::<u8>().prop_map(|id| Step::Cancel { id }),
        1 => (any::<u8>(), 0..600_u64).prop_map(|(id, delay_ms)| Step::Reschedule { id, delay_ms }),
        1 => (group.clone(), 0..40_u64).prop_map(|(group, seq)| Step::Redrive { group, seq }),
        1 => (group.clone(), 0..40_u64).prop_map(|(group, seq)| Step::Discard { group, seq }),
        1 => (group.clone(), any::<bool>())
            .prop_map(|(group, pauses)| Step::PauseGroup { group, pauses }),
        2 => (group.clone(), starts()).prop_map(|(group, to)| Step::Seek { group, to }),
        1 => (group.clone(), 0..4_u32)
            .prop_map(|(group, attempts_max)| Step::AlterGroup { group, attempts_max }),
        1 => (group, any::<bool>()).prop_map(|(group, force)| Step::DeleteGroup { group, force }),
        1 => (0..40_u64).prop_map(|below| Step::Retain { below }),
        1 => Just(Step::Recur),
        3 => (0..5_u8, any::<bool>()).prop_map(|(count, lies)| Step::Occur { count, lies }),
        1 => any::<bool>().prop_map(|pauses| Step::Pause { pauses }),
        1 => Just(Step::Forget),
        2 => (0..3_u8, (0..60_u64, 0..20_u64), (0..60_u64, 0..20_u64))
            .prop_map(|(group, grant, settled)| Step::Forward { group, grant, settled }),
        1 => prop_oneof![
            1 => Just(Step::Close),
            9 => prop::bool::weighted(0.2).prop_map(|is_paused| Step::Open { is_paused }),
        ],
        4 => (0..400_u64).prop_map(|ms| Step::Pass { ms }),
    ]
}

fn starts() -> impl Strategy<Value = Start> {
    prop_oneof![
        Just(Start::Earliest),
        Just(Start::Latest),
        (0..60_u64).prop_map(Start::At),
        (1000..9000_u64).prop_map(|ms| Start::Since(Timestamp::from_nanos(ms * 1_000_000))),
    ]
}

impl Fixture {
    fn take(&mut self, step: Step) {
        let topic = PartitionName::from("t");
        let group_name = |group: u8| ["shared", "ordered"][usize::from(group)].to_string();
        let command = match step {
            Step::Publish { id, key, delay_ms, count, useful_ms } => {
                let expires = useful_ms.map(Expires::After);
                let new = |n: u8| NewEvent {
                    expires,
                    ..event(&format!("{}", id.wrapping_add(n)), &format!("k{key}"), Due::In(delay_ms))
                };
                EventsCommand::Publish { topic, events: (0..count).map(new).collect() }
            }
            Step::Claim { group, count } => {
                let mode = if group == 0 { Mode::Shared } else { Mode::Ordered };
                let options = options(mode);
                let member = MemberId(u128::from(CLAIMER));
                let group = group_name(group);
                let insists = false;
                EventsCommand::Claim {
                    topic,
                    group,
                    options,
                    insists,
                    member,
                    count,
                    lease: LEASE,
                    worker: None,
                }
            }
            Step::Attach { group, member } => {
                let mode = if group == 0 { Mode::Shared } else { Mode::Ordered };
                let credits = u32::from(member) + 2;
                let options = options(mode);
                let member = MemberId(u128::from(member));
                let group = group_name(group);
                let insists = false;
                EventsCommand::Attach {
                    topic,
                    group,
                    options,
                    insists,
                    member,
                    credits,
                    lease: LEASE,
                    worker: None,
                }
            }
            Step::Settle { group, member, which, how } => {
                let group = group_name(group);
                let member = u128::from(member);
                let open = self.deliveries(&group, member);
                let chosen = open.get(usize::from(which) % open.len().max(1));
                let disposition = match how {
                    0..=4 => Disposition::Ack,
                    5 => nack(),
                    6 => Disposition::Term { why: "never".to_string() },
                    7 => Disposition::Release,
                    _ => Disposition::InProgress,
                };
                let of = |open: &Delivery| Settlement {
                    granted: open.grant.op,
                    ..settlement(open.grant.seq, open.attempt, disposition.clone())
                };
                let settlements = chosen.map(of).into_iter().collect();
                let after = Some(GrantId::default());
                EventsCommand::Settle {
                    topic,
                    group,
                    member: MemberId(member),
                    settlements,
                    after,
                    notes: SettleNotes::default(),
                }
            }
            Step::Detach { group, member, begun } => {
                let group = group_name(group);
                let member = u128::from(member);
                let open = self.deliveries(&group, member);
                let begun =
                    open.iter().take(begun).next_back().map(|delivery| delivery.grant).unwrap_or_default();
                EventsCommand::Detach { topic, group, member: MemberId(member), begun }
            }
            Step::Cancel { id } => EventsCommand::CancelHolder { topic, event: name(&format!("{id}")) },
            Step::Reschedule { id, delay_ms } => EventsCommand::RescheduleHolder {
                topic,
                event: name(&format!("{id}")),
                due: Due::In(delay_ms),
            },
            Step::Redrive { group, seq } => {
                EventsCommand::Redrive { topic, group: group_name(group), letters: vec![seq] }
            }
            Step::Discard { group, seq } => {
                EventsCommand::Discard { topic, group: group_name(group), letters: vec![seq] }
            }
            Step::Retain { below } => {
                EventsCommand::Retain { topic, age: None, bytes: None, below: Some(below) }
            }
            Step::Recur => {
                let schedule = "s".to_string();
                let rule = Rule::Every { ms: 100 };
                EventsCommand::Recur {
                    topic,
                    schedule,
                    rule,
                    event: event("", "k0", Due::In(0)),
                    succession: Succession::Resumes,
                }
            }
            Step::Occur { count, lies } => {
                let EventsView::Recurring(rows) = self.state.view(&EventsQuery::AllUnplanned) else { return };
                let Some(known) = rows.first() else { return };
                let revision = known.revision;
                let schedule = "s".to_string();
                let after_ms = known.until_ms + i64::from(lies);
                let occurrence = |nth: u8| {
                    let at = after_ms + i64::from(nth) * 100;
                    let name = name(&format!("{at}"));
                    NewEvent { name, ..event("", "k0", Due::At(at)) }
                };
                let events = (1..=count).map(occurrence).collect();
                let until_ms = after_ms + i64::from(count) * 100;
                EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events }
            }
            Step::Pause { pauses } => EventsCommand::Pause { topic, schedule: "s".to_string(), pauses },
            Step::Forget => EventsCommand::Forget { topic, schedule: "s".to_string() },
            Step::PauseGroup { group, pauses } => {
                EventsCommand::PauseGroup { topic, group: group_name(group), pauses }
            }
            Step::Seek { group, to } => EventsCommand::Seek { topic, group: group_name(group), to },
            Step::AlterGroup { group, attempts_max } => {
                let change = GroupChange { attempts_max: Some(attempts_max), ..GroupChange::default() };
                EventsCommand::AlterGroup { topic, group: group_name(group), change }
            }
            Step::DeleteGroup { group, force } => {
                EventsCommand::DeleteGroup { topic, group: group_name(group), force }
            }
            Step::Forward { group, grant, settled } => {
                let place = |(op, seq): (u64, u64)| GrantId { op: Op::new(op), seq };
                let source = Source { partition: 7, group: format!("{group}") };
                let event = event(&format!("from {group}, {}", grant.1), "", Due::In(0));
                let events = vec![Forwarded { grant: place(grant), event }];
                EventsCommand::Forward { topic, source, settled: place(settled), events }
            }
            Step::Close => {
                let id = self.id();
                EventsCommand::Close { topic, id }
            }
            Step::Open { is_paused } => {
                let anew = TopicConfig { retention: Retention::Queue(0), ..TopicConfig::default() };
                let known = self.state.partitions.values().find(|known| known.closes.is_none());
                let (id, config) = known.map_or((self.id() + 1, anew), |known| {
                    (known.id, TopicConfig { revision: known.config.revision + 1, ..known.config.clone() })
                });
                EventsCommand::Open { topic, config: TopicConfig { is_paused, ..config }, id }
            }
            Step::Pass { ms } => return self.pass(ms),
        };
        let before = self.state.clone();
        if self.ask(command).is_err() {
            assert_eq!(self.state, before, "a refusal leaves the state as it was");
        }
    }

    pub(in crate::events) fn deliveries(&self, group: &str, member: u128) -> Vec<Delivery> {
        let topic = PartitionName::from("t");
        let group = group.to_string();
        let member = MemberId(member);
        let after = GrantId::default();
        match self.state.view(&EventsQuery::Deliveries { topic, group, member, after }) {
            EventsView::Deliveries(open) => open.deliveries,
            _ => Vec::new(),
        }
    }

    /// Returns the state after a round trip through a chunked snapshot.
    pub(in crate::events) fn restored(&self) -> EventsState {
        let mut restored = EventsState::default();
        let mut cursor = Some(Cursor::START);
        while let Some(from) = cursor {
            let mut slice = Vec::new();
            cursor = Events.snapshot(&self.state, from, &mut slice);
            Events.restore(&mut restored, Events::SCHEMA, &slice).expect("its own slice");
        }
        restored
    }

    /// Returns the topic's id, or that of the last deleted topic.
    fn id(&self) -> u32 {
        let open = self.state.partitions.values().find(|known| known.closes.is_none()).map(|known| known.id);
        open.or_else(|| self.state.closed.last_key_value().map(|(id, _)| *id)).unwrap_or(1)
    }

    /// Checks that an ordered group has no key open twice, no member exceeds its credits, and the
    /// floor passes nothing unfinished.
    fn check(&self) {
        let Some((_, partition)) = self.state.partitions.last() else { return };
        for group in partition.groups.values() {
            let mut keys = BTreeSet::new();
            let mut by_member: BTreeMap<MemberId, u32> = BTreeMap::new();
            for seq in 0..partition.backlog.next_seq() {
                let Some(open) = group.open(seq) else { continue };
                *by_member.entry(open.member).or_default() += 1;
                let ready = partition.backlog.get(seq).expect("an open event is retained");
                assert!(!ready.expired, "{ready:?} is open");
                let key = ready.record.key;
                assert!(keys.insert(key) || group.head.options.mode == Mode::Shared, "{key} is open twice");
            }
            for (member, count) in by_member {
                let most = group.member(member).map_or(0, |member| member.credits);
                assert!(count <= most || member == MemberId(u128::from(CLAIMER)), "{member:?}");
            }
            let below =
                partition.backlog.in_memory(None).take_while(|(seq, _)| *seq < group.first_unfinished());
            for (seq, ready) in below.filter(|(seq, _)| group.is_for(*seq)) {
                assert!(group.is_settled(seq, ready.record.key), "{seq} is not settled: {ready:?}");
            }
        }
        for (seq, ready) in partition.backlog.in_memory(None).filter(|(_, ready)| !ready.expired) {
            let settled = |group: &&Group| group.is_for(seq) && group.had_settled(seq, ready.record.key);
            let count = partition.groups.values().filter(settled).count();
            assert_eq!(usize::try_from(ready.settled_by), Ok(count), "groups have settled {seq}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_restored_state_is_the_same_with_its_agenda(
        course in prop::collection::vec(steps(), 1..120),
        age_ms in prop::option::of(50..2000_u64),
        retain_bytes in prop::option::of(0..20_u64),
        expires_unsettled in any::<bool>(),
        tracks_from in 0..80_usize,
    ) {
        let retain_age = age_ms.map(Nanos::from_millis);
        let config = TopicConfig {
            dead_max: 3,
            dedup_ids_max: 100,
            retain_age,
            retain_bytes,
            expires_unsettled,
            ..TopicConfig::default()
        };
        let mut fixture = Fixture::keeping(3, config);
        for (number, step) in course.into_iter().enumerate() {
            if number == tracks_from {
                fixture.upgrade();
            }
            fixture.take(step);
            fixture.check();
        }
        prop_assert!(snapshot::resumes_anywhere(&fixture.state));
        prop_assert_eq!(fixture.restored(), fixture.state);
    }

    #[test]
    fn everything_ends_once_consumers_are_live(course in prop::collection::vec(steps(), 1..120)) {
        let mut fixture = Fixture::new(TopicConfig::default());
        for step in course {
            fixture.take(step);
        }
        fixture.take(Step::Open { is_paused: false });
        for round in 0..400 {
            for group in 0..2 {
                fixture.take(Step::PauseGroup { group, pauses: false });
                if round % 5 == 0 {
                    fixture.take(Step::Attach { group, member: 1 });
                }
                for which in 0..4 {
                    fixture.take(Step::Settle { group, member: 1, which, how: 0 });
                }
            }
            fixture.pass(300);
        }
        let (_, partition) = fixture.state.partitions.last().expect("one topic");
        prop_assert_eq!(partition.schedule.len(), 0);
        for group in partition.groups.values() {
            prop_assert_eq!(group.head.floor, partition.backlog.next_seq(), "{}", group.head.name.clone());
            let counts = group.counts();
            prop_assert_eq!((counts.open, counts.resting, counts.again), (0, 0, 0));
        }
        let dead: BTreeSet<u64> =
            partition.groups.values().flat_map(|group| group.dead_letters(0).map(|(seq, _)| seq)).collect();
        let kept: BTreeSet<u64> = partition.backlog.in_memory(None).map(|(seq, _)| seq).collect();
        prop_assert_eq!(kept, dead, "what is kept is a dead letter of some group");
    }
}

/// The member that pulls. Members with lower ids have credits.
const CLAIMER: u8 = 3;
