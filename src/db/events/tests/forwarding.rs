//! Tests that an event forwarded between topics arrives exactly once, despite losses and retries.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::{Fixture, event, nack, options, settlement};
use crate::events::{
    Delivery, Disposition, Due, EventsAnswer, EventsCommand, Forwarded, GrantId, GroupOptions, MemberId,
    Mode, NewEvent, Published, SettleNotes, Settled, Settlement, Source, Start, TopicConfig,
};
use crate::model::PartitionName;
use chronon_core::types::{Blob, Nanos, Op};

/// The target's result for a forwarded event.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Came {
    /// It is accepted.
    New,
    /// It is a duplicate or obsolete.
    Known,
    Refused,
}

impl Fixture {
    /// Forwards the event of a delivery. A long one is refused.
    fn comes(&mut self, settled: GrantId, grant: GrantId, is_long: bool) -> Came {
        let source = Source { partition: 9, group: "endpoint:copies".to_string() };
        let payload = Blob::from(vec![b'x'; if is_long { 9 } else { 1 }]);
        let event = NewEvent { payload, ..event(&format!("9:{}", grant.seq), "", Due::In(0)) };
        let events = vec![Forwarded { grant, event }];
        let came = match self.ask(EventsCommand::Forward { topic: "t".into(), source, settled, events }) {
            Ok(EventsAnswer::Forwarded(results)) => match results.as_slice() {
                [None | Some(Published::Duplicate { .. })] => Came::Known,
                [Some(Published::Accepted { .. })] => Came::New,
                [Some(Published::Refused(_))] => Came::Refused,
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        // Consume the event at once, so that it does not keep its message id in the table.
        self.attach("g", 1, 1, options(Mode::Shared));
        let acked = |open: Delivery| settlement(open.grant.seq, open.attempt, Disposition::Ack);
        let settlements = self.deliveries("g", 1).into_iter().map(acked).collect();
        self.settle("g", 1, settlements).expect("a member");
        came
    }

    /// Settles a delivery as the forwarder. Returns true if it was applied, and the source's
    /// watermark.
    fn forwarded(&mut self, delivery: &Delivery, disposition: Disposition) -> (bool, GrantId) {
        let GrantId { op: granted, seq } = delivery.grant;
        let settlement = Settlement { granted, ..settlement(seq, delivery.attempt, disposition) };
        let topic = PartitionName::from("t");
        let group = "f".to_string();
        let member = MemberId(1);
        let settle = EventsCommand::Settle {
            topic,
            group,
            member,
            settlements: vec![settlement],
            after: None,
            notes: SettleNotes::default(),
        };
        match self.ask(settle) {
            Ok(EventsAnswer::Settled { results, in_hand, .. }) => (results == [Settled::Done], in_hand),
            _ => (false, GrantId::default()),
        }
    }
}

fn place(op: u64, seq: u64) -> GrantId {
    GrantId { op: Op::new(op), seq }
}

/// Returns a configuration that forgets message ids almost at once.
fn forgetful() -> TopicConfig {
    let dedup_window = Nanos::from_nanos(0);
    TopicConfig { dedup_window, dedup_ids_max: 2, payload_bytes_max: 8, ..TopicConfig::default() }
}

#[test]
fn forwarding_deduplicates_beyond_the_id_window() {
    let mut target = Fixture::new(forgetful());
    let nothing = GrantId::default();
    assert_eq!(target.comes(nothing, place(1, 0), false), Came::New);
    (1..20).for_each(|seq| assert_eq!(target.comes(nothing, place(2, seq), false), Came::New));
    assert_eq!(target.comes(nothing, place(3, 0), false), Came::Known, "its answer was lost");
    // Everything below 20 is settled, so those records are dropped and late deliveries are ignored.
    (20..26).for_each(|seq| assert_eq!(target.comes(place(9, 20), place(10, seq), false), Came::New));
    assert_eq!(target.comes(nothing, place(3, 0), false), Came::Known);
    assert_eq!(target.comes(nothing, place(9, 19), false), Came::Known);
    let kept = |target: &Fixture| {
        let (_, partition) = target.state.partitions.last().expect("the topic");
        partition
            .sources
            .values()
            .flat_map(|source| source.saved(None).map(|(seq, _)| seq))
            .collect::<Vec<_>>()
    };
    assert_eq!(kept(&target), (20..26).collect::<Vec<_>>());
    // A redrive or seek has a later grant, so the event is accepted again.
    assert_eq!(target.comes(nothing, place(11, 0), false), Came::New);
    assert_eq!(target.comes(place(9, 20), place(12, 0), false), Came::Known);
    assert_eq!(target.restored(), target.state);
}

#[test]
fn a_delivery_from_before_a_refusal_does_not_arrive() {
    let mut target = Fixture::new(forgetful());
    let nothing = GrantId::default();
    assert_eq!(target.comes(nothing, place(5, 3), true), Came::Refused);
    assert_eq!(target.comes(nothing, place(5, 3), true), Came::Refused, "its answer was lost");
    assert_eq!(target.comes(nothing, place(4, 3), false), Came::Known, "nobody waits for this one");
    assert_eq!(target.comes(nothing, place(9, 3), false), Came::New, "it was redriven");
}

/// One step of a generated run.
#[derive(Clone, Copy, Debug)]
enum Step {
    Publish,
    /// The forwarder reads its grants, possibly not for the first time.
    Take,
    /// The forwarder sends any of its past deliveries, with any past watermark of the source.
    Forward {
        which: u16,
        said: u16,
        is_long: bool,
    },
    /// The forwarder settles a delivery by the target's reply, or fails it if the reply was lost.
    Settle {
        which: u16,
        is_heard: bool,
    },
    /// All dead letters are redriven.
    Redrive,
    /// The source's next command shares a log entry with the previous one.
    Stay,
    Pass {
        ms: u64,
    },
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Publish),
        3 => Just(Step::Take),
        8 => (any::<(u16, u16)>(), prop::bool::weighted(0.2))
            .prop_map(|((which, said), is_long)| Step::Forward { which, said, is_long }),
        6 => (any::<u16>(), prop::bool::weighted(0.8))
            .prop_map(|(which, is_heard)| Step::Settle { which, is_heard }),
        1 => Just(Step::Redrive),
        2 => Just(Step::Stay),
        2 => (0..400_u64).prop_map(|ms| Step::Pass { ms }),
    ]
}

