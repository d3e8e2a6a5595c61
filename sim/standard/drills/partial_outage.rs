//! One consensus group of a placed cluster loses its quorum for a while (`OutageNamed`).
//!
//! Each call that spans a topic's partitions is made with each coverage. It must either serve exactly the partitions
//! that are up and name the others, or be refused without an effect.

use chronon_broker::api::{
    Backup, BackupRecord, BeginTransaction, CallId, CommitOffsets, Coverage, CreateGroup, DescribeTopics,
    EndTransaction, GroupRequest, Item, KafkaRecord, ListScheduled, Publish, Refused, ReplaceEvent, Replay,
    Request, SeekGroup, Stage, Subscribe, Tail, Transact, TransactionEnd, TransactionRecord, WhenFull,
};
use chronon_core::types::{Nanos, NodeId, Timestamp};
use chronon_db::coordinator::{CommittedOffset, MemberRef};
use chronon_db::events::{EventData, KeptFrom, Mode, Start};

use super::site::{GROUP, Site, event, group_options, subscription};
use crate::time::{MILLISECOND, SECOND};

struct Drill {
    site: Site,
    /// The partitions that go down.
    down: Vec<i32>,
    /// The positions of the other partitions.
    spared_positions: Vec<u32>,
    /// The partition and the id of each ready event.
    ready: Vec<(i32, String)>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Side {
    Up,
    Down,
}

pub(super) fn run(seed: u64) -> Result<(), String> {
    let mut site = Site::start(seed, &[5])?;
    site.turn_placement_on()?;
    site.create_topic(TOPIC, PARTITIONS)?;
    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let partitions = Vec::from_iter(topics[0].partitions.iter().map(|state| &state.partition));
    let victim = site.cluster.draw.pick(&partitions).group;
    let lost = site.majority_of_only(victim)?;
    site.gateways.retain(|node| !lost.contains(node));
    let mut drill = Drill { site, down: Vec::new(), spared_positions: Vec::new(), ready: Vec::new() };
    for (position, partition) in (0..).zip(partitions) {
        if partition.group == victim {
            drill.down.push(partition.shown_id);
        } else {
            drill.spared_positions.push(position);
        }
    }
    drill.set_up()?;
    drill.found_rivals()?;

    // The outage meets these streams at any step: before their first page, amid their payloads, or idle.
    let early_tail = drill.site.open(tail(Coverage::Safe));
    let early_replay = drill.site.open(Replay { nanos_per_second: SECOND, ..replay(Coverage::Partial) });
    let lead_ms = drill.site.cluster.draw.below(400);
    drill.site.run_for(lead_ms * MILLISECOND);
    drill.set_cut_off(&lost, true);
    drill.site.run_for(6 * SECOND);
    drill.check_early_replay(early_replay)?;
    let tails = [early_tail, drill.site.open(tail(Coverage::Partial))];
    drill.publish_ready(drill.keyed("during", Side::Up, 0))?;
    drill.expect_refusal(tail(Coverage::Whole))?;
    drill.expect_tails(&tails)?;
    drill.check_replay()?;
    drill.check_backup()?;
    drill.check_seek()?;
    drill.replace_events()?;
    let latecomer = drill.site.open(subscription(TOPIC, LATECOMERS));
    let loser = drill.site.open(rival(Mode::Shared));
    // Meanwhile, their first attempts to join the partitions that are down time out.
    drill.site.run_for(12 * SECOND);
    drill.expect_delivery(latecomer, LATECOMERS, "during")?;
    drill.expect_loser_refused(loser)?;

    let late_event = drill.keyed("after", Side::Down, 0);
    drill.set_cut_off(&lost, false);
    drill.down.clear();
    drill.publish_ready(late_event)?;
    drill.expect_tails(&tails)?;
    drill.expect_delivery(latecomer, LATECOMERS, "after")?;
    drill.check_rivals()?;
    drill.expect_replacements()
}

impl Drill {
    fn set_up(&mut self) -> Result<(), String> {
        self.site.call(&CreateGroup {
            topic: TOPIC.to_owned(),
            group: GROUP.to_owned(),
            options: group_options(),
        })?;
        for index in 0..16 {
            self.publish_ready(event(&format!("before {index}"), 0))?;
        }
        for (id, side) in [("near", Side::Up), ("far", Side::Down), ("torn", Side::Down)] {
            self.site.publish(TOPIC, self.keyed(id, side, LATER_MS))?;
        }
        // The id has a second event under another key.
        self.site.publish(
            TOPIC,
            EventData { allow_duplicate: true, ..self.replacement("torn", Coverage::Safe).event },
        )?;

        let id = "prepared".to_owned();
        let events = [Side::Up, Side::Down].map(|side| (TOPIC.to_owned(), self.keyed("staged", side, 0)));
        self.site.call(&BeginTransaction { id: id.clone(), timeout: Nanos::from_secs(60) })?;
        self.site
            .call(&Stage { id: id.clone(), work: Transact { acks: Vec::new(), events: events.into() } })?;
        self.site.call(&EndTransaction { id, end: TransactionEnd::Prepare })?;

        let committed = CommittedOffset { offset: 1, leader_epoch: 0, metadata: String::new() };
        let commit = CommitOffsets {
            group: "readers".to_owned(),
            member: MemberRef { generation: -1, ..MemberRef::default() },
            offsets: (0..PARTITIONS)
                .map(|position| ((TOPIC.to_owned(), position), committed.clone()))
                .collect(),
        };
        self.site.call(&commit)?.map(drop).map_err(|error| format!("a commit of offsets, but {error}"))
    }

