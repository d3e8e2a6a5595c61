//! Brokers meet a late reply, a stale cache or a rival (`ReplyTrue`). Random calls and faults seldom hit these windows.

use std::time::Duration;

use chronon_broker::api::{
    BackupRecord, Claim, DeleteTopic, DescribeTopics, GroupRequest, PauseGroup, Publish, SetEndpoint,
    SplitTopic, WhenFull,
};
use chronon_core::types::{Nanos, NodeId};
use chronon_db::events::{Disposition, EventData, EventsCommand, Start};

use super::backlog::settle;
use super::site::{GROUP, Site, event, has_text};
use super::whole_topic::endpoint;
use crate::random::{Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND};

type Race = fn(&mut Site) -> Result<(), String>;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let (nodes, race) = *Randomness::new(seed, 0).draw(Purpose::Workload, 0, &[]).pick(&RACES);
    race(&mut Site::start(seed, &[nodes])?)
}

/// Each race with its number of nodes.
const RACES: [(u64, Race); 10] = [
    (3, change_an_endpoint_twice),
    (3, publish_behind_a_lookup),
    (3, lose_the_reply_to_a_publish),
    (3, publish_to_a_recreated_topic),
    (3, claim_with_other_options),
    (3, claim_at_latest_across_a_split),
    (3, restart_a_primary),
    (1, fill_the_budget),
    (1, pause_queued_forwards),
    (1, back_up_amid_a_forward),
];

fn change_an_endpoint_twice(site: &mut Site) -> Result<(), String> {
    site.create_topic(TOPIC, 1)?;
    site.call(&endpoint(TOPIC, "hook", "http://hook.invalid:8/"))?;
    let unchanged = endpoint(TOPIC, "hook", "");
    let changes = [
        SetEndpoint { concurrency: Some(7), ..unchanged.clone() },
        SetEndpoint { rate_per_s: Some(9), ..unchanged },
    ];
    let mut calls = Vec::new();
    for (node, change) in site.cluster.nodes().into_iter().zip(changes) {
        site.gateways = vec![node];
        calls.push(site.open(change));
    }
    site.run_until("two changes of an endpoint to succeed", |site| {
        calls.iter().all(|call| site.has_succeeded(*call))
    })?;
    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let changed = &topics[0].topic.topic.endpoints[0];
    if (changed.concurrency, changed.rate) != (7, 9) {
        return Err(format!("an endpoint to keep both changes, but it is {changed:?}"));
    }
    Ok(())
}

/// The topic is created while its broker waits for the answer that it does not exist.
fn publish_behind_a_lookup(site: &mut Site) -> Result<(), String> {
    let deaf = site.cluster.any_node();
    site.gateways = vec![deaf];
    site.hold_replies(deaf);
    site.open(publish(event("early", 0)));
    site.run_for(100 * MILLISECOND);
    site.gateways = others(site, deaf);
    site.create_topic(TOPIC, 1)?;
    site.gateways = vec![deaf];
    let call = site.open(publish(event("late", 0)));
    site.run_for(100 * MILLISECOND);
    site.release_replies();
    site.run_until("a publish after the creation of its topic to succeed", |site| site.has_succeeded(call))
}

fn lose_the_reply_to_a_publish(site: &mut Site) -> Result<(), String> {
    let deaf = site.cluster.any_node();
    site.gateways = vec![deaf];
    site.create_topic(TOPIC, 1)?;
    site.publish(TOPIC, event("opens a session", 0))?;
    site.hold_replies(deaf);
    let call = site.open(publish(EventData { allow_duplicate: true, ..event("retried", 0) }));
    site.run_for(3 * SECOND);
    site.release_replies();
    site.run_until("a retried publish to succeed", |site| site.has_succeeded(call))?;
    expect_stored(site, 2)
}

