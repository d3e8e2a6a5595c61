//! `chronon cluster`: shows and changes the cluster's membership, and transfers leadership.
//!
//! A membership command derives its steps from the current membership of each group, so it can be
//! repeated after an interruption. With placement, it changes the placement map instead.

mod placement;
mod plan;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::status::map::Catalog;
use chronon_core::node::{AdminOp, AdminRequest, Freshness};
use chronon_core::placement::{Map, PlacementError};
use chronon_core::types::{GroupId, MembershipChange, NodeId};
use clap::{Args, Subcommand};
use serde_json::json;

use self::placement::{DecommissionArgs, DrainArgs, PlacementArgs, WaitArgs};
use self::plan::PlanArgs;
use super::events::{self, BackupArgs, RestoreArgs};
use crate::args::parse_node_id;
use crate::args::{NodesArgs, parse_group};
use crate::output::Answer;
use crate::output::note;
use crate::output::{Format, counted};
use crate::status::survey::Survey;
use crate::status::{self, view};
use chronon_client::ClientError;
use chronon_server::net::peer_resolver::Place;
use chronon_wire::status::members;
use chronon_wire::status::{GroupReport, MemberReport};

/// Add, drain and remove nodes; spread data over them; back up and restore topics.
///
/// Membership commands skip the steps that are already done. If one is interrupted, run it again.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon cluster status\n\
    chronon cluster add 4 --address 10.0.0.4:9200\n\
    chronon cluster backup chronon.backup")]
pub(super) enum ClusterVerb {
    /// Show the cluster's health, and each group's members and their replication progress.
    #[command(after_help = "chronon cluster status --nodes 10.0.0.1:9100")]
    Status(StatusArgs),
    /// Add a node to the cluster.
    ///
    /// First format the node with `chronon format --join` and the cluster's --consensus and groups,
    /// and start it. It copies the log of each group as a learner, and then becomes a voter. With
    /// placement, it gets only its share of the groups.
    #[command(visible_alias = "add-node")]
    #[command(after_help = "chronon cluster add 4 --address 10.0.0.4:9200 --nodes 10.0.0.1:9100")]
    Add(AddArgs),
    /// Remove a node from every consensus group.
    #[command(visible_alias = "remove-node")]
    #[command(after_help = "chronon cluster remove 3 --nodes 10.0.0.1:9100")]
    Remove(RemoveArgs),
    /// Replace a node that is dead or has lost its disk with a new node.
    ///
    /// The new node needs a new id. First format it with `chronon format --join` and the cluster's
    /// --consensus and groups, and start it.
    #[command(after_help = "chronon cluster replace 3 --by 4 --address 10.0.0.4:9200")]
    Replace(ReplaceArgs),
    /// Spread the consensus groups over the nodes, so that more nodes hold more data.
    ///
    /// --replicas turns placement on, which cannot be undone. Without flags, this shows the settings.
    #[command(after_help = "\
        chronon cluster placement --replicas 3\n\
        chronon cluster placement --zone 1=a --zone 2=b --zone 3=c")]
    Placement(PlacementArgs),
    /// Show what each node holds, and the moves that are running or planned.
    #[command(after_help = "chronon cluster plan --groups")]
    Plan(PlanArgs),
    /// Move all replicas off a node, which stays in the cluster. Needs placement.
    #[command(after_help = "\
        chronon cluster drain 3\n\
        chronon cluster drain 3 --cancel")]
    Drain(DrainArgs),
    /// Move all replicas off a running or dead node, and remove it. Needs placement.
    #[command(after_help = "chronon cluster decommission 3")]
    Decommission(DecommissionArgs),
    /// Make a voter the primary of a consensus group, once it has caught up.
    #[command(after_help = "\
        # Make node 2 the primary of group 4\n\
        chronon cluster transfer 4 2")]
    Transfer(TransferArgs),
    /// Back up topics to a file while the cluster keeps running.
    ///
    /// The backup holds limits, consumer groups, endpoints, recurring schedules, and events with
    /// their delivery state.
    #[command(after_help = "\
        chronon cluster backup chronon.backup\n\
        chronon cluster backup orders.backup --topic orders --server 10.0.0.1:9000")]
    Backup(BackupArgs),
    /// Restore a backup into a cluster that has none of its topics.
    #[command(after_help = "chronon cluster restore chronon.backup --paused")]
    Restore(RestoreArgs),
}

#[derive(Args, Debug)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    nodes: NodesArgs,
}