    /// Creates an ordered group in only one of the partitions that go down, as the first of two racing consumers may.
    fn found_rivals(&mut self) -> Result<(), String> {
        let first = self.ready.iter().find(|(partition_id, _)| self.down.contains(partition_id));
        let (partition_id, id) = first.cloned().expect("each side has events");
        self.site.open(Subscribe { partition_id, deliveries_max: 1, ..rival(Mode::Ordered) });
        self.site.run_until(&format!("the founder of {RIVALS} to get `{id}`"), |site| {
            site.deliveries_of(TOPIC, &id).any(|(_, delivered)| delivered.membership.group == RIVALS)
        })
    }

    /// Checks that the consumer that has stated another mode is refused, although no partition that is up has the group.
    fn expect_loser_refused(&mut self, loser: CallId) -> Result<(), String> {
        self.site.run_until("a subscription in another mode to end", |site| {
            site.streams[&loser].ending.is_some()
        })?;
        let ending = &self.site.streams[&loser].ending;
        if !matches!(ending, Some((Err(Refused::Invalid(_)), _))) {
            return Err(format!(
                "a subscription in another mode to be refused, but it ended with {ending:?}"
            ));
        }
        Ok(())
    }

    /// Checks that a consumer without options gets every event.
    fn check_rivals(&mut self) -> Result<(), String> {
        let successor = self.site.open(subscription(TOPIC, RIVALS));
        self.ready.clone().iter().try_for_each(|(_, id)| self.expect_delivery(successor, RIVALS, id))
    }

    fn expect_delivery(&mut self, subscription: CallId, group: &str, id: &str) -> Result<(), String> {
        self.site.run_until(&format!("consumer group {group} to get `{id}`"), |site| {
            site.streams[&subscription].ending.is_some()
                || site.deliveries_of(TOPIC, id).any(|(_, delivered)| delivered.membership.group == group)
        })?;
        match &self.site.streams[&subscription].ending {
            Some(ending) => {
                Err(format!("a subscription to outlast the outage, but it ended with {ending:?}"))
            }
            None => Ok(()),
        }
    }

    /// Checks that the tails name the current outage, and have each event of the other partitions once.
    fn expect_tails(&mut self, tails: &[CallId]) -> Result<(), String> {
        let owed = self.ready_ids(Side::Up);
        for call in tails {
            let goal = format!("a tail to name partitions {:?}, and to send {owed:?}", self.down);
            self.site.run_until(&goal, |site| {
                let stream = &site.streams[call];
                let sent = replayed_ids(&stream.items);
                let named = stream.items.iter().rev().find_map(|item| match item {
                    Item::Unavailable(ids) => Some(ids),
                    _ => None,
                });
                stream.ending.is_some()
                    || named == Some(&self.down) && owed.iter().all(|id| sent.contains(id))
            })?;
            let stream = &self.site.streams[call];
            if let Some(ending) = &stream.ending {
                return Err(format!("a tail to outlast the outage, but it ended with {ending:?}"));
            }
            let mut sent = replayed_ids(&stream.items);
            let unowed = self.ready_ids(Side::Down);
            sent.retain(|id| !unowed.contains(id));
            expect_same("a tail", sent, owed.clone())?;
        }
        Ok(())
    }

    /// Checks that a replay has each event once, except in the partitions that it has lost and names.
    fn check_early_replay(&mut self, call: CallId) -> Result<(), String> {
        self.site.run_until("a replay to end in the outage", |site| site.streams[&call].ending.is_some())?;
        let stream = &self.site.streams[&call];
        let named = match &stream.ending {
            Some((Ok(_), named)) if named.iter().all(|id| self.down.contains(id)) => named,
            other => return Err(format!("a replay to lose at most {:?}, but got {other:?}", self.down)),
        };
        let sent = replayed_ids(&stream.items);
        let owed =
            self.ready.iter().filter(|(partition, id)| !named.contains(partition) || sent.contains(id));
        let owed = owed.map(|(_, id)| id.clone()).collect();
        expect_same("a replay that the outage has met", sent, owed)
    }

