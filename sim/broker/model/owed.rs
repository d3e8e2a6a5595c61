//! The work that must be done before a run may end: every change completes, and every event finishes.

use chronon_core::types::Hash;
use chronon_db::catalog::TopicEntry;
use chronon_db::coordinator::{Phase, TransactionKey};
use chronon_db::events::{GroupOptions, GroupView, PartitionView, TopicConfig};

use super::super::history::Findings;
use super::super::names::{
    self, FEED_GROUP, FEEDS, FIXED_TOPIC, LIVE_TOPIC, NEVER_MS, TICKS, is_generated, is_modelled,
};
use super::chores::{decided_transactions, is_unfinished, modelled_topics, unfinished, waiting_notice};
use super::effects::label_ms;
use super::ledger::{Author, Ledger};
use super::logs::{Logs, Place};
use super::window::Window;
use crate::config::BrokerSetup;

#[derive(Clone)]
pub(super) struct Owed {
    /// The topic and name of each consumer group that a scripted user serves.
    served: Vec<(&'static str, &'static str)>,
    /// The scripted topics whose events must all finish.
    drained: Vec<&'static str>,
    /// The true time at which the faults ended, in milliseconds since the Unix epoch.
    pub healed_ms: i64,
}

impl Owed {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let mut served = Vec::from_iter(names::served_groups(setup));
        if setup.customer {
            served.extend(FEEDS.map(|topic| (topic, FEED_GROUP)));
        }
        let drained = served.iter().map(|(topic, _)| *topic).chain([names::ORDERS, FIXED_TOPIC, LIVE_TOPIC]);
        Self { drained: drained.collect(), served, healed_ms: 0 }
    }

    pub(super) fn count_early_occurrences(&self, ledger: &Ledger) -> usize {
        let labels = ledger.occurrences.keys().filter_map(|(_, id)| id.rsplit_once('@'));
        labels.filter(|(_, label)| label_ms(label) <= self.healed_ms).count()
    }

    pub(super) fn check(&self, logs: &Logs, ledger: &Ledger, due_ms_max: i64, findings: &mut Findings) {
        let present = Window::present(logs);
        for entry in modelled_topics(logs) {
            let name = entry.name.as_str();
            let is_complete = !entry.topic.is_going && entry.layout.pending.is_empty();
            findings.check("PartitionsConverge", is_complete, || {
                format!("expected the deletion or split of topic {name} to finish, but it stays pending")
            });
            if !is_complete {
                continue;
            }
            for place in &logs.open_places(entry) {
                let Some(partition) = present.partitions(place).remove(0) else { continue };
                check_settings(entry, place, &partition, findings);
                check_notices_leave(logs, place, findings);
                if is_generated(name) || self.drained.contains(&name) {
                    self.check_groups(present, place, &partition, findings);
                }
                if self.drained.contains(&name) {
                    self.check_fired(present, place, due_ms_max, findings);
                    self.check_planned(present, ledger, (entry, place), findings);
                }
            }
        }
        check_deleted_partitions(logs, ledger, findings);
        check_transactions(logs, ledger, findings);
    }

    fn check_groups(
        &self,
        present: Window<'_>,
        place: &Place,
        partition: &PartitionView,
        findings: &mut Findings,
    ) {
        let topic = &place.topic;
        for group in &partition.groups {
            let count = self.count_left(present, place, group);
            findings.check("ConsumersProgress", count == 0, || {
                format!("expected {group:?} to finish the events of partition {} of {topic}, but {count} are left", place.id)
            });
        }
        for (_, name) in self.served.iter().filter(|(served, _)| served == topic) {
            let has_group = partition.groups.iter().any(|group| group.name == *name);
            findings.check("AcceptedArrives", has_group || partition.next_offset == 0, || {
                format!("expected the events of partition {} of {topic} to reach group {name}, but it has no such group", place.id)
            });
        }
    }

    fn count_left(&self, present: Window<'_>, place: &Place, group: &GroupView) -> u64 {
        match place.topic.as_str() {
            topic if is_generated(topic) => unfinished(present, place, group) as u64,
            // Nobody redrives a webhook that has used up its attempts.
            LIVE_TOPIC => group.lag,
            topic if never_rests(topic) => {
                let rows = present.kept(place, &group.name).remove(0).into_iter();
                let early = rows.filter(|(row, _)| row.due_ms <= self.healed_ms);
                early.filter(|(row, _)| row.delivery.as_ref().is_some_and(is_unfinished)).count() as u64
            }
            _ => group.lag + group.dead,
        }
    }

    fn check_fired(&self, present: Window<'_>, place: &Place, due_ms_max: i64, findings: &mut Findings) {
        let Some(first) = present.scheduled(place).remove(0).into_iter().next() else { return };
        // Users park some events for good.
        let last_ms = if never_rests(&place.topic) { self.healed_ms } else { NEVER_MS - 1 };
        if first.due_ms > last_ms {
            return;
        }
        if first.due_ms > due_ms_max {
            return findings.waive("AcceptedArrives: the event is due after the run");
        }
        findings.check("AcceptedArrives", false, || {
            format!(
                "expected the events of partition {} of {} to fire, but {first:?} still waits",
                place.id, place.topic
            )
        });
    }

    /// Checks that each schedule has caught up with the end of the faults, or has reached its count.
    fn check_planned(
        &self,
        present: Window<'_>,
        ledger: &Ledger,
        (entry, place): (&TopicEntry, &Place),
        findings: &mut Findings,
    ) {
        for schedule in present.schedules(place).remove(0).iter().filter(|schedule| !schedule.is_paused) {
            let name = &schedule.name;
            let version = ledger.versions(&entry.name, name).last().expect("the schedule was declared");
            if let Some(count) = version.options.count {
                let prefix = format!("{name}@");
                let is_own =
                    |(number, id): &&(u32, String)| *number == entry.topic.number && id.starts_with(&prefix);
                let planned = ledger.occurrences.keys().filter(is_own).count();
                findings.check("ScheduleOptionsHold", planned == count as usize, || {
                    format!(
                        "expected schedule {name} of {} to occur {count} times, but it did {planned} times",
                        entry.name
                    )
                });
                continue;
            }
            let last_ms = self.healed_ms.min(version.options.end_ms.unwrap_or(i64::MAX));
            findings.check("CronOnce", schedule.until_ms >= last_ms, || {
                format!(
                    "expected schedule {name} of {} to catch up, but its plans end at {}",
                    entry.name, schedule.until_ms
                )
            });
        }
    }
}

