//! Generates the fault plan of a seed.

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::NodeId;

use super::kind::{Fault, FaultKind};
use super::{Aim, Damage, Misread};
use crate::env::net::{DropRule, Endpoint, MessageKind};
use crate::faults::build::Build;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The size of the run for which faults are drawn.
#[derive(Clone, Copy, Debug)]
pub struct PlanShape {
    /// Number of nodes, with ids from 1.
    pub nodes: u32,
    /// Number of clients, counted from 1.
    pub clients: u32,
    /// No fault begins after this time.
    pub until_ns: u64,
}

/// Draws the fault plan of a seed. Each kind of fault occurs in about half of all seeds, at a rate
/// that the seed draws.
pub(crate) fn draw_plan(randomness: &Randomness, shape: PlanShape) -> Vec<Fault> {
    let mut plan = Vec::new();
    for (kind, draw_one) in KINDS.into_iter().enumerate() {
        let kind = kind as u64;
        let mut draw = randomness.draw(Purpose::Plan, kind, &[]);
        if !draw.coin() {
            continue;
        }
        let mean = draw.between(3 * SECOND, 25 * SECOND);
        let mut at = 0;
        for (gap, mut draw) in arrivals(randomness, kind, mean) {
            at += gap;
            if at >= shape.until_ns {
                break;
            }
            plan.push(Fault { at: WorldTime::from_nanos(at), what: draw_one(&mut draw, shape) });
        }
    }
    draw_rotations(randomness, shape, &mut plan);
    draw_stalemate(randomness, shape, &mut plan);
    draw_corrupt_tails(randomness, shape, &mut plan);
    draw_laggards(randomness, shape, &mut plan);
    draw_lost_disk(randomness, shape, &mut plan);
    draw_upgrade(randomness, shape, &mut plan);
    plan.order_by_key(|fault| fault.at);
    plan
}

/// Returns the intervals between the faults of one kind, which average `mean`, each with the
/// fault's own random stream.
fn arrivals(randomness: &Randomness, kind: u64, mean: u64) -> impl Iterator<Item = (u64, Draw)> {
    (0..FAULTS_A_KIND_MAX).map(move |index| {
        let mut draw = randomness.draw(Purpose::Plan, kind, &[index]);
        (draw.below(2 * mean) + 1, draw)
    })
}

/// Isolates one node after another from its peers, in about half of all seeds. Each is cut off as
/// the previous one returns, and some only in the outgoing direction.
///
/// Primaries rotate in the same order, so views change while logs from several earlier views still
/// exist. Clients can reach every node throughout.
fn draw_rotations(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, ROTATIONS, &[]);
    if shape.nodes < 2 || !draw.coin() {
        return;
    }
    let mean = draw.between(5 * SECOND, 25 * SECOND);
    let mut at = 0;
    for (gap, mut draw) in arrivals(randomness, ROTATIONS, mean) {
        at += gap;
        let first = draw.below(u64::from(shape.nodes));
        let turns = draw.between(2, 8);
        let for_ns = draw.between(300 * MILLISECOND, 3 * SECOND);
        for turn in 0..turns {
            if at >= shape.until_ns {
                return;
            }
            let node = NodeId::new((first + turn) % u64::from(shape.nodes) + 1);
            let begins = WorldTime::from_nanos(at);
            at += for_ns;
            match draw.below(4) {
                0 => plan.extend(mute(node, shape, for_ns).map(|what| Fault { at: begins, what })),
                1 => {
                    plan.push(Fault { at: begins, what: cut_off(node, shape, for_ns) });
                    plan.extend(stall_on_return(node, at, draw.below(for_ns), shape, &mut draw));
                }
                _ => plan.push(Fault { at: begins, what: cut_off(node, shape, for_ns) }),
            }
        }
    }
}

