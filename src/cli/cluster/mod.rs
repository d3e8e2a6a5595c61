//! `chronon cluster`: shows and changes the cluster's membership, and transfers leadership.
//!
//! A membership command drives a plan of `chronon_broker::membership` through the requests port, so it
//! needs no running broker. With placement, it changes the placement map instead.

mod clock;
mod driver;
mod invitation;
mod placement;
mod plan;
mod rebuild;
mod repairs;

use std::time::{Duration, Instant};

use chronon_broker::api::NodeChange;
use chronon_broker::membership::{self, PlanError};
use chronon_core::node::{AdminOp, AdminRequest, Freshness};
use chronon_core::types::{GroupId, NodeId};
use chronon_db::placement::{Change, Map, PlacementError};
use clap::{Args, Subcommand};
use serde_json::json;

use self::driver::Driver;
use self::invitation::JoinTokenArgs;
use self::placement::{DecommissionArgs, DrainArgs, PlacementArgs, ReaddressArgs, WaitArgs};
use self::plan::PlanArgs;
use super::events::{self, BackupArgs, RestoreArgs};
use crate::args::{NodesArgs, parse_group, parse_node_id};
use crate::output::{Answer, Format, note};
use crate::status::map::Catalog;
use crate::status::survey::Survey;
use crate::status::{self, view};
use chronon_client::ClientError;
use chronon_server::net::peer_resolver::Place;
use chronon_wire::status::GroupReport;

/// Add, drain and remove nodes; spread data over them; back up and restore topics.
///
/// Membership commands skip the steps that are already done. If one is interrupted, run it again.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon cluster status\n\
    chronon cluster add 4 --address 10.0.0.4:9200\n\
    chronon cluster backup chronon.backup")]
pub(super) enum ClusterVerb {
    /// Show the cluster's health, and the members and progress of each consensus group.
    #[command(after_help = "chronon cluster status --nodes 10.0.0.1:9100")]
    Status(StatusArgs),
    /// Create a token for `chronon serve --join-file`, and print it on the last line.
    ///
    /// Its holder may do everything. `chronon token list` shows it under the identity `join`, and
    /// `chronon token revoke` ends it early.
    #[command(after_help = "chronon cluster join-token --expires 1h")]
    JoinToken(JoinTokenArgs),
    /// Add a node to the cluster.
    ///
    /// First format the node with `chronon format --join` and the cluster's --consensus and
    /// --consensus-group, and start it. It copies the log of each consensus group as a learner, and then
    /// becomes a voter. With placement, it gets only its share of them.
    #[command(after_help = "chronon cluster add 4 --address 10.0.0.4:9200 --nodes 10.0.0.1:9100")]
    Add(AddArgs),
    /// Remove a node from every consensus group.
    #[command(after_help = "chronon cluster remove 3 --nodes 10.0.0.1:9100")]
    Remove(RemoveArgs),
    /// Replace a node that is dead or has lost its disk with a new node.
    ///
    /// The new node needs a new id. First format it with `chronon format --join` and the cluster's
    /// --consensus and --consensus-group, and start it.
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
    /// Record the new peer address of a node that has moved with its disk. Needs placement.
    #[command(after_help = "chronon cluster readdress 3 --address 10.0.1.3:9200")]
    Readdress(ReaddressArgs),
    /// Continue the consensus groups that have lost their majority for good, from a survivor.
    ///
    /// Without --accept-loss, this only says what may be lost. The lost nodes must never run again with their data.
    #[command(after_help = "\
        chronon cluster rebuild --lost 4,5\n\
        chronon cluster rebuild --lost 4,5 --accept-loss")]
    Rebuild(rebuild::RebuildArgs),
    /// Show the nodes' clocks, or make the cluster follow them after a large jump.
    #[command(after_help = "\
        chronon cluster clock\n\
        chronon cluster clock --accept")]
    Clock(clock::ClockArgs),
    /// Make a voter the primary of a consensus group, once it has caught up.
    #[command(after_help = "\
        # Make node 2 the primary of consensus group 4\n\
        chronon cluster transfer 4 2")]
    Transfer(TransferArgs),
    /// Back up topics to a file while the cluster keeps running.
    ///
    /// The backup holds limits, consumer groups, endpoints, recurring schedules, and events with
    /// their delivery state.
    #[command(after_help = "\
        chronon cluster backup chronon.backup\n\
        chronon cluster backup --verify chronon.backup\n\
        chronon cluster backup orders.backup --topic orders --server 10.0.0.1:9000")]
    Backup(BackupArgs),
    /// Restore a backup into a cluster that has none of its topics.
    ///
    /// If the backup had access control, this first turns it on, and prints an administrator's token. The exit
    /// status is 5 if something was left out.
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
    /// Time that a node may take to catch up with the log of one consensus group.
    #[arg(long = "catch-up-timeout", value_name = "SPAN", default_value = "10m", value_parser = |text: &str| chronon_text::parse_seconds(text, 86_400))]
    seconds: u64,
}

