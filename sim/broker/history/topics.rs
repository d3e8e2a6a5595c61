//! Checks pauses, and the operator's view of topics, partitions and consumer groups.

use chronon_broker::api::{
    PartitionState, PauseGroup, PauseTopic, Refused, Request, Response, TopicState, WEBHOOK_TOPIC_PREFIX,
};
use chronon_broker::report::GroupSurvey;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, Op};

use super::super::names::{self, HOOK_GROUP, MIRROR, ORDERS};
use super::deliveries::Deliveries;
use super::findings::Findings;
use super::log_times::LogTimes;

#[derive(Clone, Default)]
pub(super) struct Topics {
    /// The number of the pause of [`ORDERS`] that is certainly in effect.
    pause: Option<u64>,
    pauses: u64,
    /// Requests to resume [`ORDERS`] that have not succeeded. Each may still take effect.
    resumes_in_doubt: u64,
    /// The ends of the logs when a broker paused the webhook, while it is certainly paused.
    hook_paused_at: Option<SortedMap<GroupId, Op>>,
    /// True once the operator has asked to resume the webhook, which may overtake a later pause.
    is_hook_resumed: bool,
    is_healed: bool,
    /// The operator's last view of all topics after the fault phase.
    audit: Option<Vec<TopicState>>,
    /// The topics that have a partition, in the last survey of any broker.
    surveyed: SortedSet<String>,
    has_survey: bool,
}

impl Topics {
    pub(super) fn pause(&self) -> Option<u64> {
        self.pause
    }

    pub(super) fn healed(&mut self) {
        self.is_healed = true;
    }

    pub(super) fn surveyed(&mut self, groups: &[GroupSurvey]) {
        let partitions = groups.iter().flat_map(|group| group.partitions.iter());
        self.has_survey |= !groups.is_empty();
        self.surveyed = partitions.map(|(name, _)| name.topic.clone()).collect();
    }

    pub(super) fn endpoint_paused(&mut self, logs: &LogTimes) {
        if !self.is_hook_resumed {
            self.hook_paused_at.get_or_insert_with(|| logs.ops());
        }
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        findings.check("UsersServed", self.audit.is_some(), || {
            "expected the operator to create and describe the topics, but a call keeps failing".to_owned()
        });
        let Some(audit) = &self.audit else { return };
        audit.iter().for_each(|topic| check_configuration(topic, findings));
        findings.check("UsersServed", self.has_survey, || {
            "expected the brokers to report a survey of their partitions, but none did".to_owned()
        });
        for name in &self.surveyed {
            findings.check("PartitionsConverge", audit.iter().any(|of| of.topic.name == *name), || {
                format!("expected the deleted topic {name} to have no partition, but one remains")
            });
        }
    }

    /// `undue` has the number of orders in each partition that are due after the run.
    pub(super) fn owed_by_consumers(&self, undue: &SortedMap<i32, u64>, findings: &mut Findings) {
        let consumed =
            self.audit.iter().flatten().filter(|of| [ORDERS, MIRROR].contains(&of.topic.name.as_str()));
        consumed.for_each(|topic| check_backlog(topic, undue, findings));
    }

    pub(super) fn asked(&mut self, request: &Request) {
        match request {
            Request::PauseTopic(PauseTopic { topic, pauses: false }) if topic == ORDERS => {
                self.pause = None;
                self.resumes_in_doubt += 1;
            }
            Request::PauseGroup(PauseGroup { group, pauses: false, .. }) if group == HOOK_GROUP => {
                (self.hook_paused_at, self.is_hook_resumed) = (None, true);
            }
            _ => {}
        }
    }

    pub(super) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        deliveries: &Deliveries,
        findings: &mut Findings,
    ) {
        match (request, result) {
            (Request::PauseTopic(PauseTopic { topic, pauses }), Ok(_)) if topic == ORDERS => {
                self.resumes_in_doubt -= u64::from(!pauses);
                if *pauses && self.resumes_in_doubt == 0 {
                    self.pauses += 1;
                    self.pause.get_or_insert(self.pauses);
                }
            }
            (_, Ok(Response::DescribeTopics(topics))) => {
                let served = topics.iter().filter(|state| names::is_operated(&state.topic.name));
                // Scheduled webhooks have an attempt limit. The customer's part checks their dead letters.
                let served = served.filter(|state| !state.topic.name.starts_with(WEBHOOK_TOPIC_PREFIX));
                served.for_each(|topic| check_dead(topic, deliveries, findings));
                if self.is_healed {
                    self.audit = Some(topics.clone());
                }
            }
            _ => {}
        }
    }

    /// Checks the grant of a post against a pause of the webhook.
    pub(super) fn posted(&self, (group, op): (GroupId, Op), findings: &mut Findings) {
        if let Some(ends) = &self.hook_paused_at {
            findings.check("GonePauses", ends.get(&group).is_some_and(|end| op <= *end), || {
                format!("expected no new post after a 410 paused the webhook, but group {group} granted one at op {op}")
            });
        }
    }
}

/// Checks that only consumers made dead letters. No group of the run limits its attempts.
fn check_dead(topic: &TopicState, deliveries: &Deliveries, findings: &mut Findings) {
    for state in &topic.partitions {
        for group in state.view.iter().flat_map(|view| &view.groups) {
            let asked = deliveries.terminated(state.partition.id, &group.name);
            findings.check("DeadOnRequest", group.dead <= asked, || {
                format!(
                    "expected at most {asked} dead letters in group {}, but it has {}",
                    group.name, group.dead
                )
            });
        }
    }
}

fn check_configuration(state: &TopicState, findings: &mut Findings) {
    let name = &state.topic.name;
    let wanted = &state.topic.topic.config;
    for view in state.partitions.iter().filter_map(|partition| partition.view.as_ref()) {
        findings.check("PartitionsConverge", view.config == *wanted, || {
            format!(
                "expected each partition of {name} to reach revision {} of its configuration, but one stays at {}",
                wanted.revision, view.config.revision
            )
        });
        // The group of a forward has no limit, because the broker counts its attempts.
        for endpoint in state.topic.topic.endpoints.iter().filter(|endpoint| endpoint.topic().is_none()) {
            for group in view.groups.iter().filter(|group| group.name == endpoint.group()) {
                let wanted = endpoint.attempts_max;
                let got = group.options.attempts_max;
                findings.check("PartitionsConverge", wanted == got, || {
                    format!(
                        "expected group {} of {name} to allow {wanted} attempts, but it allows {got}",
                        group.name
                    )
                });
            }
        }
    }
}

fn check_backlog(state: &TopicState, undue: &SortedMap<i32, u64>, findings: &mut Findings) {
    for PartitionState { partition, view, .. } in &state.partitions {
        let Some(view) = view else { continue };
        let excused = view.scheduled.min(undue.get(&partition.id).copied().unwrap_or(0));
        for group in &view.groups {
            let left = view.scheduled - excused + group.lag + group.dead;
            findings.check("ConsumersProgress", left == 0, || {
                format!(
                    "expected group {} of {} to settle all events, but {left} are left",
                    group.name, state.topic.name
                )
            });
        }
    }
}