    fn check_replay(&mut self) -> Result<(), String> {
        self.expect_refusal(replay(Coverage::Whole))?;
        self.expect_refusal(replay(Coverage::Safe))?;
        let items = self.expect_success(replay(Coverage::Partial), &self.down.clone())?;
        expect_same("a replay", replayed_ids(&items), self.ready_ids(Side::Up))
    }

    fn check_backup(&mut self) -> Result<(), String> {
        let topics = if self.site.cluster.draw.coin() { vec![TOPIC.to_owned()] } else { Vec::new() };
        let backup = |coverage| Backup { topics: topics.clone(), coverage };
        self.expect_refusal(backup(Coverage::Whole))?;
        self.expect_refusal(backup(Coverage::Safe))?;
        let mut facts = Vec::new();
        for (index, item) in self.expect_success(backup(Coverage::Partial), &[])?.into_iter().enumerate() {
            let Item::Record(record) = item else { continue };
            match *record {
                BackupRecord::LeftOut(partitions) => {
                    facts.push(format!("record {index} lacks {:?}", partitions.ids()))
                }
                BackupRecord::Event(saved) => facts.push(saved.event.name.message_id),
                BackupRecord::Group(saved) => facts.push(saved.group),
                BackupRecord::Transaction(TransactionRecord::LeftOut { id, .. }) => {
                    facts.push(format!("lacks {id}"))
                }
                BackupRecord::Transaction(part) => {
                    return Err(format!("no part of a transaction, but got {part:?}"));
                }
                BackupRecord::Kafka(KafkaRecord::Offsets { offsets, .. }) => {
                    facts.extend(offsets.iter().map(|((_, position), _)| format!("commit in {position}")));
                }
                _ => {}
            }
        }
        let mut expected = self.ready_ids(Side::Up);
        expected.push(format!("record 0 lacks {:?}", self.down));
        expected.extend(["near", "torn", GROUP, "lacks prepared"].map(str::to_owned));
        expected.extend(self.spared_positions.iter().map(|position| format!("commit in {position}")));
        expect_same("a backup", facts, expected)
    }

    fn check_seek(&mut self) -> Result<(), String> {
        let seek = |partition_id, coverage| SeekGroup {
            topic: TOPIC.to_owned(),
            group: GROUP.to_owned(),
            to: Start::Latest,
            partition_id,
            coverage,
        };
        self.expect_refusal(seek(None, Coverage::Whole))?;
        self.expect_refusal(seek(None, Coverage::Safe))?;
        self.expect_refusal(seek(Some(self.down[0]), Coverage::Partial))?;
        let spared =
            Vec::from_iter(self.ready.iter().map(|(id, _)| *id).filter(|id| !self.down.contains(id)));
        self.expect_lag(spared.len())?;
        self.expect_success(seek(Some(spared[0]), Coverage::Whole), &[])?;
        self.expect_lag(spared.iter().filter(|id| **id != spared[0]).count())?;
        self.expect_success(seek(None, Coverage::Partial), &self.down.clone())?;
        self.expect_lag(0)
    }

    fn expect_lag(&mut self, expected: usize) -> Result<(), String> {
        let topics = self.site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
        let views = topics[0].partitions.iter().filter_map(|state| state.view.as_ref());
        let lag: u64 = views.flat_map(|view| &view.groups).map(|group| group.lag).sum();
        if lag == expected as u64 {
            Ok(())
        } else {
            Err(format!("a lag of {expected} after a seek, but it is {lag}"))
        }
    }

    fn replace_events(&mut self) -> Result<(), String> {
        self.expect_refusal(self.replacement("near", Coverage::Whole))?;
        for id in ["far", "torn", "fresh"] {
            self.expect_refusal(self.replacement(id, Coverage::Safe))?;
        }
        let event = self.keyed("near", Side::Down, LATER_MS);
        self.expect_refusal(ReplaceEvent { event, ..self.replacement("near", Coverage::Partial) })?;
        let down = self.down.clone();
        self.expect_success(self.replacement("near", Coverage::Safe), &down)?;
        self.expect_success(self.replacement("fresh", Coverage::Partial), &down).map(drop)
    }

