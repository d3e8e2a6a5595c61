//! Finds the topics that are amid a change, or just past one. Brokers then disagree about them, but for so short
//! a time that random calls seldom come then.

use chronon_core::collections::sorted::SortedMap;

use super::super::model::Logs;
use super::super::names::MIX_TOPICS;

/// The shape of each topic, and the number of calls that are still to be aimed at it.
#[derive(Clone, Default)]
pub(super) struct Transitions(SortedMap<&'static str, (Shape, u32)>);

#[derive(Clone, Copy, Eq, PartialEq)]
enum Shape {
    Absent,
    Splitting,
    Whole { number: u32 },
}

impl Transitions {
    /// Returns the topics that get a call now, each with the names of the calls that fit.
    pub(super) fn targets(
        &mut self,
        logs: &Logs,
        is_being_created: impl Fn(&str) -> bool,
    ) -> Vec<(&'static str, &'static [&'static str])> {
        let mut targets = Vec::new();
        for topic in MIX_TOPICS {
            let shape = match logs.catalog().topic(topic) {
                None => Shape::Absent,
                Some(entry) if entry.layout.pending.is_empty() => Shape::Whole { number: entry.topic.number },
                Some(_) => Shape::Splitting,
            };
            let (known, call_count) = self.0.entry(topic).or_insert((Shape::Absent, CALLS_PER_CHANGE));
            if std::mem::replace(known, shape) != shape {
                *call_count = CALLS_PER_CHANGE;
                if matches!(shape, Shape::Whole { .. }) {
                    targets.extend([
                        (topic, &["Fetch"][..]),
                        (topic, &["Publish"]),
                        (topic, &["Fetch"]),
                        (topic, &["Fetch", "Claim"]),
                    ]);
                }
            }
            // An earlier call would only tell its broker of the deletion.
            if shape == Shape::Absent && !is_being_created(topic) {
                continue;
            }
            let Some(rest) = call_count.checked_sub(1) else { continue };
            *call_count = rest;
            let names: &[&str] = match shape {
                Shape::Absent => &["Publish"],
                Shape::Splitting => &["Claim", "Claim", "Subscribe", "Publish", "ReplaceEvent"],
                Shape::Whole { .. } => {
                    &["Publish", "Publish", "Publish", "Fetch", "Produce", "Claim", "AlterGroup"]
                }
            };
            targets.push((topic, names));
        }
        targets
    }
}

const CALLS_PER_CHANGE: u32 = 4;