/// Stalls a node's disk from shortly before the node reconnects. It then learns of the next view
/// while its writes from the old view are still in flight.
fn stall_on_return(node: NodeId, back: u64, before: u64, shape: PlanShape, draw: &mut Draw) -> Option<Fault> {
    let at = back - before;
    let for_ns = before + draw.tailed(200 * MILLISECOND);
    let what = FaultKind::DiskStall { node, for_ns };
    (at < shape.until_ns).then_some(Fault { at: WorldTime::from_nanos(at), what })
}

/// Cuts a node's outgoing links and stalls its disk. A primary then keeps appending entries that no
/// peer receives, learns of the next view at once, and has writes from both views in flight.
fn mute(node: NodeId, shape: PlanShape, for_ns: u64) -> [FaultKind; 2] {
    let others = (1..=u64::from(shape.nodes)).map(NodeId::new).filter(|other| *other != node);
    let links = others.map(|other| (Endpoint::Node(node), Endpoint::Node(other))).collect();
    [FaultKind::Cut { links, for_ns }, FaultKind::DiskStall { node, for_ns }]
}

/// Cuts all links between one node and its peers, in both directions.
fn cut_off(node: NodeId, shape: PlanShape, for_ns: u64) -> FaultKind {
    let nodes = (1..=u64::from(shape.nodes)).map(NodeId::new).filter(|other| *other != node);
    let both = |other| [(node, other), (other, node)].map(|(a, b)| (Endpoint::Node(a), Endpoint::Node(b)));
    let mut links: Vec<_> = nodes.flat_map(both).collect();
    links.order();
    FaultKind::Cut { links, for_ns }
}

/// Drops every PrepareOk for several view changes while all links between nodes replay old
/// messages, in a third of all seeds.
///
/// Messages from an early view then reach its primary when that node leads again, with the same
/// entries still uncommitted.
fn draw_stalemate(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, STALEMATE, &[]);
    if shape.nodes < 2 || draw.below(3) > 0 {
        return;
    }
    let at = WorldTime::from_nanos(draw.below(shape.until_ns / 2) + 1);
    let for_ns = draw.between(8 * SECOND, 25 * SECOND);
    let nodes = || (1..=u64::from(shape.nodes)).map(|node| Endpoint::Node(NodeId::new(node)));
    let links = nodes().flat_map(|from| nodes().map(move |to| (from, to))).filter(|(from, to)| from != to);
    plan.push(Fault { at, what: drop_acknowledgements(for_ns) });
    plan.push(Fault { at, what: FaultKind::Echo { links: links.collect(), for_ns } });
    if draw.coin() {
        plan.extend(corrupt_unacknowledged(&mut draw, at, for_ns, shape));
    }
}

/// Corrupts the uncommitted tails of the logs a few times, in half of all seeds.
fn draw_corrupt_tails(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, CORRUPT_TAILS, &[]);
    for _ in 0..if draw.coin() { draw.between(1, 3) } else { 0 } {
        let at = WorldTime::from_nanos(draw.below(shape.until_ns));
        let for_ns = draw.between(SECOND / 2, SECOND);
        plan.push(Fault { at, what: drop_acknowledgements(for_ns) });
        plan.extend(corrupt_unacknowledged(&mut draw, at, for_ns, shape));
    }
}

fn drop_acknowledgements(for_ns: u64) -> FaultKind {
    let kind = Some(MessageKind::PrepareOk);
    let rule = DropRule { kind, from: None, to: None, attempts: u32::MAX, bytes_min: 0, count: u32::MAX };
    FaultKind::Drop { rule, for_ns }
}

