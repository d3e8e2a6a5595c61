//! A cluster with brokers loses some majorities, and the ends of their logs with them (`RebuildServes`).
//!
//! While the survivors lag, clients forward, split, stage, create and delete. Any of that may be lost in some groups and
//! kept in others. Whatever the cluster accepts after the rebuild must arrive all the same, and once.

use std::ops::RangeInclusive;
use std::time::Duration;

use chronon_broker::api::{
    Acknowledgement, AlterTopic, BeginTransaction, CancelEvents, Claim, CreateGroup, DeleteTopic,
    DescribeTopics, InitProducer, ListTopics, PauseTopic, Publish, RedriveMatching, Response, Retry,
    SetEndpoint, SplitTopic, Stage, Transact, WhenFull,
};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::RepairRequest;
use chronon_core::types::{GroupId, Nanos, NodeId};
use chronon_db::builtin::BuiltinQuery;
use chronon_db::catalog::TopicChange;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, ProducerEpoch};
use chronon_db::events::Published;
use chronon_db::placement::Map;

use super::cluster::RECOVERY_NS;
use super::rebuild::plan;
use super::site::{GROUP, PATIENCE_NS, Site, creation, event, group_options};
use crate::oracle::decode::catalog::ask;
use crate::time::{MILLISECOND, SECOND};

struct Drill {
    site: Site,
    /// The topic and the payload of each event that must arrive.
    owed: Vec<(&'static str, String)>,
    producers: SortedSet<ProducerEpoch>,
}

pub(super) fn run(seed: u64) -> Result<(), String> {
    let mut drill =
        Drill { site: Site::start(seed, &[3, 3, 5, 5])?, owed: Vec::new(), producers: SortedSet::new() };
    if drill.site.gateways.len() == 5 && drill.site.cluster.draw.below(4) > 0 {
        drill.site.turn_placement_on()?;
    }
    drill.set_up()?;
    drill.work("before")?;
    drill.expect_arrivals()?;
    let letter_group = drill.make_a_dead_letter()?;
    let source = drill.site.call(&DescribeTopics { topic: Some(SOURCE.to_owned()) })?;
    let partitions = source.iter().flat_map(|topic| &topic.partitions);
    let source_groups =
        Vec::from_iter(partitions.map(|state| (state.partition.shown_id, state.partition.group)));

    let map = drill.site.map();
    // Only a long lost end of the letter's own log makes the redrive reuse an op that its target has seen.
    let victim = drill.site.cluster.draw.coin().then_some(letter_group);
    let lost = drill.let_survivors_lag(&map, victim);
    drill.work_in_vain(if victim.is_some() { 30..=40 } else { 1..=12 });
    let lost_number = drill.last_transaction();
    lost.iter().for_each(|node| drill.site.destroy(*node));
    drill.site.cluster.world.manual().isolated.clear();
    drill.site.cluster.reconnect_all();
    drill.site.gateways = drill.site.cluster.nodes();
    drill.site.run_for(4 * SECOND);
    drill.expect_partial_answers(&map, &lost, &source_groups)?;
    let earlier = drill.site.deliveries.len();

    drill.rebuild(&map, &lost)?;
    if drill.last_transaction() < lost_number {
        return Err(format!(
            "no number of a transaction to be used again, but the next is at most {lost_number}"
        ));
    }
    let rebuilt = drill.site.deliveries.len();
    drill.repeat_changes()?;
    drill.redrive_the_dead_letter()?;
    drill.work("after")?;
    drill.expect_arrivals()?;
    drill.expect_rest()?;
    drill.expect_new_numbers(earlier, rebuilt)
}

impl Drill {
    fn set_up(&mut self) -> Result<(), String> {
        let site = &mut self.site;
        for (topic, partitions) in [(SOURCE, 2), (TARGET, 2), (JOBS, 1), (DOOMED, 2)] {
            site.create_topic(topic, partitions)?;
        }
        site.call(&SetEndpoint {
            topic: SOURCE.to_owned(),
            name: "onward".to_owned(),
            target: format!("topic:{TARGET}"),
            concurrency: None,
            timeout: Some(Nanos::from_secs(2)),
            is_ordered: None,
            attempts_max: Some(0),
            backoff: None,
            backoff_max: Some(Nanos::from_secs(2)),
            secrets: Vec::new(),
            rate_per_s: None,
            breaker_failures: None,
            headers: None,
        })?;
        for topic in [SOURCE, TARGET, JOBS] {
            site.call(&CreateGroup {
                topic: topic.to_owned(),
                group: GROUP.to_owned(),
                options: group_options(),
            })?;
        }
        site.consume(SOURCE);
        site.consume(TARGET);
        site.publish(JOBS, event("job", 0))?;
        site.publish(DOOMED, event("doomed", 0)).map(drop)
    }