    fn expect_replacements(&mut self) -> Result<(), String> {
        // Each gateway must have noticed the end of the outage.
        self.site.run_for(3 * SECOND);
        let page =
            self.site.call(&ListScheduled { topic: TOPIC.to_owned(), limit: 0, page: String::new() })?;
        let payloads =
            page.rows.iter().map(|row| String::from_utf8_lossy(row.event.payload.as_slice()).into_owned());
        let expected = ["new near", "new fresh", "far", "torn", "new torn"].map(str::to_owned);
        expect_same("the list of scheduled events", payloads.collect(), expected.into())
    }

    /// Checks that a call fails before its first item, and names the partitions that are down.
    fn expect_refusal(&mut self, request: impl Into<Request>) -> Result<(), String> {
        let request = request.into();
        let call = self.finish(&request)?;
        let stream = &self.site.streams[&call];
        let names = Refused::partitions_down(&self.down).to_string();
        match &stream.ending {
            Some((Err(Refused::Unavailable(reason)), _))
                if reason.starts_with(&names) && stream.items.is_empty() =>
            {
                Ok(())
            }
            other => {
                Err(format!("{request:?} to be refused for partitions {:?}, but got {other:?}", self.down))
            }
        }
    }

    /// Checks that a call succeeds with a reply that names these partitions. Returns its items.
    fn expect_success(&mut self, request: impl Into<Request>, left_out: &[i32]) -> Result<Vec<Item>, String> {
        let request = request.into();
        let call = self.finish(&request)?;
        let stream = &self.site.streams[&call];
        match &stream.ending {
            Some((Ok(_), named)) if named == left_out => Ok(stream.items.clone()),
            other => {
                Err(format!("{request:?} to succeed without partitions {left_out:?}, but got {other:?}"))
            }
        }
    }

    fn finish(&mut self, request: &Request) -> Result<CallId, String> {
        let call = self.site.open(request.clone());
        self.site.run_until(&format!("{request:?} to end"), |site| site.streams[&call].ending.is_some())?;
        Ok(call)
    }

    fn set_cut_off(&mut self, nodes: &[NodeId], is_cut_off: bool) {
        for node in nodes {
            self.site.cluster.set_cut_off(*node, is_cut_off);
        }
    }

    fn publish_ready(&mut self, event: EventData) -> Result<(), String> {
        let id = event.name.message_id.clone();
        let receipt =
            self.site.call(&Publish { topic: TOPIC.to_owned(), event, when_full: WhenFull::Wait })?;
        self.ready.push((receipt.partition_id, id));
        Ok(())
    }

    fn ready_ids(&self, side: Side) -> Vec<String> {
        let rows = self
            .ready
            .iter()
            .filter(|(partition_id, _)| self.down.contains(partition_id) == (side == Side::Down));
        rows.map(|(_, id)| id.clone()).collect()
    }

    /// Returns an event for a partition on one side. The first events had no key, so their ids serve as keys.
    fn keyed(&self, id: &str, side: Side, delay_ms: u64) -> EventData {
        EventData { ordering_key: self.ready_ids(side).swap_remove(0), ..event(id, delay_ms) }
    }

    fn replacement(&self, id: &str, coverage: Coverage) -> ReplaceEvent {
        let event = EventData {
            payload: format!("new {id}").into_bytes().into(),
            ..self.keyed(id, Side::Up, LATER_MS)
        };
        ReplaceEvent { topic: TOPIC.to_owned(), event, rearms: false, coverage }
    }
}

fn rival(mode: Mode) -> Subscribe {
    let options = GroupRequest { mode: Some(mode), ..group_options() };
    Subscribe { options, ..subscription(TOPIC, RIVALS) }
}

fn tail(coverage: Coverage) -> Tail {
    Tail { topic: TOPIC.to_owned(), since: Timestamp::default(), next_seqs: Vec::new(), coverage }
}

fn replay(coverage: Coverage) -> Replay {
    Replay {
        topic: TOPIC.to_owned(),
        partition_id: -1,
        from: KeptFrom::Seq(0),
        until: None,
        count: u64::MAX,
        nanos_per_second: 0,
        coverage,
    }
}

fn replayed_ids(items: &[Item]) -> Vec<String> {
    let events =
        items.iter().flat_map(|item| if let Item::Replayed(events) = item { &events[..] } else { &[] });
    events.map(|(_, stored)| stored.event.name.message_id.clone()).collect()
}

fn expect_same(subject: &str, mut found: Vec<String>, mut expected: Vec<String>) -> Result<(), String> {
    found.sort();
    expected.sort();
    if found == expected {
        Ok(())
    } else {
        Err(format!("{subject} to have {expected:?}, but it has {found:?}"))
    }
}

const TOPIC: &str = "orders";
const LATECOMERS: &str = "latecomers";
const RIVALS: &str = "rivals";
const PARTITIONS: u32 = 4;
/// A delay that outlasts the drill.
const LATER_MS: u64 = 3_600_000;
