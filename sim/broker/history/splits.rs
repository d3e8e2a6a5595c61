//! Checks that partitions keep their groups, and that each split takes effect once and is finished.

use chronon_broker::api::{Partition, Refused, Request, Response, TopicState};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;

use super::super::names::{VAULT, is_generated};
use super::findings::Findings;

#[derive(Clone, Default)]
pub(crate) struct Splits {
    /// The group of each partition that a user has seen.
    groups: SortedMap<i32, GroupId>,
    topics: SortedMap<String, Growth>,
    is_calling: bool,
    /// True from a call until a later description of all topics shows no pending split.
    is_unsettled: bool,
    /// The confirmed children of each topic when the open description began, unless a call overlaps it.
    describing: Option<SortedMap<String, usize>>,
}

#[derive(Clone, Default)]
struct Growth {
    /// The number of children that calls have asked for, without their repetitions.
    asked: usize,
    /// The partition count and the parents of each call that is safe to repeat.
    repeatable: SortedSet<(u32, Vec<i32>)>,
    confirmed: SortedSet<i32>,
}

impl Splits {
    pub(crate) fn are_over(&self) -> bool {
        !self.is_unsettled
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if !self.topics.is_empty() {
            findings.check("PartitionsConverge", self.are_over(), || {
                "expected every split that has begun to finish, but one stays pending".to_owned()
            });
        }
    }

    /// Records a request for one more partition than a log was created with.
    pub(super) fn grows_once(&mut self, topic: &str) {
        self.topics.entry(topic.to_owned()).or_default().asked = 1;
    }

    pub(super) fn asked(&mut self, request: &Request) {
        match request {
            Request::SplitTopic(call) => {
                (self.is_calling, self.is_unsettled, self.describing) = (true, true, None);
                let growth = self.topics.entry(call.topic.clone()).or_default();
                if call.from.is_none_or(|from| growth.repeatable.insert((from, call.partition_ids.clone()))) {
                    growth.asked += call.partition_ids.len();
                }
            }
            Request::DescribeTopics(_) if !self.is_calling => {
                self.describing =
                    Some(self.topics.iter().map(|(name, of)| (name.clone(), of.confirmed.len())).collect());
            }
            _ => {}
        }
    }

    pub(super) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        self.is_calling &= !matches!(request, Request::SplitTopic(_));
        match result {
            Ok(Response::SplitTopic(split)) => {
                let growth = self.topics.entry(split.topic.name.clone()).or_default();
                growth.confirmed.extend(split.splits.iter().map(|(_, child)| child));
            }
            Ok(Response::DescribeTopics(states)) => {
                states
                    .iter()
                    .flat_map(|state| &state.partitions)
                    .for_each(|of| self.seen(&of.partition, findings));
                if let Some(confirmed) = self.describing.take() {
                    self.is_unsettled &= states.iter().any(|state| !state.topic.layout.pending.is_empty());
                    // A restore repeats the vault's splits one by one, and its own part checks them. The reference
                    // model checks the generator's.
                    let is_counted = |name: &str| name != VAULT && !is_generated(name);
                    for state in states.iter().filter(|state| is_counted(&state.topic.name)) {
                        self.check_count(state, &confirmed, findings);
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn seen(&mut self, Partition { id, group, .. }: &Partition, findings: &mut Findings) {
        let first = *self.groups.entry(*id).or_insert(*group);
        findings.check("RouteStable", first == *group, || {
            format!("expected partition {id} to stay in group {first}, but it is in group {group}")
        });
    }

    fn check_count(&self, state: &TopicState, confirmed: &SortedMap<String, usize>, findings: &mut Findings) {
        let name = &state.topic.name;
        let children = state.topic.layout.splits.len();
        let least = confirmed.get(name).copied().unwrap_or(0);
        let most = self.topics.get(name).map_or(0, |of| of.asked);
        findings.check("RouteStable", (least..=most).contains(&children), || {
            format!(
                "expected splits to add {least} to {most} partitions to {name}, but they added {children}"
            )
        });
    }
}
