//! Weaker variants of one fault: fewer nodes, fewer links, a shorter duration or a rounder start
//! time.

use super::candidates::{previous_start, round_up};
use crate::config::Setup;
use crate::faults::plan::kind::{FaultKind, sort_plan};
use crate::time::{MICROSECOND, MILLISECOND, SECOND, WorldTime};
use crate::units::show_span;

/// Returns runs in which the fault at index `place` is weaker, the weakest first.
pub(super) fn weaker(config: &Setup, place: usize) -> Vec<Setup> {
    let what = &config.plan[place].what;
    let mut kinds = simpler(config, what);
    kinds.extend(on_fewer_links(what));
    kinds.extend(shorter(what));
    let replaced = |what: FaultKind| {
        let mut changed = config.clone();
        changed.plan[place].what = what;
        changed
    };
    let mut tries: Vec<Setup> = kinds.into_iter().map(replaced).collect();
    if !what.is_staged() {
        tries.extend(at_round_moments(config, place));
    }
    tries
}

/// Returns simpler faults: one crash for a power loss, a plain or earlier crash for a crash at a
/// disk operation, and a clock jump for a clock freeze.
fn simpler(config: &Setup, what: &FaultKind) -> Vec<FaultKind> {
    match what {
        FaultKind::PowerLoss { down_ns, .. } => {
            let down_ns = *down_ns;
            let one = |node| FaultKind::Crash { node, down_ns };
            let mut tries: Vec<FaultKind> = config.nodes.iter().copied().map(one).collect();
            tries.push(FaultKind::PowerLoss { down_ns, apart_ns: 0 });
            tries
        }
        FaultKind::CrashAtDiskOp { node, down_ns, nth, aim } => {
            let node = *node;
            let down_ns = *down_ns;
            let aim = *aim;
            let mut tries = vec![FaultKind::Crash { node, down_ns }];
            let sooner = |nth| FaultKind::CrashAtDiskOp { node, nth, aim, down_ns };
            tries.extend((1..*nth).take(FIRST_OPS).map(sooner));
            tries
        }
        // A jump has no duration.
        FaultKind::ClockFreeze { node, for_ns } => {
            vec![FaultKind::ClockJump { node: *node, by_ns: -i64::try_from(*for_ns).unwrap_or(i64::MAX) }]
        }
        _ => Vec::new(),
    }
}

/// Number of earlier disk operations that are tried as the crash point.
const FIRST_OPS: usize = 8;

fn on_fewer_links(what: &FaultKind) -> Vec<FaultKind> {
    let (FaultKind::Cut { links, .. }
    | FaultKind::Lossy { links, .. }
    | FaultKind::Clog { links, .. }
    | FaultKind::Echo { links, .. }) = what
    else {
        return Vec::new();
    };
    let mut tries = Vec::new();
    let mut part = links.len().div_ceil(2);
    while part < links.len() {
        for first in (0..links.len()).step_by(part) {
            let left_out = first..first + part;
            let mut fewer = what.clone();
            if let FaultKind::Cut { links, .. }
            | FaultKind::Lossy { links, .. }
            | FaultKind::Clog { links, .. }
            | FaultKind::Echo { links, .. } = &mut fewer
            {
                let mut place = 0;
                links.retain(|_| {
                    place += 1;
                    !left_out.contains(&(place - 1))
                });
            }
            tries.push(fewer);
        }
        if part == 1 {
            break;
        }
        part = part.div_ceil(2);
    }
    tries
}

/// Returns the fault with each shorter round duration, shortest first, and then a timed fault with
/// its own duration rounded.
fn shorter(what: &FaultKind) -> Vec<FaultKind> {
    let mut own = what.clone();
    if let FaultKind::ClockJump { node, by_ns } = what {
        let node = *node;
        let sign = by_ns.signum();
        let below = spans_below(by_ns.unsigned_abs());
        return below.map(|ns| FaultKind::ClockJump { node, by_ns: sign * ns as i64 }).collect();
    }
    let Some(span) = own.span_mut() else { return Vec::new() };
    let now = *span;
    let rounded = Some(round_up(now))
        .filter(|rounded| !what.is_staged() && show_span(*rounded).len() < show_span(now).len());
    let set = |ns| {
        let mut changed = what.clone();
        if let Some(span) = changed.span_mut() {
            *span = ns;
        }
        changed
    };
    let mut tries: Vec<FaultKind> = spans_below(now).chain(rounded).map(set).collect();
    if let FaultKind::Lossy { links, loss_ppm, for_ns } = what {
        let shares = [10_000, 100_000, 200_000, 500_000, 1_000_000];
        let rounder = shares.into_iter().filter(|_| !shares.contains(loss_ppm));
        let lossy = |loss_ppm| FaultKind::Lossy { links: links.clone(), loss_ppm, for_ns: *for_ns };
        tries.extend(rounder.map(lossy));
    }
    tries
}

fn spans_below(ns: u64) -> impl Iterator<Item = u64> {
    const ROUND: [u64; 10] = [
        MICROSECOND,
        MILLISECOND,
        10 * MILLISECOND,
        50 * MILLISECOND,
        100 * MILLISECOND,
        500 * MILLISECOND,
        SECOND,
        2 * SECOND,
        5 * SECOND,
        10 * SECOND,
    ];
    ROUND.into_iter().filter(move |round| *round < ns)
}

/// Returns runs in which the fault starts slightly earlier, at a round time. It never moves later,
/// because [`super::candidates::earlier`] would undo that.
fn at_round_moments(config: &Setup, place: usize) -> Vec<Setup> {
    let at = config.plan[place].at.as_nanos();
    let earliest = previous_start(config, place).unwrap_or(0);
    let units = [SECOND, 100 * MILLISECOND, 10 * MILLISECOND, MILLISECOND, 10 * MICROSECOND];
    let mut tries = Vec::new();
    for unit in units {
        let round = at / unit * unit;
        let simpler = show_span(round).len() < show_span(at).len();
        if round > 0 && simpler && round >= earliest {
            let mut changed = config.clone();
            changed.plan[place].at = WorldTime::from_nanos(round);
            sort_plan(&mut changed.plan);
            tries.push(changed);
        }
    }
    tries
}