proptest! {
    #[test]
    fn an_event_arrives_once(
        course in prop::collection::vec(steps(), 1..300),
        is_ordered in any::<bool>(),
        accepts_late_acks in any::<bool>(),
        attempts_max in 0..3_u32,
    ) {
        let mut source = Fixture::new(TopicConfig::default());
        let mut target = Fixture::new(forgetful());
        let mode = if is_ordered { Mode::Ordered } else { Mode::Shared };
        if accepts_late_acks {
            source.upgrade();
        }
        let options = GroupOptions { attempts_max, start: Start::Earliest, ..options(mode) };
        source.attach("f", 1, 4, options.clone());
        let mut deliveries = Vec::<Delivery>::new();
        let mut said = vec![GrantId::default()];
        let mut arrived = BTreeSet::new();
        let mut told = BTreeMap::new();
        for (number, step) in course.into_iter().enumerate() {
            let pick = |which: u16, of: usize| usize::from(which) % of.max(1);
            match step {
                Step::Publish => {
                    let key = format!("k{}", number % 3);
                    source.publish(&format!("{number}"), &key, Due::In(0));
                }
                Step::Take => {
                    source.attach("f", 1, 4, options.clone());
                    deliveries.extend(source.deliveries("f", 1));
                }
                Step::Forward { which, said: at, is_long } => {
                    let Some(delivery) = deliveries.get(pick(which, deliveries.len())) else { continue };
                    let came = target.comes(said[pick(at, said.len())], delivery.grant, is_long);
                    let is_first = came != Came::New || arrived.insert(delivery.grant.seq);
                    prop_assert!(is_first, "{delivery:?} is accepted twice");
                    told.insert(delivery.grant, came);
                }
                Step::Settle { which, is_heard } => {
                    let Some(delivery) = deliveries.get(pick(which, deliveries.len())) else { continue };
                    let disposition = match told.get(&delivery.grant).filter(|_| is_heard) {
                        Some(Came::New | Came::Known) => Disposition::Ack,
                        Some(Came::Refused) => Disposition::Term { why: "no".to_string() },
                        None => nack(),
                    };
                    // Nobody learns of a grant before its entry is complete.
                    source.stays &= delivery.grant.op != Op::new(source.op);
                    let is_acked = disposition == Disposition::Ack;
                    let (is_done, in_hand) = source.forwarded(delivery, disposition);
                    let is_lost = is_done && is_acked && !arrived.contains(&delivery.grant.seq);
                    prop_assert!(!is_lost, "{delivery:?} is acknowledged, and never arrived");
                    said.push(in_hand);
                }
                // An event may arrive and still run out of attempts. A redrive asks for it again.
                Step::Redrive if attempts_max > 0 => {}
                Step::Redrive => {
                    let topic = PartitionName::from("t");
                    let group = "f".to_string();
                    let letters = (0..200).collect();
                    let revived = source.ask(EventsCommand::Redrive { topic, group, letters });
                    prop_assert!(matches!(revived, Ok(EventsAnswer::Revived(_))), "{revived:?}");
                }
                Step::Stay => source.stay(),
                Step::Pass { ms } => source.pass(ms),
            }
        }
    }
}