/// Keeps nodes away until their peers have freed the entries that they lack, in a third of all
/// seeds. Some also have a snapshot corrupted, and some crash again during the snapshot transfer.
fn draw_laggards(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, LAGGARDS, &[]);
    if shape.nodes < 2 || draw.below(3) > 0 {
        return;
    }
    let mean = draw.between(6 * SECOND, 20 * SECOND);
    let mut at = 0;
    for (gap, mut draw) in arrivals(randomness, LAGGARDS, mean) {
        at += gap;
        let node = some_node(&mut draw, shape);
        let away_ns = draw.between(SECOND, 8 * SECOND);
        let back = at + away_ns;
        if back >= shape.until_ns {
            return;
        }
        let mut fault = |at: u64, what| plan.push(Fault { at: WorldTime::from_nanos(at), what });
        if draw.coin() {
            let how = draw.pick(&Damage::WORDS).0;
            fault(at - 1, FaultKind::RotSnapshot { node, how, nth: draw.between(1, 8) });
        }
        let crashes = draw.coin();
        let what =
            if crashes { FaultKind::Crash { node, down_ns: away_ns } } else { cut_off(node, shape, away_ns) };
        fault(at, what);
        if draw.coin() {
            let nth = draw.between(1, 6);
            let down_ns = draw.tailed(200 * MILLISECOND);
            let aim = *draw.pick(&[Aim::Snapshot, Aim::Manifest]);
            fault(back - 1, FaultKind::CrashAtDiskOp { node, nth, aim, down_ns });
        }
        at = back;
    }
}

/// Loses one disk in a quarter of all seeds, and removes journal, snapshot and archive corruption
/// so that the other nodes keep the data.
///
/// To test what the peers remember of the disk, they may crash at about the same time and receive
/// replays of its node's old messages.
fn draw_lost_disk(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, LOST_DISK, &[]);
    if shape.nodes < 3 || draw.below(4) > 0 {
        return;
    }
    plan.retain(|fault| !fault.what.corrupts());
    let node = some_node(&mut draw, shape);
    let at = draw.between(shape.until_ns / 20, shape.until_ns / 2);
    let down_ns = draw.tailed(400 * MILLISECOND);
    let mut fault = |at: u64, what| plan.push(Fault { at: WorldTime::from_nanos(at), what });
    let lost = if draw.coin() {
        fault(at, FaultKind::Wipe { node, down_ns });
        at
    } else {
        // This fault strikes at the end of its span, which must precede the healing.
        let for_ns = draw.tailed(4 * SECOND).min((shape.until_ns - at).saturating_sub(MILLISECOND));
        fault(at, FaultKind::PutBack { node, for_ns, down_ns });
        at + for_ns
    };
    for other in (1..=u64::from(shape.nodes)).map(NodeId::new).filter(|other| *other != node) {
        let dies = lost.saturating_sub(SECOND) + draw.below(3 * SECOND);
        if draw.coin() && dies < shape.until_ns {
            fault(dies, FaultKind::Crash { node: other, down_ns: draw.tailed(400 * MILLISECOND) });
        }
    }
    if draw.coin() && lost < shape.until_ns {
        let others = endpoints(shape).filter(|to| *to != Endpoint::Node(node));
        let links = others.map(|to| (Endpoint::Node(node), to)).collect();
        fault(
            lost.saturating_sub(2 * SECOND),
            FaultKind::Echo { links, for_ns: draw.between(4 * SECOND, 10 * SECOND) },
        );
    }
}

/// Performs a rolling upgrade in a fifth of all seeds. Some nodes are downgraded again for a while,
/// and some keep the previous build.
fn draw_upgrade(randomness: &Randomness, shape: PlanShape, plan: &mut Vec<Fault>) {
    let mut draw = randomness.draw(Purpose::Plan, UPGRADE, &[]);
    if draw.below(5) > 0 {
        return;
    }
    let mut nodes: Vec<NodeId> = (1..=u64::from(shape.nodes)).map(NodeId::new).collect();
    draw.shuffle(&mut nodes);
    let apart_ns = draw.between(SECOND, 2 * shape.until_ns / u64::from(shape.nodes));
    let mut at = 0;
    for node in nodes {
        let builds = if draw.below(4) == 0 {
            &[Build::Current, Build::Previous, Build::Current][..]
        } else {
            &[Build::Current]
        };
        for build in builds.iter().copied() {
            at += draw.below(apart_ns) + 1;
            if at >= shape.until_ns {
                return;
            }
            let what = FaultKind::Install { node, build, down_ns: draw.tailed(400 * MILLISECOND) };
            plan.push(Fault { at: WorldTime::from_nanos(at), what });
        }
    }
}

