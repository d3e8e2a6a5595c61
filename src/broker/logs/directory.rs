//! Describes nodes and topics for Kafka's Metadata request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, NodeId};
use chronon_db::catalog::access::Action;

use super::admin::{create, is_kafka_name};
use crate::access::Viewer;
use crate::api::{CreateLog, DescribeLogs, KnownTopic, LogDirectory, LogError, LogRoutes, Refused};
use crate::shared::Shared;
use crate::task::{Catch, Context, Step};
use crate::units::u32_of;
use crate::{coordination, topics};

type Addresses = BTreeMap<NodeId, (String, u16)>;

pub(crate) fn describe(cx: &mut Context<'_>, viewer: &Viewer, call: &DescribeLogs) -> Step<LogDirectory> {
    let mut addresses = match &call.listener {
        None => coordination::summary(cx, Freshness::Stale)?.addresses,
        Some(name) => {
            let nodes = coordination::listeners(cx, Freshness::Stale)?.into_iter();
            nodes.filter_map(|(node, mut listeners)| Some((node, listeners.remove(name)?))).collect()
        }
    };
    let found = match &call.topics {
        Some(names) => {
            cx.each(names, |cx, name| Ok((name.clone(), look_up(cx, viewer, name, call.creates)?)))?.to_vec()
        }
        None => {
            let all = topics::list(cx)?;
            let visible =
                all.iter().filter(|known| is_kafka_name(&known.name) && viewer.sees_topic(&known.name));
            visible.map(|known| (known.name.clone(), Ok(Arc::clone(known)))).collect()
        }
    };
    cx.once(|shared| {
        addresses.retain(|node, _| {
            is_reachable(shared, *node)
                || shared.reached_at.get(node).is_some_and(|at| shared.now() < *at + LISTED_WHILE_DOWN)
        });
        let own = call
            .listener
            .as_ref()
            .map_or(shared.kafka_address.as_ref(), |name| shared.kafka_listeners.get(name));
        addresses.insert(shared.config.node, own.cloned().unwrap_or_default());
        let coordinator = closest(shared, &addresses, shared.placement.catalog)[0];
        let mut offline = BTreeMap::new();
        let mut routes = |topic: Arc<KnownTopic>| {
            for (group, _) in &topic.routes {
                offline.entry(*group).or_insert_with(|| unreachable_holders(shared, *group));
            }
            let partitions = shared
                .placement
                .partitions(&topic)
                .iter()
                .map(|of| closest(shared, &addresses, of.group))
                .collect();
            LogRoutes { topic, partitions }
        };
        let topics = found.into_iter().map(|(name, topic)| (name, topic.map(&mut routes))).collect();
        LogDirectory {
            nodes: addresses.into_iter().map(|(node, (host, port))| (node, host, port)).collect(),
            coordinator,
            topics,
            default_partitions: shared.placement.default_partitions(),
            default_replicas: u32_of(shared.router.holders_of(shared.placement.catalog).len()),
            offline,
        }
    })
}

/// Records the nodes that the latest status shows as reachable.
pub(crate) fn note_reachable(shared: &mut Shared) {
    if shared.kafka_address.is_some() {
        let earlier = |node| shared.reached_at.get(&node).copied().filter(|_| !is_reachable(shared, node));
        shared.reached_at =
            shared.status.nodes.iter().map(|node| (*node, earlier(*node).unwrap_or(shared.now()))).collect();
    }
}

fn is_reachable(shared: &Shared, node: NodeId) -> bool {
    shared.status.report.reaches(node.get())
}

fn unreachable_holders(shared: &Shared, group: GroupId) -> Vec<NodeId> {
    let mut nodes = shared.router.holders_of(group);
    nodes.retain(|node| *node != shared.config.node && !is_reachable(shared, *node));
    nodes
}

fn look_up(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    name: &str,
    creates: bool,
) -> Step<Result<Arc<KnownTopic>, LogError>> {
    if !is_kafka_name(name) {
        return Ok(Err(LogError::BadName));
    }
    if !viewer.sees_topic(name) {
        return Ok(Err(Refused::Denied(format!("the caller has no right on topic {name}")).into()));
    }
    let mut found = topics::find(cx, name)?;
    let may_create = viewer.caller().is_none_or(|(_, identity)| identity.may(Action::Publish, name, None));
    if found.is_none() && creates && may_create && creates_logs(cx)? {
        let call = CreateLog {
            topic: name.to_owned(),
            partitions: None,
            settings: Vec::new(),
            validates_only: false,
        };
        match create(cx, viewer, &call).catch()?.map_err(LogError::from).flatten() {
            Ok(_) | Err(LogError::Exists) => found = topics::find(cx, name)?,
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(found.ok_or_else(|| Refused::no_topic(name).into()))
}

fn creates_logs(cx: &mut Context<'_>) -> Step<bool> {
    Ok(coordination::settings::get(cx)?.creates_logs.unwrap_or(cx.config().policy.creates_topics))
}

/// Returns the reachable holders of a group that serve Kafka clients, with the primary first, or else the local node.
fn closest(shared: &mut Shared, addresses: &Addresses, group: GroupId) -> Vec<NodeId> {
    let reported = shared.status.group(group).and_then(|report| report.primary).map(NodeId::new);
    let primary = reported.unwrap_or_else(|| shared.router.likely_primary(group));
    let mut nodes = shared.router.holders_of(group);
    nodes.retain(|node| addresses.contains_key(node) && is_reachable(shared, *node));
    nodes.order_by_key(|node| *node != primary);
    if nodes.is_empty() { vec![shared.config.node] } else { nodes }
}

/// The time for which an unreachable node stays listed. librdkafka 2.16 looks for a new group coordinator
/// only while it fails to connect to the old one. If that vanishes first, `send_offsets_to_transaction` hangs.
const LISTED_WHILE_DOWN: Duration = Duration::from_secs(30);