    fn work(&mut self, phase: &str) -> Result<(), String> {
        for index in 0..self.site.cluster.draw.between(1, 8) {
            let id = format!("{phase} {index}");
            let delay_ms = *self.site.cluster.draw.pick(&[0, 0, 300]);
            self.publish(SOURCE, &id, delay_ms)?;
            self.owed.push((TARGET, id));
        }
        let work = transaction(phase);
        self.site.call(&work)?;
        self.owed.extend(work.events.into_iter().map(|(_, event)| (TARGET, event.name.message_id)));
        let producer =
            self.site.call(&producer_start())?.map_err(|error| format!("a producer, but {error}"))?;
        if !self.producers.insert(producer) {
            return Err(format!("a new producer id or epoch, but {producer:?} was given out before"));
        }
        Ok(())
    }

    /// Publishes until the event is accepted. A transaction that the rebuild has orphaned may hold its id for a while.
    fn publish(&mut self, topic: &'static str, id: &str, delay_ms: u64) -> Result<(), String> {
        let deadline_ns = self.site.cluster.true_time_ns() + RECOVERY_NS;
        while let Published::Refused(refusal) = self.site.publish(topic, event(id, delay_ms))? {
            if self.site.cluster.true_time_ns() > deadline_ns {
                return Err(format!("topic {topic} to accept event {id}, but got: {refusal}"));
            }
            self.site.run_for(200 * MILLISECOND);
        }
        self.owed.push((topic, id.to_owned()));
        Ok(())
    }

    /// Forwards an event that its target refuses, and returns the group that keeps its dead letter.
    fn make_a_dead_letter(&mut self) -> Result<GroupId, String> {
        self.limit_payloads(OVERSIZED.len() as u32 - 1)?;
        self.publish(SOURCE, OVERSIZED, 0)?;
        let deadline_ns = self.site.cluster.true_time_ns() + RECOVERY_NS;
        loop {
            let topics = self.site.call(&DescribeTopics { topic: Some(SOURCE.to_owned()) })?;
            let holder = topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .find(|state| state.view.iter().flat_map(|view| &view.groups).any(|group| group.dead > 0));
            if let Some(holder) = holder {
                // Every replica gets the letter.
                self.site.run_for(SECOND);
                return Ok(holder.partition.group);
            }
            if self.site.cluster.true_time_ns() > deadline_ns {
                return Err("an oversized forward to become a dead letter".to_owned());
            }
            self.site.run_for(200 * MILLISECOND);
        }
    }

    /// The target must take the new grant, although it may have seen later ops in the lost entries.
    fn redrive_the_dead_letter(&mut self) -> Result<(), String> {
        self.limit_payloads(1000)?;
        self.site.call(&RedriveMatching {
            topic: SOURCE.to_owned(),
            group: "endpoint:onward".to_owned(),
            letters: Vec::new(),
            why_contains: String::new(),
            died_from_ms: None,
            died_before_ms: None,
            filter: Vec::new(),
            rate_per_s: 0,
            dry_run: false,
        })?;
        self.owed.push((TARGET, OVERSIZED.to_owned()));
        Ok(())
    }

    fn limit_payloads(&mut self, bytes_max: u32) -> Result<(), String> {
        let topic = TARGET.to_owned();
        self.site
            .call(&AlterTopic { topic, payload_bytes_max: Some(bytes_max), ..AlterTopic::default() })
            .map(drop)
    }