/// Corrupts unacknowledged entries and then cuts the power. The replicas' reports in the next view
/// change decide whether those entries survive.
fn corrupt_unacknowledged(draw: &mut Draw, at: WorldTime, for_ns: u64, shape: PlanShape) -> Vec<Fault> {
    let fails = at.after(draw.between(for_ns / 2, for_ns));
    let mut faults = Vec::new();
    for node in (1..=u64::from(shape.nodes)).map(NodeId::new) {
        for nth in 1..=draw.below(4) {
            let how = draw.pick(&Damage::WORDS).0;
            faults.push(Fault { at: fails, what: FaultKind::Rot { node, how, nth } });
        }
    }
    let down_ns = draw.tailed(300 * MILLISECOND);
    let apart_ns = draw.below(500 * MILLISECOND);
    faults.push(Fault { at: fails.after(1), what: FaultKind::PowerLoss { down_ns, apart_ns } });
    faults.retain(|fault| fault.at.as_nanos() < shape.until_ns);
    faults
}

/// Draws one or two failures beyond the fault budget. Each corrupts one kind of data on most or all
/// disks, then cuts the power so that no copy remains in memory.
pub(crate) fn draw_excess(randomness: &Randomness, shape: PlanShape) -> Vec<Fault> {
    let mut draw = randomness.draw(Purpose::Plan, EXCESS, &[]);
    let mut faults = Vec::new();
    for _ in 0..draw.between(1, 2) {
        let at = WorldTime::from_nanos(draw.between(shape.until_ns / 3, shape.until_ns - SECOND));
        let kind = draw.below(4);
        let spared = draw.between(1, 2 * u64::from(shape.nodes));
        for node in (1..=u64::from(shape.nodes)).filter(|node| *node != spared).map(NodeId::new) {
            for nth in 1..=8 {
                let how = draw.pick(&Damage::WORDS).0;
                let (what, in_eight) = match kind {
                    0 => (FaultKind::Rot { node, how, nth }, 2),
                    1 => (FaultKind::RotManifest { node, copy: nth, how }, 5),
                    2 => (FaultKind::RotSnapshot { node, how, nth }, 3),
                    _ => (FaultKind::RotArchive { node, how, nth }, 3),
                };
                faults.extend((draw.below(8) < in_eight).then_some(Fault { at, what }));
            }
        }
        faults.push(Fault { at: at.after(1), what: power_loss(&mut draw, shape) });
    }
    faults
}

/// The draw key of `draw_corrupt_tails`.
const CORRUPT_TAILS: u64 = 1100;
/// The draw key of `draw_rotations`.
const ROTATIONS: u64 = 1000;
/// The draw key of `draw_stalemate`.
const STALEMATE: u64 = 1001;
/// The draw key of `draw_laggards`.
const LAGGARDS: u64 = 1002;
/// The draw key of `draw_lost_disk`.
const LOST_DISK: u64 = 1003;
/// The draw key of `draw_upgrade`.
const UPGRADE: u64 = 1004;
/// The draw key of `draw_excess`.
const EXCESS: u64 = 1005;

/// The most faults of one kind in a seed.
const FAULTS_A_KIND_MAX: u64 = 64;

/// A kind's index is the key of its draws, so add new kinds at the end.
const KINDS: [fn(&mut Draw, PlanShape) -> FaultKind; 19] = [
    crash,
    crash_at_disk_op,
    power_loss,
    pause,
    partition,
    lossy,
    clog,
    disk_stall,
    clock_jump,
    echo,
    drop_kind,
    rot,
    disk_error,
    misread,
    rot_manifest,
    disk_full,
    rot_snapshot,
    rot_archive,
    clock_freeze,
];

