//! The `[[fault]]` tables of a scenario.

use chronon_core::types::NodeId;
use chronon_testbed::dialect::{Form, Kind, Table, number, repetitions, share, signed_span, word};

use super::aliases::current_name;
use super::forms::{Scope, large_count, lasting, span};
use super::links;
use crate::config::{Build, Setup};
use crate::env::net::DropRule;
use crate::faults::plan::kind::{Fault, FaultKind, sort_plan};
use crate::faults::plan::{Aim, Damage, Misread};
use crate::faults::roles::role_at;
use crate::faults::staged::{Moment, Strike, Target};
use crate::faults::words;
use crate::time::WorldTime;
use crate::units::show_span;

/// The faults that a file has stated so far. A table may stand for several nodes and times.
#[derive(Default)]
struct Plan {
    faults: Vec<Fault>,
    link_count: usize,
    names_a_protocol: bool,
}

/// Returns true if an `install` has the key `protocol`.
pub(super) fn keys(table: &mut Table<'_>, setup: &mut Setup, scope: &Scope) -> bool {
    let kinds = blanks().map(|what| {
        let meaning = words().find(|(word, _)| *word == what.word()).expect("every fault is described").1;
        let blank = Fault { at: WorldTime::ZERO, what };
        Kind { name: kind_of(&blank), meaning, blank }
    });
    let mut rows = Vec::from_iter(setup.listed_faults().map(|(_, fault)| fault.clone()));
    let mut plan = Plan::default();
    let keys = |table: &mut Table<'_>, fault: &mut Fault| fault_keys(table, fault, scope, &mut plan);
    table.choices("fault", "faults to inject, one kind per table", &mut rows, &kinds, kind_of, keys);
    sort_plan(&mut plan.faults);
    setup.plan = plan.faults;
    plan.names_a_protocol
}

fn kind_of(fault: &Fault) -> &'static str {
    current_name(fault.what.word())
}

fn blanks() -> [FaultKind; 25] {
    use FaultKind as F;
    let node = NodeId::new(1);
    let rule =
        DropRule { kind: None, from: None, to: None, attempts: u32::MAX, bytes_min: 0, count: u32::MAX };
    [
        F::Crash { node, down_ns: 0 },
        F::CrashAtDiskOp { node, nth: 0, aim: Aim::Any, down_ns: 0 },
        F::Install { node, build: Build::Current, down_ns: 0 },
        F::PowerLoss { down_ns: 0, apart_ns: 0 },
        F::Pause { node, for_ns: 0 },
        F::Cut { links: Vec::new(), for_ns: 0 },
        F::Lossy { links: Vec::new(), loss_ppm: 0, for_ns: 0 },
        F::Clog { links: Vec::new(), for_ns: 0 },
        F::Echo { links: Vec::new(), for_ns: 0 },
        F::Drop { rule, for_ns: 0 },
        F::DiskStall { node, for_ns: 0 },
        F::DiskError { node, nth: 0, aim: Aim::Any, down_ns: 0 },
        F::Rot { node, how: Damage::Bit, nth: 0 },
        F::DiskFull { node, room: 0, for_ns: 0 },
        F::Misread { node, nth: 0, aim: Aim::Any, gives: Misread::Bit },
        F::RotManifest { node, copy: 0, how: Damage::Bit },
        F::RotSnapshot { node, how: Damage::Bit, nth: 0 },
        F::RotArchive { node, how: Damage::Bit, nth: 0 },
        F::Wipe { node, down_ns: 0 },
        F::PutBack { node, for_ns: 0, down_ns: 0 },
        F::ClockJump { node, by_ns: 0 },
        F::ClockFreeze { node, for_ns: 0 },
        F::Kill { node, down_ns: 0, nth: 0 },
        F::Rerun { node: None, for_ns: 0, after_ns: 0 },
        F::Aimed { moment: Moment::Read, target: Target::Actor, strike: Strike::Crash, for_ns: 0 },
    ]
}