/// The topic is replaced while publishes are on their way to its old partitions.
fn publish_to_a_recreated_topic(site: &mut Site) -> Result<(), String> {
    let is_publish = |body: &[u8]| has_text(body, "order ");
    site.create_topic(TOPIC, 2)?;
    site.delay_commands(is_publish, HELD_NS);
    let calls = Vec::from_iter((0..EVENTS).map(|index| site.open(publish(order(index)))));
    site.run_until("a publish to be sent", |site| site.has_delayed(is_publish))?;
    // Each new topic begins in another consensus group.
    for _ in 0..site.cluster.draw.between(1, 2) {
        site.call(&DeleteTopic { topic: TOPIC.to_owned() })?;
        site.create_topic(TOPIC, 3)?;
    }
    site.delay_commands(is_publish, 0);
    publish_events(site)?;
    site.hasten_delayed(is_publish);
    site.run_until("publishes to end", |site| calls.iter().all(|call| site.streams[call].ending.is_some()))?;
    expect_stored(site, EVENTS as u64)
}

/// The first claim ends before it has visited every partition.
fn claim_with_other_options(site: &mut Site) -> Result<(), String> {
    site.create_topic(TOPIC, 2)?;
    publish_events(site)?;
    let ack_timeout = Nanos::from_secs(600);
    let mut options = GroupRequest { ack_timeout: Some(ack_timeout), ..GroupRequest::default() };
    for _ in 0..EVENTS {
        let claimed = site.call(&claim(std::mem::take(&mut options)))?.deliveries;
        if let Some(delivered) = claimed.iter().find(|delivered| delivered.ack_timeout != ack_timeout) {
            return Err(format!(
                "the options of a group's first claim in all partitions, but got {delivered:?}"
            ));
        }
    }
    Ok(())
}

/// The group is created after the child has copied its parent's groups.
fn claim_at_latest_across_a_split(site: &mut Site) -> Result<(), String> {
    let is_fence = |body: &[u8]| matches!(EventsCommand::decode(body), Ok(EventsCommand::Fence { .. }));
    let split =
        SplitTopic { topic: TOPIC.to_owned(), partition_ids: Vec::new(), moves_keys: true, from: Some(1) };
    let at_latest = claim(GroupRequest { start: Some(Start::Latest), ..GroupRequest::default() });
    site.create_topic(TOPIC, 1)?;
    site.delay_commands(is_fence, HELD_NS);
    site.open(split.clone());
    site.run_until("a split to fence its parent", |site| site.has_delayed(is_fence))?;
    let call = site.open(at_latest.clone());
    site.run_for(1500 * MILLISECOND);
    site.delay_commands(is_fence, 0);
    site.hasten_delayed(is_fence);
    site.run_until("a claim during a split to succeed", |site| site.has_succeeded(call))?;
    site.call(&split)?;
    // Each broker learns of the child.
    site.run_for(SECOND);
    publish_events(site)?;
    for count in 0..EVENTS {
        let claimed = site.call(&at_latest)?.deliveries;
        if claimed.is_empty() {
            return Err(format!("a group at `latest` to get all {EVENTS} later events, but it got {count}"));
        }
        settle(site, &claimed, &Disposition::Ack)?;
    }
    Ok(())
}

/// A node that has restarted leads no group, and must get one.
fn restart_a_primary(site: &mut Site) -> Result<(), String> {
    let leads = |site: &Site, id: NodeId| {
        site.cluster.groups.iter().any(|init| site.cluster.node(id).leader(init.group) == Some(id))
    };
    let node = site.cluster.any_node();
    site.cluster.set_cut_off(node, true);
    site.run_for(5 * SECOND);
    site.cluster.set_cut_off(node, false);
    site.restart(node);
    site.run_for(5 * SECOND);
    site.run_until("a restarted node to lead a group", |site| leads(site, node))
}

/// A publish counts against the budget until it is answered.
fn fill_the_budget(site: &mut Site) -> Result<(), String> {
    let node = site.cluster.any_node();
    let large = |index| EventData { payload: vec![0; 1000].into(), ..order(index) };
    site.cluster.world.manual().broker.as_mut().expect("a site has brokers").buffers.publishes = 4000;
    site.restart(node);
    site.create_topic(TOPIC, 1)?;
    site.publish(TOPIC, large(EVENTS))?;
    site.hold_replies(node);
    let mut calls = Vec::new();
    for index in 0..EVENTS {
        calls.push(site.open(Publish { when_full: WhenFull::Refuse, ..publish(large(index)) }));
        site.run_for(50 * MILLISECOND);
    }
    match calls.iter().filter(|call| site.streams[call].ending.is_none()).count() {
        1..4 => Ok(()),
        count => Err(format!(
            "a budget of 4,000 bytes to hold up to three publishes of over 1,000, but {count} wait"
        )),
    }
}

