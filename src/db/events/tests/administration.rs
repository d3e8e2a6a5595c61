//! Tests of admin commands: pause, seek, alter, delete and restore.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::retention::kept;
use super::{Fixture, MS, event, nack, options, settlement};
use crate::events::EventStatus;
use crate::events::{
    DeadLetter, Disposition, Due, Ending, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView,
    GroupChange, GroupOptions, GroupView, KeptFrom, MemberId, Mode, NameHash, PastEnd, PastName, Published,
    RestoredEvent, SettleNotes, Settled, Settlement, Start, TopicConfig,
};
use crate::model::{PartitionName, Retention};
use chronon_core::types::{Nanos, Timestamp};

/// Returns a partition with ready events `a` to `d`. Member 1 of group `g` holds two of them.
fn four() -> Fixture {
    let mut fixture = Fixture::keeping(100, TopicConfig::default());
    for id in ["a", "b", "c", "d"] {
        fixture.publish(id, "", Due::In(0));
    }
    fixture.attach("g", 1, 2, patient());
    assert_eq!(fixture.open("g", 1), [(0, 1), (1, 1)]);
    fixture
}

fn patient() -> GroupOptions {
    GroupOptions { ack_timeout: Nanos::from_secs(60), ..options(Mode::Shared) }
}

fn pause(fixture: &mut Fixture, pauses: bool) {
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let answer = fixture.ask(EventsCommand::PauseGroup { topic, group, pauses });
    assert_eq!(answer, Ok(EventsAnswer::GroupChanged { options: patient(), is_paused: pauses }));
}

fn seek(fixture: &mut Fixture, to: Start) -> (u64, u64) {
    match fixture.ask(EventsCommand::Seek { topic: "t".into(), group: "g".to_string(), to }) {
        Ok(EventsAnswer::Sought { seq, closed }) => (seq, closed),
        other => panic!("{other:?}"),
    }
}

fn delete(fixture: &mut Fixture, force: bool) -> Result<EventsAnswer, EventsError> {
    fixture.ask(EventsCommand::DeleteGroup { topic: "t".into(), group: "g".to_string(), force })
}

fn ack(fixture: &mut Fixture, seq: u64) -> Vec<Settled> {
    fixture.settle("g", 1, vec![settlement(seq, 1, Disposition::Ack)]).expect("a member")
}

