//! The liveness oracles: everything that brokers still owe their users after the faults have ended.

use chronon_broker::api::TopicState;

use super::super::names::{self, FILTERED, HOOK, MIRROR, ORDERS, TICKS};
use super::{Findings, History, is_red};

impl History {
    /// Checks every obligation. The run may end once there is no violation among the findings.
    pub(crate) fn owed(&self) -> Findings {
        let mut findings = Findings::default();
        findings.check("UsersServed", self.audit.is_some(), || {
            "expected the operator to create and describe the topics, but a call keeps failing".to_owned()
        });
        self.audit.iter().flatten().for_each(|topic| check_configuration(topic, &mut findings));
        self.check_events(&mut findings);
        self.check_schedules(&mut findings);
        let consumed =
            self.audit.iter().flatten().filter(|of| [ORDERS, MIRROR].contains(&of.topic.name.as_str()));
        consumed.for_each(|topic| check_backlog(topic, &mut findings));
        if self.setup.restore {
            findings.check("UsersServed", self.is_restore_checked, || {
                "expected the operator to back up and restore a topic, but a call keeps failing".to_owned()
            });
        }
        findings
    }

    /// Returns the time by which a clock fault has left a log ahead of `wall_ms`. Due times, leases
    /// and backoffs do not end until the clocks have caught up.
    pub(crate) fn log_lead_ms(&self, wall_ms: i64) -> i64 {
        self.latest_log_ms() - wall_ms
    }

    fn check_events(&self, findings: &mut Findings) {
        let groups = names::served_groups(&self.setup).filter(|(topic, _)| *topic != TICKS);
        let groups: Vec<_> = groups.chain(self.setup.webhook.then_some((ORDERS, HOOK))).collect();
        for sent in self.sent.values() {
            let id = &sent.event.name.message_id;
            findings.check("UsersServed", sent.is_accepted, || {
                format!("expected event {id} to be accepted, but every attempt to publish it fails")
            });
            for (topic, group) in groups.iter().filter(|(_, group)| *group != FILTERED || is_red(&sent.event))
            {
                let is_received =
                    self.received.contains(&((*topic).to_owned(), (*group).to_owned(), id.clone()));
                findings.check("AcceptedArrives", is_received, || {
                    format!(
                        "expected event {id} to reach consumer group {group} of {topic}, but it never did"
                    )
                });
            }
        }
    }

    /// Checks every instant from a schedule's declaration to the end of the fault phase.
    fn check_schedules(&self, findings: &mut Findings) {
        for (index, cron) in self.setup.schedules.iter().enumerate() {
            let name = names::schedule(index);
            let (Some(from_ms), Some(to_ms)) = (self.declared_ms.get(&name), self.healed_ms) else {
                continue;
            };
            for second in (from_ms / 1000 + 1..=to_ms / 1000).filter(|second| cron.fires_at(*second)) {
                findings.check("CronOnce", self.occurred.contains(&(name.clone(), second * 1000)), || {
                    format!(
                        "expected schedule {name} (`{}`) to occur at Unix time {second}, but it never did",
                        cron.text()
                    )
                });
            }
        }
    }
}

fn check_configuration(state: &TopicState, findings: &mut Findings) {
    let (name, wanted) = (&state.topic.name, &state.topic.topic.config);
    for view in state.partitions.iter().filter_map(|partition| partition.view.as_ref()) {
        findings.check("PartitionsConverge", view.config == *wanted, || {
            format!(
                "expected each partition of {name} to reach revision {} of its configuration, but one stays at {}",
                wanted.revision, view.config.revision
            )
        });
    }
}

fn check_backlog(state: &TopicState, findings: &mut Findings) {
    for view in state.partitions.iter().filter_map(|partition| partition.view.as_ref()) {
        for group in &view.groups {
            let left = view.scheduled + group.lag + group.dead;
            findings.check("ConsumersProgress", left == 0, || {
                format!(
                    "expected group {} of {} to settle all events, but {left} are left",
                    group.name, state.topic.name
                )
            });
        }
    }
}