impl CatchUpArgs {
    fn timeout(self) -> Duration {
        Duration::from_secs(self.seconds)
    }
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
        ClusterVerb::JoinToken(args) => invitation::create(args),
        ClusterVerb::Readdress(args) => placement::readdress(args),
        ClusterVerb::Add(args) => add(args),
        ClusterVerb::Remove(args) => remove(args),
        ClusterVerb::Replace(args) => replace(args),
        ClusterVerb::Placement(args) => placement::configure(args),
        ClusterVerb::Plan(args) => plan::show(&args.nodes, args.groups),
        ClusterVerb::Drain(args) => placement::drain(args),
        ClusterVerb::Decommission(args) => placement::decommission(args),
        ClusterVerb::Rebuild(args) => rebuild::run(args),
        ClusterVerb::Clock(args) => clock::run(args),
        ClusterVerb::Transfer(args) => transfer(args),
        ClusterVerb::Backup(args) => events::backup(args, output),
        ClusterVerb::Restore(args) => events::restore(args, output),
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
    let node = args.node;
    let change = NodeChange::Join { node, address: args.address.to_string(), votes: !args.learner };
    if let Some(map) = placement_map(&args.wait, args.zone.is_some())? {
        let mut changes = membership::plan_map(&change, args.zone.clone(), &map)?;
        if placement::has_moved(&map, node, &args.address) {
            changes.insert(0, Change::Readdress { node, address: args.address.to_string() });
        }
        return placement::add(&changes, node, None, &args.wait);
    }
    let mut driver = Driver::connect(&args.wait.nodes, args.wait.catch_up.timeout())?;
    driver.carry_out(|groups| membership::plan(&change, groups))?;
    let role = if args.learner { "learner" } else { "voter" };
    Ok(driver.answer(&format!("node {node} is a {role} in every group")))
}

fn remove(args: &RemoveArgs) -> anyhow::Result<Answer> {
    let node = args.node;
    let is_placed = placement_map(&args.wait, false)?.is_some();
    let mut driver = Driver::connect(&args.wait.nodes, args.wait.catch_up.timeout())?;
    if args.lost {
        driver.force_out(node)?;
    }
    if is_placed {
        return placement::remove(node, &args.wait);
    }
    if args.lost {
        return Ok(driver.answer(&format!("node {node} is no longer a voter in any group")));
    }
    driver.hint_at_lost(node);
    driver.carry_out(|groups| membership::plan(&NodeChange::Leave { node }, groups))?;
    Ok(driver.answer(&format!("node {node} is no longer a member of any group")))
}

fn replace(args: &ReplaceArgs) -> anyhow::Result<Answer> {
    let ReplaceArgs { node, by, .. } = *args;
    let address = args.address.to_string();
    let change = NodeChange::Replace { node, by, address: address.clone() };
    let map = placement_map(&args.wait, false)?;
    // A forced removal cannot be undone, so an invalid request must fail first.
    anyhow::ensure!(node != by, PlanError::ReplacesItself);
    let map_changes = map.map(|map| membership::plan_map(&change, None, &map)).transpose()?;

    let mut driver = Driver::connect(&args.wait.nodes, args.wait.catch_up.timeout())?;
    if args.lost {
        driver.force_out(node)?;
    } else {
        driver.hint_at_lost(node);
    }
    if let Some(changes) = map_changes {
        return placement::add(&changes, by, Some(node), &args.wait);
    }
    if args.lost {
        driver.carry_out(|groups| Ok(membership::plan_after_loss(node, by, &address, groups)))?;
    } else {
        driver.carry_out(|groups| membership::plan(&change, groups))?;
    }
    Ok(driver.answer(&format!("node {by} has replaced node {node}")))
}

/// Repeats the request until the node is the primary. A lagging node has to catch up first.
fn transfer(args: &TransferArgs) -> anyhow::Result<Answer> {
    let TransferArgs { group, node, catch_up, nodes } = args;
    let deadline = Instant::now() + catch_up.timeout();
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
        let request = AdminRequest { group: *group, deed: AdminOp::Lead(*node) };
        match nodes.connector().order(&nodes.client(), request) {
            // The node declines if it is the primary already. The next iteration reports that.
            Err(ClientError::Declined { .. }) if leads(nodes, *group, *node) => {}
            Err(ClientError::TimedOut { last, .. }) if Instant::now() < deadline => {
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

/// Returns each group's primary, if it answers, and the newest report of the group. Queries the
/// given nodes and the peers that they are connected to.
fn groups(nodes: &NodesArgs) -> anyhow::Result<Vec<(Option<u64>, GroupReport)>> {
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    Ok(survey.groups().into_iter().map(|(primary, group)| (primary, group.clone())).collect())
}