fn groups(fixture: &Fixture) -> Vec<GroupView> {
    match fixture.state.view(&EventsQuery::Partition { topic: "t".into() }) {
        EventsView::Partition(view) => view.groups,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_paused_group_gets_no_grants_but_can_settle() {
    let mut fixture = four();
    pause(&mut fixture, true);
    assert_eq!(ack(&mut fixture, 0), [Settled::Done]);
    fixture.settle("g", 1, vec![settlement(1, 1, nack())]).expect("a member");
    fixture.pass(1000);
    assert_eq!(fixture.open("g", 1), [], "a retry is paused too");
    fixture.publish("e", "", Due::In(0));
    fixture.attach("g", 1, 2, patient());
    assert_eq!(fixture.open("g", 1), []);
    assert!(groups(&fixture)[0].is_paused);
    assert_eq!(fixture.restored(), fixture.state);
    pause(&mut fixture, false);
    assert_eq!(fixture.open("g", 1), [(1, 2), (2, 1)]);
}

#[test]
fn a_seek_ends_open_deliveries_and_resumes_at_the_position() {
    let mut fixture = four();
    assert_eq!(ack(&mut fixture, 0), [Settled::Done]);
    let before = fixture.deliveries("g", 1);
    assert_eq!(seek(&mut fixture, Start::Earliest), (0, 2));
    assert_eq!(fixture.open("g", 1), [(0, 1), (1, 1)], "the attempt counts are reset");
    let late: Vec<Settlement> = before
        .iter()
        .map(|open| Settlement { granted: open.grant.op, ..settlement(open.grant.seq, 1, Disposition::Ack) })
        .collect();
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let member = MemberId(1);
    match fixture.ask(EventsCommand::Settle {
        topic,
        group,
        member,
        settlements: late,
        after: None,
        notes: SettleNotes::default(),
    }) {
        Ok(EventsAnswer::Settled { results, .. }) => {
            let is_named = |result: &Settled| match result {
                Settled::Stale { why } => why.contains("set to another place"),
                Settled::Done => false,
            };
            assert!(results.len() == 2 && results.iter().all(is_named), "{results:?}");
        }
        other => panic!("{other:?}"),
    }
    for seq in 0..4 {
        assert_eq!(ack(&mut fixture, seq), [Settled::Done]);
    }
    assert_eq!((groups(&fixture)[0].floor, groups(&fixture)[0].lag), (4, 0));
    assert_eq!(seek(&mut fixture, Start::At(3)), (3, 0));
    assert_eq!(fixture.open("g", 1), [(3, 1)]);
    assert_eq!(fixture.restored(), fixture.state);
}

#[test]
fn a_seek_goes_to_a_time_and_to_the_end() {
    let mut fixture = Fixture::keeping(100, TopicConfig::default());
    for id in ["a", "b", "c"] {
        fixture.publish(id, "", Due::In(0));
        fixture.pass(100);
    }
    fixture.attach("g", 1, 5, patient());
    assert_eq!(seek(&mut fixture, Start::Since(Timestamp::from_nanos(1_050_000_000))), (1, 3));
    assert_eq!(fixture.open("g", 1), [(1, 1), (2, 1)]);
    assert_eq!(seek(&mut fixture, Start::Latest), (3, 2));
    assert_eq!(fixture.open("g", 1), []);
    fixture.publish("d", "", Due::In(0));
    assert_eq!(fixture.open("g", 1), [(3, 1)]);
    // The seek skipped b and c, so they are retained like settled events.
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [0, 1, 2, 3]);
    let config = TopicConfig { revision: 1, retention: Retention::Queue(0), ..TopicConfig::default() };
    fixture.ask(EventsCommand::Open { topic: "t".into(), config, id: 1 }).expect("another configuration");
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [3]);
}

#[test]
fn dead_letters_survive_a_seek_and_need_a_redrive() {
    for to in [Start::Earliest, Start::Latest] {
        let mut fixture = four();
        let term = Disposition::Term { why: "never".to_string() };
        fixture.settle("g", 1, vec![settlement(1, 1, term)]).expect("a member");
        seek(&mut fixture, to);
        for seq in [0, 2, 3] {
            ack(&mut fixture, seq);
        }
        assert_eq!(
            (fixture.open("g", 1), groups(&fixture)[0].dead, groups(&fixture)[0].lag),
            (vec![], 1, 0),
            "{to:?}"
        );
        assert_eq!(fixture.restored(), fixture.state);
        let topic = PartitionName::from("t");
        let group = "g".to_string();
        let letters = vec![1];
        let redriven = fixture.ask(EventsCommand::Redrive { topic, group, letters });
        assert_eq!(redriven, Ok(EventsAnswer::Revived(1)));
        assert_eq!(fixture.open("g", 1), [(1, 1)]);
        assert_eq!(ack(&mut fixture, 1), [Settled::Done]);
        assert_eq!((groups(&fixture)[0].floor, groups(&fixture)[0].lag), (4, 0));
    }
}