#[derive(Args, Debug)]
pub(super) struct AddArgs {
    /// The id of the new node.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    /// The address on which the new node listens for peers (its --peers-listen).
    #[arg(long, value_name = "HOST:PORT")]
    address: Place,
    /// Add the node as a learner, which replicates the log but does not vote.
    #[arg(long)]
    learner: bool,
    /// With placement, the zone of the new node, such as its rack.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Debug)]
pub(super) struct RemoveArgs {
    /// The id of the node to remove.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    /// Force the removal of one of two voters that is permanently lost; the other continues alone.
    /// Never use this for both nodes: the cluster would split in two.
    #[arg(long)]
    lost: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Debug)]
pub(super) struct ReplaceArgs {
    /// The id of the node to remove.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    /// The id of the new node.
    #[arg(long, value_name = "NODE", value_parser = parse_node_id)]
    by: NodeId,
    /// The address on which the new node listens for peers (its --peers-listen).
    #[arg(long, value_name = "HOST:PORT")]
    address: Place,
    /// The old node is one of two voters and is permanently lost; the other adds the new node
    /// alone. Never use this for both nodes: the cluster would split in two.
    #[arg(long)]
    lost: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Clone, Copy, Debug)]
struct CatchUpArgs {
    /// Time that a node may take to catch up with the log of one group.
    #[arg(long = "catch-up-timeout", alias = "patience", value_name = "SPAN", default_value = "10m", value_parser = |text: &str| chronon_text::parse_seconds(text, 86_400))]
    seconds: u64,
}

#[derive(Args, Debug)]
pub(super) struct TransferArgs {
    /// The number of the consensus group.
    #[arg(value_parser = parse_group)]
    group: GroupId,
    /// The id of the node that becomes the primary.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    #[command(flatten)]
    catch_up: CatchUpArgs,
    #[command(flatten)]
    nodes: NodesArgs,
}

pub(super) fn run(verb: &ClusterVerb, output: Format) -> anyhow::Result<Answer> {
    match verb {
        ClusterVerb::Status(args) => status::members::run(&args.nodes, output),
        ClusterVerb::Add(args) => add(args),
        ClusterVerb::Remove(args) => remove(args),
        ClusterVerb::Replace(args) => replace(args),
        ClusterVerb::Placement(args) => placement::configure(args),
        ClusterVerb::Plan(args) => plan::show(&args.nodes, args.groups),
        ClusterVerb::Drain(args) => placement::drain(args),
        ClusterVerb::Decommission(args) => placement::decommission(args),
        ClusterVerb::Transfer(args) => transfer(args),
        ClusterVerb::Backup(args) => events::backup(args),
        ClusterVerb::Restore(args) => events::restore(args),
    }
}

/// Returns the placement map, if the cluster has one. Otherwise refuses the flags that need it.
fn placement_map(wait: &WaitArgs, has_zone: bool) -> anyhow::Result<Option<Map>> {
    let flag = has_zone.then_some("--zone").or(wait.no_wait.then_some("--no-wait"));
    let view = match Catalog::find(&Survey::of_connected(&wait.nodes).require_an_answer()?, &wait.nodes) {
        Ok(catalog) => Some(catalog.read(Freshness::Stale)?).filter(|view| view.map.settings.is_some()),
        Err(error) if flag.is_some() => return Err(error),
        // A cluster needs no catalog. Nodes with placement decline the changes that follow.
        Err(_) => None,
    };
    if let (None, Some(flag)) = (&view, flag) {
        anyhow::bail!("{flag}: {}", PlacementError::Off);
    }
    Ok(view.map(|view| view.map))
}

fn add(args: &AddArgs) -> anyhow::Result<Answer> {
    let (node, address) = (args.node, args.address.to_string());
    if placement_map(&args.wait, args.zone.is_some())?.is_some() {
        anyhow::ensure!(!args.learner, "a cluster with placement has no lasting learners; omit --learner");
        return placement::add(node, address, args.zone.clone(), None, &args.wait);
    }

    let mut done = Vec::new();
    for (_, group) in groups(&args.wait.nodes)? {
        let by = GroupAdmin {
            nodes: &args.wait.nodes,
            catch_up: args.wait.catch_up,
            group: GroupId::new(group.group),
        };
        for change in members::to_join(&group, node, &address, !args.learner) {
            done.push(by.change(change)?);
        }
    }
    let how = if args.learner { "is a learner in" } else { "is a voter in" };
    Ok(answer(&format!("node {node} {how} every group"), &done))
}

fn remove(args: &RemoveArgs) -> anyhow::Result<Answer> {
    let node = args.node;
    if placement_map(&args.wait, false)?.is_some() {
        if args.lost {
            force_removal(&args.wait.nodes, args.wait.catch_up, node)?;
        }
        return placement::remove(node, &args.wait);
    }
    if args.lost {
        let done = force_removal(&args.wait.nodes, args.wait.catch_up, node)?;
        return Ok(answer(&format!("node {node} is no longer a voter in any group"), &done));
    }
    hint_at_lost(&args.wait.nodes, node)?;
    let mut done = Vec::new();
    for (_, group) in groups(&args.wait.nodes)? {
        let by = GroupAdmin {
            nodes: &args.wait.nodes,
            catch_up: args.wait.catch_up,
            group: GroupId::new(group.group),
        };
        for change in members::to_leave(&group, node) {
            done.push(by.change(change)?);
        }
    }
    Ok(answer(&format!("node {node} is no longer a member of any group"), &done))
}