fn crash(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    FaultKind::Crash { node: some_node(draw, shape), down_ns: draw.tailed(400 * MILLISECOND) }
}

fn crash_at_disk_op(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let node = some_node(draw, shape);
    let nth = draw.between(1, 40);
    let down_ns = draw.tailed(200 * MILLISECOND);
    let aim = *draw.pick(&[Aim::Any, Aim::Any, Aim::Manifest, Aim::Snapshot, Aim::Archive]);
    // Operations on these files are rare, so target one of the first few.
    let nth = if aim == Aim::Any { nth } else { nth.div_ceil(10) };
    FaultKind::CrashAtDiskOp { node, nth, aim, down_ns }
}

fn power_loss(draw: &mut Draw, _shape: PlanShape) -> FaultKind {
    let down_ns = draw.tailed(300 * MILLISECOND);
    FaultKind::PowerLoss { down_ns, apart_ns: draw.below(500 * MILLISECOND) }
}

fn pause(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    FaultKind::Pause { node: some_node(draw, shape), for_ns: draw.tailed(500 * MILLISECOND) }
}

fn partition(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let node = Endpoint::Node(some_node(draw, shape));
    let everyone: Vec<Endpoint> = endpoints(shape).collect();
    let others = || everyone.iter().copied().filter(move |other| *other != node);
    let mut links = Vec::new();
    match draw.below(6) {
        // Two partitions, with clients in either.
        0 | 1 => {
            let side: Vec<bool> = everyone.iter().map(|_| draw.coin()).collect();
            for (a, here) in everyone.iter().zip(&side) {
                for (b, there) in everyone.iter().zip(&side) {
                    if here != there {
                        links.push((*a, *b));
                    }
                }
            }
        }
        // One node loses its outgoing or its incoming links.
        2 => links.extend(others().map(|other| (node, other))),
        3 => links.extend(others().map(|other| (other, node))),
        // One node is isolated.
        4 => links.extend(others().flat_map(|other| [(node, other), (other, node)])),
        // Two nodes cannot reach each other, but all others reach both.
        _ => {
            let other = Endpoint::Node(some_node(draw, shape));
            if other != node {
                links.extend([(node, other), (other, node)]);
            }
        }
    }
    links.order();
    FaultKind::Cut { links, for_ns: draw.tailed(900 * MILLISECOND) }
}

fn lossy(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let links = some_links(draw, shape);
    let loss_ppm = draw.between(20_000, 600_000) as u32;
    FaultKind::Lossy { links, loss_ppm, for_ns: draw.tailed(2 * SECOND) }
}

fn clog(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    // Some outlast several view changes, so messages from the first one arrive late.
    let typical = *draw.pick(&[300 * MILLISECOND, 300 * MILLISECOND, 2 * SECOND]);
    FaultKind::Clog { links: some_links(draw, shape), for_ns: draw.tailed(typical) }
}

/// Replays old messages on all links to one node.
fn echo(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let to = Endpoint::Node(some_node(draw, shape));
    let links = endpoints(shape).filter(|from| *from != to).map(|from| (from, to)).collect();
    FaultKind::Echo { links, for_ns: draw.tailed(2 * SECOND) }
}

/// Drops all messages of one kind, or only those from or to one node. An exchange that normally
/// takes one round trip then stays open across several views.
fn drop_kind(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let kind = Some(draw.pick(MessageKind::AIMED_AT).0);
    let mut end = || (draw.below(3) == 0).then(|| Endpoint::Node(some_node(draw, shape)));
    let from = end();
    let to = end();
    let rule = DropRule { kind, from, to, attempts: u32::MAX, bytes_min: 0, count: u32::MAX };
    FaultKind::Drop { rule, for_ns: draw.tailed(2 * SECOND) }
}

fn disk_stall(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    // Some outlast the timeout after which a primary abdicates.
    let typical = *draw.pick(&[300 * MILLISECOND, 300 * MILLISECOND, 300 * MILLISECOND, 3 * SECOND]);
    FaultKind::DiskStall { node: some_node(draw, shape), for_ns: draw.tailed(typical) }
}