#[test]
fn a_recreated_group_starts_fresh() {
    let mut fixture = four();
    let term = Disposition::Term { why: "never".to_string() };
    fixture.settle("g", 1, vec![settlement(0, 1, term)]).expect("a member");
    let refused = delete(&mut fixture, false);
    assert_eq!(refused, Err(EventsError::HasMembers { group: "g".to_string(), members: 1 }));
    let late = fixture.deliveries("g", 1);
    assert_eq!(delete(&mut fixture, true), Ok(EventsAnswer::GroupDeleted { closed: 2, dead: 1 }));
    assert_eq!(groups(&fixture), []);
    assert_eq!(fixture.restored(), fixture.state);
    assert_eq!(delete(&mut fixture, true), Err(EventsError::UnknownGroup("g".to_string())));
    // The unsettled events wait for the next group.
    let open = fixture.attach("g", 1, 9, patient());
    assert_eq!(open.len(), 4);
    assert!(open.iter().all(|open| open.grant > late[1].grant), "{open:?}");
    let late = Settlement { granted: late[0].grant.op, ..settlement(late[0].grant.seq, 1, Disposition::Ack) };
    let topic = PartitionName::from("t");
    let group = "g".to_string();
    let member = MemberId(1);
    match fixture.ask(EventsCommand::Settle {
        topic,
        group,
        member,
        settlements: vec![late],
        after: None,
        notes: SettleNotes::default(),
    }) {
        Ok(EventsAnswer::Settled { results, .. }) => {
            assert!(matches!(results[..], [Settled::Stale { .. }]), "{results:?}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleting_a_group_frees_events_that_the_others_settled() {
    let mut fixture = four();
    fixture.attach("other", 2, 9, patient());
    for seq in 0..4 {
        let acked = vec![settlement(seq, 1, Disposition::Ack)];
        fixture.settle("other", 2, acked).expect("a member");
    }
    ack(&mut fixture, 0);
    let config = TopicConfig { revision: 1, retention: Retention::Queue(0), ..TopicConfig::default() };
    fixture.ask(EventsCommand::Open { topic: "t".into(), config, id: 1 }).expect("another configuration");
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [1, 2, 3]);
    delete(&mut fixture, true).expect("forced");
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), []);
}

#[test]
fn changed_group_options_apply_from_then_on() {
    let mut fixture = four();
    let alter = |change| EventsCommand::AlterGroup { topic: "t".into(), group: "g".to_string(), change };
    let change = GroupChange { attempts_max: Some(1), ..GroupChange::default() };
    let options = GroupOptions { attempts_max: 1, ..patient() };
    assert_eq!(fixture.ask(alter(change)), Ok(EventsAnswer::GroupChanged { options, is_paused: false }));
    fixture.settle("g", 1, vec![settlement(0, 1, nack())]).expect("a member");
    assert_eq!(groups(&fixture)[0].dead, 1);
    let none = GroupChange { ack_timeout: Some(Nanos::from_millis(1)), ..GroupChange::default() };
    assert!(matches!(fixture.ask(alter(none)), Err(EventsError::OutOfRange { .. })));
}

#[test]
fn a_long_seek_spans_several_entries() {
    let mut fixture = Fixture::keeping(0, TopicConfig::default());
    for batch in 0..3 {
        let new = |number: u64| event(&(batch * 4096 + number).to_string(), "", Due::In(0));
        let events = (0..4096).map(new).collect();
        fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).expect("a topic");
    }
    fixture.attach("g", 1, 10_000, patient());
    assert_eq!(seek(&mut fixture, Start::Latest), (12_288, 4096));
    assert_eq!(kept(&fixture, KeptFrom::Seq(12_000)).len(), 288, "the rest follows");
    assert_eq!((groups(&fixture).len(), groups(&fixture)[0].lag), (1, 0));
    assert_eq!(fixture.restored(), fixture.state);
    fixture.publish("next", "", Due::In(0));
    assert_eq!(fixture.open("g", 1), [(12_288, 1)]);
    fixture.pass(10);
    assert_eq!(kept(&fixture, KeptFrom::Seq(0)), [12_288]);
    assert_eq!(fixture.restored(), fixture.state);
}

#[test]
fn a_topic_that_pauses_accepts_and_fires_and_delivers_nothing() {
    let mut fixture = four();
    let open = |revision, is_paused| {
        let config =
            TopicConfig { revision, is_paused, retention: Retention::Queue(100), ..TopicConfig::default() };
        EventsCommand::Open { topic: "t".into(), config, id: 1 }
    };
    fixture.ask(open(1, true)).expect("another configuration");
    assert_eq!(ack(&mut fixture, 0), [Settled::Done]);
    fixture.publish("e", "", Due::In(100));
    fixture.pass(200);
    assert_eq!(fixture.open("g", 1), [(1, 1)]);
    assert_eq!(groups(&fixture)[0].lag, 4, "e is ready, and waits");
    fixture.ask(open(2, false)).expect("another configuration");
    assert_eq!(fixture.open("g", 1), [(1, 1), (2, 1)]);
}