/// Returns the id and address of each given node that answers.
fn answering(nodes: &NodesArgs) -> BTreeMap<u64, SocketAddr> {
    let answers = |address: &SocketAddr| {
        let report = nodes.connector().status(*address, nodes.timeout()).ok()?;
        Some((report.node, *address))
    };
    nodes.nodes.iter().filter_map(answers).collect()
}

/// Suggests `--lost` if the node is down and one of two voters: a normal removal needs both.
fn hint_at_lost(nodes: &NodesArgs, node: NodeId) -> anyhow::Result<()> {
    if answering(nodes).contains_key(&node.get()) {
        return Ok(());
    }
    let is_of_two = |group: &GroupReport| {
        let mut voters = group.members.iter().filter(|member| member.votes);
        voters.clone().count() == 2 && voters.any(|member| member.node == node.get())
    };
    if let Some((_, group)) = groups(nodes)?.into_iter().find(|(_, group)| is_of_two(group)) {
        eprintln!(
            "node {node} does not answer, and is one of two voters of group {}: it cannot be removed until it is back. If it is \
             permanently lost, use --lost",
            group.group
        );
    }
    Ok(())
}

/// Forces a reconfiguration of each group, so that its only other voter continues without `lost`.
fn force_removal(nodes: &NodesArgs, catch_up: CatchUpArgs, lost: NodeId) -> anyhow::Result<Vec<Changed>> {
    let answering = answering(nodes);
    if let Some(address) = answering.get(&lost.get()) {
        anyhow::bail!("node {lost} answers at {address}, so it is not lost; remove it without --lost");
    }
    let mut done = Vec::new();
    for (_, group) in groups(nodes)? {
        let is_voter = |member: &&MemberReport| member.votes;
        let (lost_ones, others): (Vec<_>, Vec<_>) =
            group.members.iter().filter(is_voter).partition(|member| member.node == lost.get());
        if lost_ones.is_empty() {
            continue;
        }
        let Some(survivor) = others.iter().find_map(|member| answering.get(&member.node)) else {
            anyhow::bail!("group {}: none of the other voters answers; check --nodes", group.group);
        };
        let nodes = NodesArgs { nodes: vec![*survivor], ..nodes.clone() };
        let by = GroupAdmin { nodes: &nodes, catch_up, group: GroupId::new(group.group) };
        done.push(by.change(MembershipChange::Outlive { node: lost })?);
    }
    Ok(done)
}

fn replace(args: &ReplaceArgs) -> anyhow::Result<Answer> {
    let (node, new, address) = (args.node, args.by, args.address.to_string());
    let map = placement_map(&args.wait, false)?;
    let mut done = if args.lost {
        force_removal(&args.wait.nodes, args.wait.catch_up, node)?
    } else {
        hint_at_lost(&args.wait.nodes, node)?;
        Vec::new()
    };
    if let Some(map) = map {
        let zone = map.nodes.get(&node).map(|entry| entry.zone.clone());
        // An earlier run of this command may have removed the old node already.
        anyhow::ensure!(zone.is_some() || map.nodes.contains_key(&new), PlacementError::UnknownNode(node));
        anyhow::ensure!(node != new, "a node cannot replace itself; give the new node another id");
        let old = zone.is_some().then_some(node);
        return placement::add(new, address, zone, old, &args.wait);
    }
    for (_, group) in groups(&args.wait.nodes)? {
        let by = GroupAdmin {
            nodes: &args.wait.nodes,
            catch_up: args.wait.catch_up,
            group: GroupId::new(group.group),
        };
        let changes = if args.lost {
            members::to_join(&group, new, &address, true)
        } else {
            members::to_replace(&group, node, new, &address)
        };
        anyhow::ensure!(
            !changes.is_empty() || members::votes(&group, new),
            "node {node} is not a voter in group {}, so node {new} cannot replace it; see `chronon cluster status`",
            group.group
        );
        for change in changes {
            done.push(by.change(change)?);
        }
    }
    Ok(answer(&format!("node {new} has replaced node {node}"), &done))
}

