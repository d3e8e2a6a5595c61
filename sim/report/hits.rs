//! Describes the faults that struck, for the explanation and the HTML report.

use chronon_core::types::NodeId;

use super::fault_text::describe;
use crate::config::Setup;
use crate::faults::plan::kind::FaultKind;
use crate::record::chronicle::{Chronicle, Hit, Source};
use crate::time::MILLISECOND;
use crate::units::show_span;

/// A [`Hit`] in words.
pub(super) struct HitText {
    /// The kind of fault.
    pub(super) word: &'static str,
    /// A description of that kind.
    pub(super) meaning: &'static str,
    pub(super) text: String,
    /// The fault's duration, or the downtime that it causes.
    pub(super) for_ns: u64,
}

impl HitText {
    pub(super) fn new(hit: &Hit, config: &Setup, chronicle: &Chronicle) -> Self {
        let nodes = nodes_text(&hit.nodes);
        match hit.source {
            Source::Plan { index, group } => {
                let fault = &config.plan[index].what;
                let word = fault.word();
                let known = crate::faults::words().find(|(other, _)| *other == word);
                let mut text = planned_text(index, config, chronicle);
                if let Some(group) = group {
                    text = format!("{text} (struck {nodes} in group {group})");
                }
                Self { word, meaning: known.map_or("", |(_, meaning)| meaning), text, for_ns: span(fault) }
            }
            Source::Outage { group, for_ns, executes } => {
                let lost =
                    if executes { "the replies to the brokers' commands" } else { "the brokers' commands" };
                let length = show_span(for_ns / MILLISECOND * MILLISECOND);
                let text = format!("outage of group {group}: {lost} are lost for {length}");
                Self { word: "outage", meaning: "brokers cannot reach one group", text, for_ns }
            }
            Source::Reset { for_ns } => {
                let (first, peers) = hit.nodes.split_at(1);
                let text =
                    format!("reset of the connections of {} to {}", nodes_text(first), nodes_text(peers));
                Self { word: "reset", meaning: "connections close without a cause", text, for_ns }
            }
            Source::Destruction => Self {
                word: "destroy",
                meaning: "a machine and its disk are lost for good",
                text: format!("{nodes} is destroyed"),
                for_ns: 0,
            },
            Source::Interruption => Self {
                word: "interrupt",
                meaning: "a broker dies between two steps of a call and restarts, while its node keeps running",
                text: format!("the broker of {nodes} dies amid a call"),
                for_ns: 0,
            },
            Source::Drain => Self {
                word: "drain",
                meaning: "a broker finishes its calls and restarts, while its node keeps running",
                text: format!("the broker of {nodes} is told to drain"),
                for_ns: 0,
            },
        }
    }
}

/// Describes the fault at `index` of the plan, with the nodes that held its roles.
pub(super) fn planned_text(index: usize, config: &Setup, chronicle: &Chronicle) -> String {
    with_holders(describe(&config.plan[index].what, config), index, chronicle)
}

/// Appends to `text` the nodes that held the roles of the fault at `index` of the plan.
pub(super) fn with_holders(text: String, index: usize, chronicle: &Chronicle) -> String {
    match chronicle.holders.get(&index) {
        Some(holders) => format!("{text} ({holders})"),
        None => text,
    }
}

/// Returns true if the fault is only armed at its start time, and strikes later or never.
pub(super) fn is_armed(fault: &FaultKind) -> bool {
    matches!(
        fault,
        FaultKind::CrashAtDiskOp { .. }
            | FaultKind::DiskError { .. }
            | FaultKind::Misread { .. }
            | FaultKind::PutBack { .. }
            | FaultKind::Kill { .. }
            | FaultKind::Aimed { .. }
    )
}

pub(super) fn nodes_text(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

/// Returns the time for which a fault acts after it has struck.
fn span(fault: &FaultKind) -> u64 {
    match fault {
        FaultKind::PutBack { down_ns, .. } => *down_ns,
        _ => fault.clone().span_mut().copied().unwrap_or_default(),
    }
}