    /// Chooses a majority of `victim` or of any group to lose, and hides some groups' messages from its other voters.
    fn let_survivors_lag(&mut self, map: &Map, victim: Option<GroupId>) -> Vec<NodeId> {
        let cluster = &mut self.site.cluster;
        let chosen = cluster.groups.iter().find(|init| Some(init.group) == victim);
        let victim = chosen.unwrap_or_else(|| cluster.draw.pick(&cluster.groups)).clone();
        let mut survivors =
            map.groups.get(&victim.group).map_or(victim.voters, |entry| entry.members.voters.clone());
        let lost = Vec::from_iter(
            (0..=survivors.len() / 2)
                .map(|_| survivors.remove(cluster.draw.below(survivors.len() as u64) as usize)),
        );
        if cluster.draw.below(4) == 0 {
            survivors.iter().for_each(|node| cluster.set_cut_off(*node, true));
            self.site.gateways.retain(|node| !survivors.contains(node));
        }
        for init in &cluster.groups {
            if init.group == victim.group || cluster.draw.below(4) == 0 {
                cluster.world.manual().isolated.extend(survivors.iter().map(|node| (*node, init.group)));
            }
        }
        lost
    }

    /// Makes the calls whose effects may be lost. A group whose primary is isolated may not even answer.
    fn work_in_vain(&mut self, publishes: RangeInclusive<u64>) {
        self.site.run_for(2 * SECOND);
        let site = &mut self.site;
        for index in 0..site.cluster.draw.between(*publishes.start(), *publishes.end()) {
            let event = event(&format!("in vain {index}"), 0);
            site.attempt(Publish { topic: SOURCE.to_owned(), event, when_full: WhenFull::Wait });
        }
        site.attempt(transaction("in vain"));
        if let (Ok(Response::InitProducer(Ok(producer))), _) = site.try_call(producer_start(), PATIENCE_NS) {
            self.producers.insert(producer);
        }
        for change in 0..5 {
            match change {
                _ if site.cluster.draw.below(3) == 0 => {}
                0 => stage_an_ack(site),
                1 => site.attempt(PauseTopic { topic: JOBS.to_owned(), pauses: true }),
                2 => site.attempt(DeleteTopic { topic: DOOMED.to_owned() }),
                3 => {
                    site.attempt(creation(LATE, 2));
                    let publish = Publish {
                        topic: LATE.to_owned(),
                        event: event("late", 0),
                        when_full: WhenFull::Wait,
                    };
                    site.attempt(publish);
                }
                _ => {
                    let split = SplitTopic {
                        topic: TARGET.to_owned(),
                        partition_ids: Vec::new(),
                        moves_keys: true,
                        from: None,
                    };
                    site.attempt(split);
                }
            }
        }
    }

    /// Checks that a placed cluster with a catalog names exactly the partitions that are down, and serves the others.
    fn expect_partial_answers(
        &mut self,
        map: &Map,
        lost: &[NodeId],
        source_groups: &[(i32, GroupId)],
    ) -> Result<(), String> {
        let is_down =
            |group| map.groups[&group].members.voters.iter().filter(|voter| lost.contains(voter)).count() > 1;
        if !map.is_enabled() || is_down(self.site.cluster.init.group) {
            return Ok(());
        }
        let down =
            Vec::from_iter(source_groups.iter().filter(|(_, group)| is_down(*group)).map(|(id, _)| *id));
        let (result, left_out) =
            self.site.try_call(DescribeTopics { topic: Some(SOURCE.to_owned()) }, RECOVERY_NS);
        let is_right = match &result {
            Ok(Response::DescribeTopics(topics)) => {
                let served =
                    topics.iter().flat_map(|topic| &topic.partitions).filter(|state| state.view.is_some());
                left_out == down && served.count() + down.len() == source_groups.len()
            }
            Ok(_) => false,
            Err(refusal) => down.len() == source_groups.len() && refusal.retry() != Retry::Never,
        };
        if !is_right {
            return Err(format!(
                "a description without partitions {down:?}, but got {result:?} without {left_out:?}"
            ));
        }
        // The event has been delivered, but a partition that is down may have another of its id.
        let cancel = CancelEvents { topic: SOURCE.to_owned(), event: event("before 0", 0).name };
        match self.site.try_call(cancel, RECOVERY_NS).0 {
            Err(refusal) if (refusal.retry() == Retry::Never) == down.is_empty() => Ok(()),
            other => Err(format!("a refusal that is final only if no partition is down, but got {other:?}")),
        }
    }