/// Returns true for a topic whose schedules go on after the faults.
fn never_rests(topic: &str) -> bool {
    topic == TICKS || FEEDS.contains(&topic)
}

fn check_settings(entry: &TopicEntry, place: &Place, partition: &PartitionView, findings: &mut Findings) {
    findings.check("PartitionsConverge", partition.config == entry.topic.config, || {
        format!(
            "expected partition {} to get {:?}, but it keeps {:?}",
            place.id, entry.topic.config, partition.config
        )
    });
    for endpoint in &entry.topic.endpoints {
        let group = partition.groups.iter().find(|group| group.name == endpoint.group());
        let wanted = endpoint.group_options();
        let options = group.map(|group| GroupOptions {
            start: wanted.start,
            filter: Vec::new(),
            ..group.options.clone()
        });
        findings.check("PartitionsConverge", options.as_ref() == Some(&wanted), || {
            format!("expected partition {} to serve {endpoint:?}, but its group has {options:?}", place.id)
        });
    }
}

fn check_deleted_partitions(logs: &Logs, ledger: &Ledger, findings: &mut Findings) {
    for ((group, name), number) in ledger.opened.iter() {
        if !is_modelled(&name.topic)
            || logs.catalog().topics.contains_key(&name.topic)
            || logs.is_retired(*group)
        {
            continue;
        }
        let Some(place) = logs.place_in(*group, name, *number) else { continue };
        findings.check("PartitionsConverge", Window::present(logs).partitions(&place)[0].is_none(), || {
            format!(
                "expected the deleted topic {} to have no partition, but {} remains",
                name.topic, place.id
            )
        });
    }
}

fn check_transactions(logs: &Logs, ledger: &Ledger, findings: &mut Findings) {
    let present = Window::present(logs);
    let decided = decided_transactions(logs).next();
    findings.check("ConsumersProgress", decided.is_none(), || {
        format!("expected a broker to complete each decided transaction, but {decided:?} still waits")
    });
    let is_in_use = |group| {
        modelled_topics(logs).any(|entry| logs.places(entry).iter().any(|place| place.group == group))
    };
    for (number, transaction) in &ledger.transactions {
        let holder = transaction.undecided.iter().find(|group| is_in_use(**group));
        let is_in_time = holder.is_none() || awaits_its_restore(present, *number, &transaction.author);
        findings.check("ConsumersProgress", is_in_time, || {
            format!(
                "expected transaction {number} of {:?} to end, but group {holder:?} keeps it",
                transaction.author
            )
        });
    }
}

/// Returns true if an interrupted restore has left the transaction open, under the hash of its id. Its timeout may
/// outlast the run, and the oracle of the coordinator checks that it comes.
fn awaits_its_restore(present: Window<'_>, number: u64, author: &Author) -> bool {
    let Author::Named(id) = author else { return false };
    let hash = Hash::of(id.as_bytes());
    let key = u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"));
    let view = present.transactions(TransactionKey::Unnamed(key)).remove(0);
    view.is_some_and(|view| view.number == number && view.phase == Phase::Open)
}

/// Checks that a partition keeps no notice that its failure topic would take.
fn check_notices_leave(logs: &Logs, place: &Place, findings: &mut Findings) {
    let takes_notices =
        |config: &TopicConfig| config.dedup_ids_max.min(config.payload_bytes_max.into()) > 1000;
    let left = waiting_notice(logs, place, takes_notices);
    findings.check("NoticeOnce", left.is_none(), || {
        format!("expected a broker to publish {left:?} of partition {}, but it still waits", place.id)
    });
}