fn disk_error(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    match crash_at_disk_op(draw, shape) {
        FaultKind::CrashAtDiskOp { node, nth, aim, down_ns } => {
            FaultKind::DiskError { node, nth, aim, down_ns }
        }
        other => other,
    }
}

/// Mostly targets the newest flushes, because a snapshot soon covers older ones.
fn rot(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let how = draw.pick(&Damage::WORDS).0;
    FaultKind::Rot { node: some_node(draw, shape), how, nth: draw.tailed(4) + 1 }
}

/// Nodes read mainly at boot: mostly the manifest, then snapshots and the journal.
fn misread(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let aim = *draw.pick(&[Aim::Any, Aim::Segment, Aim::Segment, Aim::Manifest, Aim::Archive]);
    let node = some_node(draw, shape);
    let nth = draw.tailed(3) + 1;
    let gives = *draw.pick(&[Misread::Bit, Misread::Stray]);
    FaultKind::Misread { node, nth, aim, gives }
}

fn rot_manifest(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let how = draw.pick(&Damage::WORDS).0;
    FaultKind::RotManifest { node: some_node(draw, shape), copy: draw.between(1, 8), how }
}

fn rot_snapshot(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let how = draw.pick(&Damage::WORDS).0;
    FaultKind::RotSnapshot { node: some_node(draw, shape), how, nth: draw.between(1, 8) }
}

fn rot_archive(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let how = draw.pick(&Damage::WORDS).0;
    FaultKind::RotArchive { node: some_node(draw, shape), how, nth: draw.tailed(3) + 1 }
}

/// Some last for as long as it takes to fill many segments.
fn disk_full(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let room = draw.tailed(64 << 10) / 2;
    FaultKind::DiskFull { node: some_node(draw, shape), room, for_ns: draw.tailed(3 * SECOND) }
}

fn clock_jump(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let typical = *draw.pick(&[300 * MILLISECOND, 2 * SECOND, 2 * SECOND, 3600 * SECOND]);
    let by_ns = draw.tailed(typical) as i64;
    FaultKind::ClockJump { node: some_node(draw, shape), by_ns: if draw.coin() { by_ns } else { -by_ns } }
}

/// Most freezes stay within the clock tolerance, and some far exceed it.
fn clock_freeze(draw: &mut Draw, shape: PlanShape) -> FaultKind {
    let typical = *draw.pick(&[300 * MILLISECOND, 2 * SECOND, 6 * SECOND]);
    FaultKind::ClockFreeze { node: some_node(draw, shape), for_ns: draw.tailed(typical) }
}

fn some_node(draw: &mut Draw, shape: PlanShape) -> NodeId {
    NodeId::new(draw.between(1, u64::from(shape.nodes)))
}

/// Draws about a third of all links.
fn some_links(draw: &mut Draw, shape: PlanShape) -> Vec<(Endpoint, Endpoint)> {
    let mut links = Vec::new();
    for a in endpoints(shape) {
        for b in endpoints(shape) {
            if a != b && draw.below(3) == 0 {
                links.push((a, b));
            }
        }
    }
    links
}

fn endpoints(shape: PlanShape) -> impl Iterator<Item = Endpoint> {
    let nodes = (1..=u64::from(shape.nodes)).map(|node| Endpoint::Node(NodeId::new(node)));
    nodes.chain((1..=shape.clients).map(Endpoint::Client))
}

#[cfg(test)]
mod tests {

    use chronon_core::collections::sorted::{Order as _, SortedMap};
    use chronon_core::types::NodeId;

    use super::{Endpoint, FaultKind, PlanShape, draw_plan, draw_rotations};
    use crate::faults::plan::kind::TIMED_WORDS;
    use crate::random::Randomness;
    use crate::time::SECOND;