    /// Acts as `chronon cluster rebuild`.
    fn rebuild(&mut self, map: &Map, lost: &[NodeId]) -> Result<(), String> {
        for node in self.site.cluster.nodes() {
            self.site.cluster.repair(node, &RepairRequest::ResetBroker)?;
        }
        self.site.run_for(SECOND);
        let deadline_ns = self.site.cluster.true_time_ns() + RECOVERY_NS;
        for init in self.site.cluster.groups.clone() {
            let placed = map.groups.get(&init.group).map(|entry| &entry.members);
            while let Some(plan) = plan(&mut self.site.cluster, init.group, lost, placed)? {
                let refusal = plan
                    .voters
                    .iter()
                    .find_map(|voter| self.site.cluster.repair(*voter, &plan.request).err());
                if self.site.cluster.true_time_ns() > deadline_ns {
                    return Err(format!(
                        "the rebuild to end, but it does not; the last refusal is {refusal:?}"
                    ));
                }
                self.site.run_for(200 * MILLISECOND);
            }
        }
        let end = TopicChange::end_rebuild().body();
        self.site.cluster.execute(end, RECOVERY_NS).ok_or("the catalog to commit after the rebuild")?;
        if self.site.cluster.draw.below(3) == 0 {
            let node = self.site.cluster.any_node();
            self.site.restart(node);
        }
        // The brokers learn of the new tokens from their replicas of the catalog.
        self.site.run_for(2 * SECOND);
        Ok(())
    }

    /// Makes the changes whose outcome the users do not know, and uses the topics again.
    fn repeat_changes(&mut self) -> Result<(), String> {
        let names = SortedSet::from_iter(self.site.call(&ListTopics)?.iter().map(|known| known.name.clone()));
        if names.contains(DOOMED) {
            self.site.call(&DeleteTopic { topic: DOOMED.to_owned() })?;
        }
        for topic in [DOOMED, LATE] {
            // An earlier deletion may be unfinished.
            let deadline_ns = self.site.cluster.true_time_ns() + RECOVERY_NS;
            while let Err(failure) = self.site.create_topic(topic, 2) {
                if self.site.cluster.true_time_ns() > deadline_ns {
                    return Err(failure);
                }
                self.site.run_for(SECOND);
            }
            (0..3).try_for_each(|index| self.publish(topic, &format!("after {index}"), 0))?;
            self.site.consume(topic);
        }
        self.site.call(&PauseTopic { topic: JOBS.to_owned(), pauses: false })?;
        self.site.consume(JOBS);
        self.owed.push((JOBS, "job".to_owned()));
        self.publish(TARGET, STAGED, 0)
    }

    fn expect_arrivals(&mut self) -> Result<(), String> {
        for (topic, payload) in &self.owed {
            self.site.run_until(&format!("event `{payload}` to arrive in topic {topic}"), |site| {
                site.deliveries_of(topic, payload).next().is_some()
            })?;
        }
        self.site.run_for(500 * MILLISECOND);
        Ok(())
    }

    /// Checks that no consumer group has lag, so none counts or walks the numbers that the rebuild has skipped.
    fn expect_rest(&mut self) -> Result<(), String> {
        let deadline_ns = self.site.cluster.true_time_ns() + 2 * RECOVERY_NS;
        loop {
            let topics = self.site.call(&DescribeTopics { topic: None })?;
            let views =
                topics.iter().flat_map(|topic| &topic.partitions).filter_map(|state| state.view.as_ref());
            match views.flat_map(|view| &view.groups).find(|group| group.lag > 0) {
                None => return Ok(()),
                Some(group) if self.site.cluster.true_time_ns() > deadline_ns => {
                    return Err(format!("all consumer groups to catch up, but one is {group:?}"));
                }
                Some(_) => self.site.run_for(SECOND),
            }
        }
    }