#[test]
fn deleting_a_topic_removes_its_contents_and_frees_its_name() {
    let mut fixture = four();
    fixture.publish("later", "", Due::In(500));
    let term = Disposition::Term { why: "never".to_string() };
    fixture.settle("g", 1, vec![settlement(0, 1, term)]).expect("a member");
    let close = EventsCommand::Close { topic: "t".into(), id: 1 };
    assert_eq!(fixture.ask(close.clone()), Ok(EventsAnswer::Closed { scheduled: 1, ready: 4, dead: 1 }));
    assert_eq!(fixture.state.view(&EventsQuery::Partition { topic: "t".into() }), EventsView::Unknown);
    assert_eq!(fixture.restored(), fixture.state);
    let open = |id| EventsCommand::Open { topic: "t".into(), config: TopicConfig::default(), id };
    assert_eq!(fixture.ask(open(1)), Err(EventsError::TopicDeleted("t".into())));
    assert_eq!(fixture.ask(close), Ok(EventsAnswer::Closed { scheduled: 0, ready: 0, dead: 0 }));
    assert_eq!(fixture.ask(open(2)), Ok(EventsAnswer::Opened));
    assert_eq!(fixture.restored(), fixture.state);
    fixture.pass(1);
    assert_eq!(fixture.state.partitions.len(), 1, "nothing is left of the first");
    assert_eq!(fixture.ask(open(3)), Err(EventsError::OtherTopic { topic: "t".into(), id: 2 }));
    fixture.attach("g", 1, 9, patient());
    fixture.pass(1000);
    assert_eq!(fixture.open("g", 1), [], "the deleted topic delivers nothing");
    assert_eq!(fixture.restored(), fixture.state);
}

#[test]
fn deleting_a_large_topic_spans_several_entries() {
    let mut fixture = Fixture::keeping(0, TopicConfig::default());
    for batch in 0..3 {
        let new = |number: u64| event(&(batch * 4096 + number).to_string(), "", Due::In(number % 2 * 60_000));
        let events = (0..4096).map(new).collect();
        fixture.ask(EventsCommand::Publish { topic: "t".into(), events }).expect("a topic");
    }
    fixture.attach("g", 1, 10_000, patient());
    fixture.ask(EventsCommand::Close { topic: "t".into(), id: 1 }).expect("always");
    let mut entries = 0;
    while fixture.state.partitions.last().is_some() {
        assert_eq!(fixture.restored(), fixture.state);
        fixture.pass(1);
        entries += 1;
        assert!(entries < 100, "it never ends");
    }
    assert_eq!(fixture.state.agenda.next(), None);
}