/// Repeats the request until the node is the primary. A lagging node has to catch up first.
fn transfer(args: &TransferArgs) -> anyhow::Result<Answer> {
    let TransferArgs { group, node, catch_up, nodes } = args;
    let (start, timeout) = (Instant::now(), Duration::from_secs(catch_up.seconds));
    let mut is_asked = false;
    loop {
        let groups = groups(nodes)?;
        let found = groups.into_iter().find(|(_, known)| known.group == group.get());
        let (primary, known) = found.ok_or(ClientError::UnknownGroup { group: group.get() })?;
        if primary == Some(node.get()) {
            let how = if is_asked { "leads" } else { "already leads" };
            let text = format!("node {node} {how} group {group}, in view {}", view(known.view));
            return Ok(Answer {
                text,
                json: json!({ "group": known.group, "primary": primary, "view": known.view }),
            });
        }
        is_asked = true;
        match nodes
            .connector()
            .order(&nodes.client(), AdminRequest { group: *group, deed: AdminOp::Lead(*node) })
        {
            // The node declines if it is the primary already. The next iteration reports that.
            Err(ClientError::Declined { .. }) if leads(nodes, *group, *node) => {}
            Err(ClientError::TimedOut { last, .. }) if start.elapsed() < timeout => {
                note(format_args!("group {group}: {last}"));
            }
            Err(error) => return Err(error.into()),
            // A leadership transfer appends no log entry, so there is no op to report.
            Ok(_) => {}
        }
    }
}

/// Returns true if the node reports that it is the primary of the group.
fn leads(nodes: &NodesArgs, group: GroupId, node: NodeId) -> bool {
    let Ok(groups) = groups(nodes) else { return false };
    groups.iter().any(|(primary, known)| known.group == group.get() && *primary == Some(node.get()))
}

fn answer(what: &str, done: &[Changed]) -> Answer {
    let text = match done {
        [] => format!("{what}; no change was needed"),
        done => format!("{what}; {} committed", counted(done.len(), "membership change")),
    };
    let changed = |Changed { group, change, op }: &Changed| json!({ "group": group.get(), "change": change.to_string(), "op": op });
    Answer { text, json: json!({ "changes": done.iter().map(changed).collect::<Vec<_>>() }) }
}

/// A committed membership change.
#[derive(Debug)]
struct Changed {
    group: GroupId,
    change: MembershipChange,
    op: u64,
}

/// A client for the membership changes of one group.
struct GroupAdmin<'a> {
    nodes: &'a NodesArgs,
    catch_up: CatchUpArgs,
    group: GroupId,
}

impl GroupAdmin<'_> {
    /// Repeats the request until the change commits. A learner has to catch up first.
    fn change(&self, change: MembershipChange) -> anyhow::Result<Changed> {
        let (start, timeout) = (Instant::now(), Duration::from_secs(self.catch_up.seconds));
        loop {
            let order = AdminRequest { group: self.group, deed: AdminOp::Change(change.clone()) };
            let why = match self.nodes.connector().order(&self.nodes.client(), order) {
                Ok(op) => return Ok(Changed { group: self.group, change, op: op.get() }),
                Err(error @ (ClientError::Declined { .. } | ClientError::TimedOut { .. })) => error,
                Err(error) => return Err(error.into()),
            };
            // The change may have committed although its reply was lost.
            if self.is_done(&change) {
                return Ok(Changed { group: self.group, change, op: 0 });
            }
            self.check_compatible(&change)?;
            match why {
                ClientError::TimedOut { last, .. } if start.elapsed() < timeout => {
                    note(format_args!("group {}, {change}: {last}", self.group));
                }
                why => return Err(why.into()),
            }
        }
    }

    /// Fails if the change waits for a node that can never catch up, because its link is refused.
    fn check_compatible(&self, change: &MembershipChange) -> anyhow::Result<()> {
        let (MembershipChange::Promote { node } | MembershipChange::Replace { by: node, .. }) = change else {
            return Ok(());
        };
        match Survey::of_connected(self.nodes).refusal_of(node.get()) {
            Some((by, reason)) => anyhow::bail!(
                "node {node} is incompatible with node {by}: {reason}. Then repeat this command, or undo it with \
                 `chronon cluster remove {node}`"
            ),
            None => Ok(()),
        }
    }

    fn is_done(&self, change: &MembershipChange) -> bool {
        let Ok(groups) = groups(self.nodes) else { return false };
        let Some((_, group)) = groups.iter().find(|(_, group)| group.group == self.group.get()) else {
            return false;
        };
        members::is_done(group, change)
    }
}

/// Returns each group's primary, if it answers, and the newest report of the group. Queries the
/// given nodes and the peers that they are connected to.
fn groups(nodes: &NodesArgs) -> anyhow::Result<Vec<(Option<u64>, GroupReport)>> {
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    Ok(survey.groups().into_iter().map(|(primary, group)| (primary, group.clone())).collect())
}