    /// Returns the highest number that a replica of the catalog has given to a transaction.
    fn last_transaction(&self) -> u64 {
        let cluster = &self.site.cluster;
        let states = cluster.running().filter_map(|node| node.state(cluster.init.group)?.builtin());
        let number =
            |state| match ask(state, BuiltinQuery::coordinator(&CoordinatorQuery::Summary)).coordinator() {
                Some(Ok(CoordinatorAnswer::Summary(summary))) => summary.last_transaction,
                other => panic!("a catalog has a summary, but it answers {other:?}"),
            };
        states.map(number).max().unwrap_or_default()
    }

    /// Compares the first `earlier` deliveries with those from `rebuilt` on.
    fn expect_new_numbers(&self, earlier: usize, rebuilt: usize) -> Result<(), String> {
        let mut highest = SortedMap::<i32, (u64, u64)>::new();
        for (_, delivered) in &self.site.deliveries[..earlier] {
            let (seq, token) = highest.entry(delivered.partition.id).or_default();
            *seq = delivered.delivery.grant.seq.max(*seq);
            *token = delivered.fencing_token().max(*token);
        }
        let mut places = SortedMap::new();
        for (_, delivered) in &self.site.deliveries[rebuilt..] {
            let place = (delivered.partition.id, delivered.delivery.grant.seq);
            let payload = String::from_utf8_lossy(delivered.event.payload.as_slice()).into_owned();
            let is_new = payload.starts_with("after");
            if let Some(&(seq, token)) = highest.get(&place.0)
                && (delivered.fencing_token() <= token || (is_new && place.1 <= seq))
            {
                let found = delivered.fencing_token();
                return Err(format!(
                    "numbers above {seq} and tokens above {token}, but `{payload}` came at {place:?} with token {found}"
                ));
            }
            let first_place =
                *places.entry((delivered.partition.topic.name.clone(), payload.clone())).or_insert(place);
            if is_new && first_place != place {
                return Err(format!(
                    "event `{payload}` to be stored once, but it is at {first_place:?} and {place:?}"
                ));
            }
        }
        Ok(())
    }
}

/// Leaves a transaction open that holds the job and an id.
fn stage_an_ack(site: &mut Site) {
    let claim = Claim {
        topic: JOBS.to_owned(),
        group: GROUP.to_owned(),
        options: group_options(),
        worker: "worker".to_owned(),
        count: 1,
        wait: Duration::ZERO,
    };
    let (Ok(Response::Claim(claimed)), _) = site.try_call(claim, PATIENCE_NS) else { return };
    let acks = claimed.deliveries.iter().map(|delivered| Acknowledgement {
        membership: (*delivered.membership).clone(),
        grant: delivered.delivery.grant,
        attempt: delivered.delivery.attempt,
    });
    let work = Transact { acks: acks.collect(), events: vec![(TARGET.to_owned(), event(STAGED, 0))] };
    site.attempt(BeginTransaction { id: "open".to_owned(), timeout: Nanos::from_secs(10) });
    site.attempt(Stage { id: "open".to_owned(), work });
}

/// Returns a transaction with enough events to span both events groups.
fn transaction(phase: &str) -> Transact {
    let events = (0..6).map(|index| (TARGET.to_owned(), event(&format!("{phase}, staged {index}"), 0)));
    Transact { acks: Vec::new(), events: events.collect() }
}

fn producer_start() -> InitProducer {
    InitProducer {
        transactional_id: Some("pipeline".to_owned()),
        timeout: Nanos::from_secs(10),
        current: None,
    }
}

const SOURCE: &str = "source";
const TARGET: &str = "target";
const JOBS: &str = "jobs";
const DOOMED: &str = "doomed";
const LATE: &str = "late";
/// The id that an open transaction holds.
const STAGED: &str = "held by a transaction";
const OVERSIZED: &str = "an event that is longer than any other of this drill";