#[test]
fn a_restored_event_skips_groups_that_had_finished_it() {
    let mut fixture = four();
    fixture.attach("h", 2, 9, patient());
    let before = fixture.open("h", 2).len();
    let letter = || Some(DeadLetter { attempts: 3, at: Timestamp::default(), why: "no".to_string() });
    let restored = |id: &str, due, endings: Vec<(&str, Option<DeadLetter>)>| {
        let endings = endings.into_iter().map(|(group, dead)| Ending { group: group.to_string(), dead });
        (RestoredEvent { event: event(id, "", due), endings: endings.collect() }, Vec::new())
    };
    let events = vec![
        restored("e", Due::In(0), vec![("g", None), ("g", None), ("h", None)]),
        restored("f", Due::In(0), vec![("h", letter())]),
        restored("g", Due::In(1000), vec![("h", None)]),
        restored("a", Due::In(0), vec![("g", None)]),
    ];
    let topic = || PartitionName::from("t");
    match fixture.ask(EventsCommand::Restore { topic: topic(), events }) {
        Ok(EventsAnswer::Published(results)) => {
            let offsets: Vec<_> = results
                .iter()
                .map(|result| match result {
                    Published::Accepted { offset, .. } => Ok(*offset),
                    Published::Duplicate { offset } => Err(*offset),
                    other => panic!("{other:?}"),
                })
                .collect();
            assert_eq!(offsets, [Ok(4), Ok(5), Ok(6), Err(0)]);
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(fixture.open("h", 2).len(), before);
    assert_eq!(fixture.restored(), fixture.state);
    let seen = groups(&fixture);
    assert_eq!((seen[1].dead, seen[1].lag), (1, 4));
    for seq in 0..4 {
        fixture.settle("g", 1, vec![settlement(seq, 1, Disposition::Ack)]).expect("a member");
    }
    assert_eq!(fixture.open("g", 1), [(5, 1)], "an event dead-lettered by h is still delivered to g");
    fixture.pass(1100);
    assert_eq!(fixture.open("h", 2).last(), Some(&(6, 1)), "no group had finished the scheduled event");
    let endings = vec![("nobody", None)];
    let refused = fixture
        .ask(EventsCommand::Restore { topic: topic(), events: vec![restored("i", Due::In(0), endings)] });
    assert_eq!(refused, Err(EventsError::UnknownGroup("nobody".to_string())));
}

#[test]
fn restored_ids_keep_their_original_dedup_window() {
    let config = TopicConfig { dedup_window: Nanos::from_secs(1), ..TopicConfig::default() };
    let mut fixture = Fixture::keeping(0, config);
    let accepted = |published| match published {
        Published::Accepted { offset, .. } => Ok(offset),
        Published::Duplicate { offset } => Err(offset),
        other => panic!("{other:?}"),
    };
    assert_eq!(accepted(fixture.publish("a", "", Due::In(0))), Ok(0));
    fixture.pass(5000);
    assert_eq!(accepted(fixture.publish("b", "", Due::In(500))), Ok(1));
    let now_ms = fixture.now_ms;
    let topic = || PartitionName::from("t");
    let past = |id: &str, accepted_ms: u64, end| PastName {
        name: NameHash::of(&event(id, "", Due::In(0)).name),
        accepted_at: Timestamp::from_nanos(accepted_ms * MS),
        end,
    };
    let names = [
        past("b", now_ms - 100, PastEnd::Settled),
        past("c", now_ms - 400, PastEnd::Expired),
        past("d", now_ms - 1000, PastEnd::Settled),
        past("e", now_ms + 9000, PastEnd::Cancelled),
    ];
    let ended = names.iter().map(|name| (*name, EventStatus::Processed));
    let taken = fixture.ask(EventsCommand::Remember { topic: topic(), names: ended.collect() });
    assert_eq!(taken, Ok(EventsAnswer::Remembered(vec![None, Some(2), None, Some(3)])));
    assert_eq!(fixture.restored(), fixture.state);
    let told = fixture.state.view(&EventsQuery::Past { topic: topic(), after: None });
    let EventsView::Past { rows, .. } = told else { panic!("{told:?}") };
    assert_eq!(rows[0], (2, names[1]));
    assert_eq!((rows.len(), rows[1].0, rows[1].1.end), (2, 3, PastEnd::Cancelled));
    assert!(rows[1].1.accepted_at.as_nanos() < (now_ms + 1) * MS, "nothing was accepted later than now");
    let behind = fixture.state.view(&EventsQuery::Past { topic: topic(), after: Some(2) });
    assert!(matches!(behind, EventsView::Past { rows: later, .. } if later == rows[1..]));

    assert_eq!(accepted(fixture.publish("c", "", Due::In(0))), Err(2));
    assert_eq!(accepted(fixture.publish("d", "", Due::In(0))), Ok(4));
    fixture.pass(700);
    assert_eq!(accepted(fixture.publish("c", "", Due::In(0))), Ok(5));
    assert_eq!(accepted(fixture.publish("e", "", Due::In(0))), Err(3));
}
