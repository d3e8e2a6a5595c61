//! Draws the placement of a seed.

use std::ops::Range;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::NodeId;

use super::{BrokerSetup, LARGE, PlacementSetup, PlacementStep, Setup};
use crate::env::net::Endpoint;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The seeds that always use placement.
pub const PLACED: Range<u64> = 0x91ac_0000_0000_0000..0x91ad_0000_0000_0000;

impl Setup {
    /// Returns the step limit of a run with placement, in which a node has many peers and groups.
    pub(crate) fn placed_steps_max(&self) -> u64 {
        self.nodes.len() as u64 * 1_000_000
    }

    /// Turns placement on.
    pub(super) fn draw_placement(&mut self) {
        let Some(mut broker) = self.broker.clone() else { return };
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[PLACEMENT]);
        let is_large = LARGE.contains(&self.seed);
        let founders = if is_large { 3 } else { self.nodes.len().min(*draw.pick(&[1, 2, 3, 3, 3, 3, 4, 7])) };
        for init in self.groups.iter_mut().filter(|init| broker.groups.contains(&init.group)) {
            init.voters.truncate(founders);
        }
        let mut placement = draw_settings(&mut draw, self, founders);
        if is_large {
            enlarge(self, &mut broker, &mut placement);
        }
        draw_departures(&mut draw, self, &mut placement);
        placement.steps.order_by_key(|(at, _)| *at);
        self.plan.retain(|fault| {
            fault.what.keeps_data() || placement.keeps_copies() && !fault.what.loses_a_disk()
        });
        self.steps_max = self.placed_steps_max();
        self.broker = Some(BrokerSetup { placement: Some(placement), ..broker });
    }
}

fn draw_settings(draw: &mut Draw, world: &Setup, founders: usize) -> PlacementSetup {
    let at = WorldTime::from_nanos(draw.below(world.faults_ns / 6));
    let add = |node: &NodeId| (at.after(draw.below(world.faults_ns / 3)), PlacementStep::Add(*node));
    let mut steps: Vec<_> = world.nodes[founders..].iter().map(add).collect();
    if founders < 3 || draw.below(4) == 0 {
        let replicas = (world.nodes.len() as u32).min(*draw.pick(&[1, 2, 3, 3, 3, 4, 5]));
        steps.push((
            at.after(draw.between(world.faults_ns / 3, world.faults_ns / 2)),
            PlacementStep::Replicas(replicas),
        ));
    }
    PlacementSetup {
        at,
        users_at: if draw.coin() { WorldTime::ZERO } else { at.after(draw.below(world.faults_ns / 3)) },
        replicas: founders.min(3) as u32,
        replicas_per_node: draw.between(1, 6) as u32,
        replace_after_ns: draw.between(1000, 10_000) * MILLISECOND,
        move_rate: *draw.pick(&[0, 256 << 10, 64 << 20]),
        zones: draw.between(1, 3) as u32,
        dedicated: draw.below(3) == 0,
        writers: 0,
        steps,
    }
}

/// Takes up to three nodes away, and leaves enough for every replication factor of the run.
fn draw_departures(draw: &mut Draw, world: &Setup, placement: &mut PlacementSetup) {
    let spare = world.nodes.len() - placement.replicas_max() as usize;
    let earliest_ns = placement.users_at.as_nanos().max(world.faults_ns / 2);
    let mut nodes = world.nodes.clone();
    draw.shuffle(&mut nodes);
    // Under placement a disk is lost only with its machine.
    let loses_a_disk = world.plan.iter().any(|fault| fault.what.loses_a_disk());
    for node in nodes.into_iter().take(spare.min(draw.between(1, 3) as usize)) {
        let at = WorldTime::from_nanos(draw.between(earliest_ns, world.faults_ns - 1));
        let is_expendable = world.hosted_by(node).all(|init| init.voters.len() >= 3);
        let may_destroy = is_expendable && placement.keeps_copies();
        match draw.below(5) {
            choice if may_destroy && (choice < 2 || loses_a_disk) => {
                placement.steps.push((at, PlacementStep::Destroy(node)))
            }
            2 => placement.steps.push((at, PlacementStep::Decommission(node))),
            3 => placement.steps.push((at, PlacementStep::Drain(node))),
            _ => {
                let back = at.after(draw.below(world.faults_ns - at.as_nanos()));
                placement
                    .steps
                    .extend([(at, PlacementStep::Drain(node)), (back, PlacementStep::Resume(node))]);
            }
        }
    }
}

/// Lets the cluster grow before the faults and the users start, so that its topic uses all groups.
fn enlarge(world: &mut Setup, broker: &mut BrokerSetup, placement: &mut PlacementSetup) {
    world.faults_ns += GROWTH_NS;
    world.plan.iter_mut().for_each(|fault| fault.at = fault.at.after(GROWTH_NS));
    postpone_message_loss(world);
    world.limits.queue_requests_max = 1024;
    (world.limits.batch_commands_max, world.engine.segment_bytes) = (4096, 1 << 20);
    (placement.at, placement.users_at) = (WorldTime::ZERO, WorldTime::from_nanos(GROWTH_NS));
    (placement.replicas_per_node, placement.zones, placement.dedicated) = (16, 3, false);
    placement.steps =
        world.nodes[3..].iter().map(|node| (WorldTime::ZERO, PlacementStep::Add(*node))).collect();
    let groups = broker.groups.clone();
    let publish_every_ns = broker.publish_every_ns / 10;
    *broker = BrokerSetup { groups, partitions: 1000, publish_every_ns, fast: 1, ..BrokerSetup::default() };
}

/// Turns the network's steady loss into a fault that starts after the growth. Groups are founded only
/// in a round in which every node answers, which is rare among 30 nodes that lose messages.
fn postpone_message_loss(world: &mut Setup) {
    let loss_ppm = std::mem::take(&mut world.net.loss_ppm);
    if loss_ppm == 0 {
        return;
    }
    let ends = || world.nodes.iter().copied().map(Endpoint::Node);
    let links =
        ends().flat_map(|from| ends().map(move |to| (from, to))).filter(|(from, to)| from != to).collect();
    let what = FaultKind::Lossy { links, loss_ppm, for_ns: world.faults_ns - GROWTH_NS };
    world.plan.insert(0, Fault { at: WorldTime::from_nanos(GROWTH_NS), what });
}

const GROWTH_NS: u64 = 30 * SECOND;
/// Draw key for the placement.
const PLACEMENT: u64 = 0xb1;