fn fault_keys(table: &mut Table<'_>, Fault { at, what }: &mut Fault, scope: &Scope, plan: &mut Plan) {
    table.required("at", scope.moment(), at, "time of the fault, from the beginning of the run");
    let nodes = targets(table, what, scope);
    parameters(table, what);
    let mut every_ns = None;
    let meaning = "repeats the fault at this interval until the scenario ends";
    table.key("every", lasting().optional(), &mut every_ns, meaning).usually("once");
    if !table.is_sound() {
        return;
    }
    plan.names_a_protocol |= table.has("protocol");
    let times = repetitions(at.as_nanos(), every_ns, scope.length_ns);
    if let Some(problem) = problem_of(at.as_nanos(), what, scope) {
        return table.refuse("at", problem);
    }
    if times.len() > REPETITIONS_MAX {
        return table.refuse(
            "every",
            format!("the fault would repeat more than {REPETITIONS_MAX} times; increase `every`"),
        );
    }
    let count = times.len() * nodes.len().max(1);
    plan.link_count += count * what.links_mut().map_or(0, |links| links.len());
    if plan.faults.len() + count > FAULTS_MAX || plan.link_count > LINKS_MAX {
        let what = format!(
            "a scenario has at most {FAULTS_MAX} faults on {LINKS_MAX} links in all, repetitions included; remove some, \
             or increase `every`"
        );
        return table.refuse("", what);
    }
    for at in times.map(WorldTime::from_nanos) {
        if nodes.is_empty() {
            plan.faults.push(Fault { at, what: what.clone() });
        }
        for node in &nodes {
            *what.nodes_mut()[0] = *node;
            plan.faults.push(Fault { at, what: what.clone() });
        }
    }
}

fn problem_of(at_ns: u64, what: &FaultKind, scope: &Scope) -> Option<String> {
    match what {
        FaultKind::Echo { links, .. }
            if links.iter().any(|(from, to)| role_at(*from).or(role_at(*to)).is_some()) =>
        {
            let what = "`message_replay` cannot name a role, because its links record messages before the fault begins";
            Some(format!("{what}; use node ids"))
        }
        FaultKind::Rerun { after_ns, .. } if at_ns + after_ns > scope.length_ns => Some(format!(
            "`at` plus `after` is beyond the scenario's length of {}, so nothing would be delivered again; lower one",
            show_span(scope.length_ns)
        )),
        _ => None,
    }
}

/// States what a fault strikes. If that is a node, it returns the nodes that each get such a fault.
fn targets(table: &mut Table<'_>, what: &mut FaultKind, scope: &Scope) -> Vec<NodeId> {
    match what {
        FaultKind::Cut { links, .. }
        | FaultKind::Lossy { links, .. }
        | FaultKind::Clog { links, .. }
        | FaultKind::Echo { links, .. } => links::keys(table, links, scope),
        FaultKind::Drop { .. } | FaultKind::DropRaft { .. } => links::dropped(table, what, scope),
        FaultKind::Rerun { node, .. } => {
            table
                .key("node", scope.target().optional(), node, "the receiver of the messages")
                .usually("every node");
        }
        FaultKind::PowerLoss { .. } | FaultKind::Aimed { .. } => {}
        _ => {
            let mut nodes = vec![*what.nodes_mut()[0]];
            let single = scope.target().map(|node| Ok(vec![node]), |nodes: &Vec<NodeId>| nodes[0]);
            let several = scope.target().list("1, \"primary\" or [1, 2]");
            let several =
                several.checked(|nodes| nodes.is_empty().then(|| "name at least one node".to_owned()));
            let meaning = "an id, or a role: `primary`, `backup`, or one in another group than the first, as `primary:2`";
            table.required("node", single.or_list(several, |_| true), &mut nodes, meaning);
            return nodes;
        }
    }
    Vec::new()
}