    const SHAPE: PlanShape = PlanShape { nodes: 3, clients: 2, until_ns: 60 * SECOND };

    #[test]
    fn each_kind_exists_in_about_half_of_all_seeds() {
        let mut seeds: SortedMap<&str, u32> = SortedMap::new();
        for seed in 0..400 {
            let mut words: Vec<_> =
                draw_plan(&Randomness::new(seed, 0), SHAPE).iter().map(|fault| fault.what.word()).collect();
            words.order();
            words.dedup();
            for word in words {
                *seeds.entry(word).or_default() += 1;
            }
        }
        assert_eq!(seeds.len(), TIMED_WORDS.len());
        for (word, count) in seeds {
            // These also come with rotations (half of the seeds), stalemates or laggards (a third).
            let together = ["cut", "disk_stall", "drop", "echo", "power_loss", "rot", "rot_snapshot"];
            let in_more = together.contains(&word) || word.starts_with("crash");
            // A quarter of the seeds lose a disk, in one of two ways, and have no corruption.
            let about = match word {
                "wipe" | "put_back" => 30..70,
                // A fifth of the seeds have an upgrade.
                "install" => 50..110,
                "rot" | "rot_snapshot" => 150..270,
                "rot_archive" => 110..200,
                _ if in_more => 200..360,
                _ => 140..260,
            };
            assert!(about.contains(&count), "{word} exists in {count} of 400 seeds");
        }
    }

    #[test]
    fn rotations_cut_every_node_off_one_after_the_other() {
        let mut plan = Vec::new();
        let seed = (0..100).find(|seed| {
            plan.clear();
            draw_rotations(&Randomness::new(*seed, 0), SHAPE, &mut plan);
            plan.iter().filter(|fault| fault.what.word() == "cut").count() >= 4
        });
        assert!(seed.is_some(), "no seed of a hundred rotates");
        let cut = plan.iter().filter_map(|fault| match &fault.what {
            FaultKind::Cut { links, .. } => {
                assert!([2, 4].contains(&links.len()), "one way or both with two other nodes");
                let apart = |node: &Endpoint| links.iter().all(|(from, to)| [from, to].contains(&node));
                (1..=3).map(|node| Endpoint::Node(NodeId::new(node))).find(apart)
            }
            FaultKind::DiskStall { .. } => None,
            other => panic!("{other} is no part of a rotation"),
        });
        let nodes: Vec<_> = cut.collect();
        assert!(plan.iter().all(|fault| fault.at.as_nanos() < SHAPE.until_ns));
        assert_ne!(nodes[0], nodes[1]);
        let alone = PlanShape { nodes: 1, ..SHAPE };
        plan.clear();
        draw_rotations(&Randomness::new(seed.unwrap_or_default(), 0), alone, &mut plan);
        assert_eq!(plan, Vec::new(), "a single node cannot be partitioned");
    }

    #[test]
    fn a_plan_is_in_order_and_ends_in_time() {
        for seed in 0..100 {
            let plan = draw_plan(&Randomness::new(seed, 0), SHAPE);
            assert!(plan.is_sorted_by_key(|fault| fault.at));
            assert!(plan.iter().all(|fault| fault.at.as_nanos() < SHAPE.until_ns));
        }
    }

    #[test]
    fn a_disk_is_rolled_back_before_the_faults_end() {
        let shape = PlanShape { until_ns: 5 * SECOND, ..SHAPE };
        let plans = (0..200).flat_map(|seed| draw_plan(&Randomness::new(seed, 0), shape));
        let rollbacks = Vec::from_iter(plans.filter_map(|fault| match fault.what {
            FaultKind::PutBack { for_ns, .. } => Some(fault.at.as_nanos() + for_ns),
            _ => None,
        }));
        assert!(rollbacks.len() > 10, "only {} seeds roll a disk back", rollbacks.len());
        assert!(rollbacks.iter().all(|at_ns| *at_ns < shape.until_ns), "{rollbacks:?}");
    }
}