fn pause_queued_forwards(site: &mut Site) -> Result<(), String> {
    let is_forward = |body: &[u8]| matches!(EventsCommand::decode(body), Ok(EventsCommand::Forward { .. }));
    forward_to_a_copy(site)?;
    site.delay_commands(is_forward, HELD_NS);
    site.publish(TOPIC, event("sent", 0))?;
    site.run_until("a forward", |site| site.has_delayed(is_forward))?;
    site.publish(TOPIC, event("queued", 0))?;
    site.run_for(200 * MILLISECOND);
    site.call(&PauseGroup { topic: TOPIC.to_owned(), group: "endpoint:onward".to_owned(), pauses: true })?;
    site.run_for(SECOND);
    site.delay_commands(is_forward, 0);
    site.hasten_delayed(is_forward);
    site.run_until("a forward that was on its way to arrive", |site| !site.deliveries.is_empty())?;
    site.run_for(SECOND);
    match site.deliveries_of(COPY, "queued").next() {
        None => Ok(()),
        Some(_) => Err("a pause to stop a forward that waits for an earlier one, but it arrived".to_owned()),
    }
}

/// The target has an event whose acknowledgement is still on its way to the source.
fn back_up_amid_a_forward(site: &mut Site) -> Result<(), String> {
    let is_ack = |body: &[u8]| {
        matches!(EventsCommand::decode(body), Ok(EventsCommand::Settle { topic, settlements, .. })
            if topic.topic == TOPIC && !settlements.is_empty())
    };
    forward_to_a_copy(site)?;
    site.delay_commands(is_ack, HELD_NS);
    site.publish(TOPIC, event("forwarded", 0))?;
    site.run_until("a forward to arrive", |site| !site.deliveries.is_empty())?;
    let is_open = |record: &BackupRecord| matches!(record, BackupRecord::Event(saved) if saved.topic == TOPIC && saved.endings.is_empty());
    if site.back_up()?.iter().any(is_open) {
        return Err("a backup to end a forward that has arrived, but a restore would repeat it".to_owned());
    }
    Ok(())
}

fn forward_to_a_copy(site: &mut Site) -> Result<(), String> {
    site.create_topic(TOPIC, 1)?;
    site.create_topic(COPY, 1)?;
    site.consume(COPY);
    site.call(&endpoint(TOPIC, "onward", &format!("topic:{COPY}"))).map(drop)
}

fn others(site: &Site, excluded: NodeId) -> Vec<NodeId> {
    site.cluster.nodes().into_iter().filter(|node| *node != excluded).collect()
}

fn expect_stored(site: &mut Site, expected: u64) -> Result<(), String> {
    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let count: u64 =
        topics[0].partitions.iter().flat_map(|state| &state.view).map(|view| view.next_offset).sum();
    if count != expected {
        return Err(format!("{expected} events to be stored once each, but the topic has {count}"));
    }
    Ok(())
}

fn publish_events(site: &mut Site) -> Result<(), String> {
    (0..EVENTS).try_for_each(|index| site.publish(TOPIC, order(index)).map(drop))
}

fn order(index: usize) -> EventData {
    event(&format!("order {index}"), 0)
}

fn publish(event: EventData) -> Publish {
    Publish { topic: TOPIC.to_owned(), event, when_full: WhenFull::Wait }
}

fn claim(options: GroupRequest) -> Claim {
    Claim {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        options,
        worker: "worker".to_owned(),
        count: 1,
        wait: Duration::from_secs(1),
    }
}

const TOPIC: &str = "orders";
const COPY: &str = "copies";
/// Enough to reach every partition.
const EVENTS: usize = 8;
/// Longer than any race.
const HELD_NS: u64 = 60 * SECOND;