fn parameters(table: &mut Table<'_>, what: &mut FaultKind) {
    use FaultKind as F;
    match what {
        F::CrashAtDiskOp { nth, aim, .. } | F::DiskError { nth, aim, .. } => disk_operation(table, nth, aim),
        F::Misread { nth, aim, gives, .. } => {
            disk_operation(table, nth, aim);
            table.required(
                "gives",
                word("result", Misread::WORDS),
                gives,
                "the wrong data: bit, stray or next",
            );
        }
        F::Install { build, .. } => {
            table.key(
                "build",
                word("build", Build::WORDS),
                build,
                "the build to install: current or previous",
            );
            table.key("protocol", large_count().optional(), &mut None, "has no effect; use `build`");
        }
        F::PowerLoss { apart_ns, .. } => {
            table.key("apart", span(), apart_ns, "delay between the restarts of consecutive nodes");
        }
        F::Lossy { loss_ppm, .. } => {
            table.required("share", share(), loss_ppm, "fraction lost, not a percent")
        }
        F::DiskFull { room, .. } => {
            _ = table.key("room", large_count(), room, "free bytes when the fault starts")
        }
        F::Rot { how, nth, .. } => {
            damage(table, how);
            let meaning = "which journal flush, from the newest that a later one refers to; another if that is unrecoverable";
            table.required("nth", ordinal(), nth, meaning);
        }
        F::RotSnapshot { how, nth, .. } => {
            damage(table, how);
            table.required(
                "nth",
                ordinal(),
                nth,
                "which snapshot, by group, among those that another voter also has",
            );
        }
        F::RotArchive { how, nth, .. } => {
            damage(table, how);
            table.required(
                "nth",
                ordinal(),
                nth,
                "which archive chunk, from the newest that another voter also has",
            );
        }
        F::RotManifest { copy, how, .. } => {
            damage(table, how);
            table.required("copy", number(1..=8), copy, "which of the 8 copies of the manifest");
        }
        F::ClockJump { by_ns, .. } => {
            let meaning = "size of the wall-clock jump; a leading minus sign means backward";
            table.required("by", signed_span(0..=i64::MAX.cast_unsigned()), by_ns, meaning);
        }
        F::Kill { nth, .. } => {
            table.required(
                "nth",
                ordinal(),
                nth,
                "the power fails at this disk operation of the restart, without reads",
            );
        }
        F::PutBack { for_ns, .. } => {
            table.required(
                "for",
                span(),
                for_ns,
                "time from `at`, when the disk is copied, until that copy is restored",
            );
        }
        F::Rerun { after_ns, .. } => {
            table.required("after", lasting(), after_ns, "delay until a message comes again")
        }
        F::Aimed { moment, target, strike, .. } => aim(table, moment, target, strike),
        _ => {}
    }
    match what {
        F::PutBack { down_ns, .. } => down(table, down_ns),
        F::Aimed { for_ns, .. } => table.required("for", lasting(), for_ns, "duration, or time down"),
        _ if what.kills() => down(table, what.span_mut().expect("a process stays down for a time")),
        _ => what
            .span_mut()
            .into_iter()
            .for_each(|for_ns| table.required("for", lasting(), for_ns, "duration")),
    }
}

fn down(table: &mut Table<'_>, down_ns: &mut u64) {
    table.required("down", span(), down_ns, "time for which the process stays down");
}

fn ordinal<'a>() -> Form<'a, u64> {
    number(1..=u32::MAX.into())
}

fn disk_operation(table: &mut Table<'_>, nth: &mut u64, aim: &mut Aim) {
    table.required("nth", ordinal(), nth, "which disk operation triggers the fault, counted from `at`");
    let meaning = "counts only operations on this kind of file: manifest, snapshot, segment or archive";
    table.key("file", word("kind of file", Aim::WORDS).or(Aim::Any), aim, meaning).usually("any");
}

fn damage(table: &mut Table<'_>, how: &mut Damage) {
    table.required(
        "how",
        word("damage", Damage::WORDS),
        how,
        "bit, sector, block, lost, stray or unreadable",
    );
}

fn aim(table: &mut Table<'_>, moment: &mut Moment, target: &mut Target, strike: &mut Strike) {
    let meaning = "read, commit, promotion, reconfiguration, view_change, view_start, snapshot, transfer or side_effect";
    table.required("moment", word("moment", Moment::WORDS.to_vec()), moment, meaning);
    let meaning = "the node that acts at that moment (actor), or the one that it addresses (peer)";
    table.key("target", word("target", Target::WORDS.to_vec()), target, meaning);
    let meaning = "crash, power_loss, pause, isolate, clog or disk_stall";
    table.required("strike", word("strike", Strike::WORDS.to_vec()), strike, meaning);
}

/// Maximum number of occurrences of one fault with `every`.
const REPETITIONS_MAX: usize = 20_000;
const FAULTS_MAX: usize = 200_000;
const LINKS_MAX: usize = 4_000_000;
