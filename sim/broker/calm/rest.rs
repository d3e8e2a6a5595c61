//! Checks that a cluster without users stops writing.
//!
//! Leases, retention and compaction take a while to end, so the oracle waits for one quiet period. That period
//! may hold a few timers, and the renewals by which endpoints stay members of their consumer groups.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, EntryKind, GroupId, GroupInit, NodeId};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::EventsCommand;
use chronon_db::model::PartitionName;

use super::super::history::Findings;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Rest {
    began_at: WorldTime,
    quiet_since: WorldTime,
    /// The write that ended the last quiet period.
    disturbance: String,
    logged_at: WorldTime,
    /// The first write since then that does not belong to that entry. It may belong to the next.
    unexplained: Option<(WorldTime, NodeId)>,
    /// The timers of the quiet period.
    wakeups: u32,
    /// Its renewals, by consensus group, partition and consumer group.
    renewals: SortedMap<(GroupId, PartitionName, String), u32>,
}

impl Rest {
    pub(super) fn new(now: WorldTime) -> Self {
        Self {
            began_at: now,
            quiet_since: now,
            disturbance: String::new(),
            logged_at: now,
            unexplained: None,
            wakeups: 0,
            renewals: SortedMap::new(),
        }
    }

    /// Returns true once the oracle has a verdict.
    pub(super) fn tick(&mut self, now: WorldTime, findings: &mut Findings) -> bool {
        if let Some((_, node)) = self.unexplained.take_if(|(at, _)| now.since(*at) > AFTERMATH_NS) {
            self.disturb(now, format!("node {node} still writes to its disk without a new entry"));
        }
        let is_quiet = now.since(self.quiet_since) >= QUIET_NS && self.unexplained.is_none();
        if !is_quiet && now.since(self.began_at) < PATIENCE_NS {
            return false;
        }
        findings.check("IdleRests", is_quiet, || {
            format!("expected a cluster without users to stop writing, but {}", self.disturbance)
        });
        if !self.renewals.is_empty() {
            findings.waive("IdleRests: endpoints renew their memberships");
        }
        true
    }

    pub(super) fn logged(&mut self, now: WorldTime, init: &GroupInit, entry: &Entry) {
        self.logged_at = now;
        self.unexplained = None;
        let group = init.group;
        let kind = entry.header().kind();
        if entry.header().changes_run() {
            self.disturb(now, format!("group {group} still changes its runs"));
        } else if kind == EntryKind::Wakeup && self.wakeups < WAKEUPS_MAX {
            self.wakeups += 1;
        } else if kind != EntryKind::Commands || init.kind != "events" {
            self.disturb(now, format!("the {} group {group} still commits {kind:?}", init.kind));
        } else {
            for command in commands(entry.payload()).map_while(Result::ok) {
                // The registration of a session is no command of the application.
                if let Ok(command) = EventsCommand::decode(command.body.as_slice()) {
                    self.executed(now, group, &command);
                }
            }
        }
    }

    pub(super) fn written(&mut self, now: WorldTime, node: NodeId) {
        if now.since(self.logged_at) > AFTERMATH_NS {
            self.unexplained.get_or_insert((now, node));
        }
    }

    fn executed(&mut self, now: WorldTime, id: GroupId, command: &EventsCommand) {
        let renewed = match command {
            EventsCommand::Attach { topic, group, .. } => Some((topic, group)),
            EventsCommand::Settle { topic, group, settlements, .. } => {
                settlements.is_empty().then_some((topic, group))
            }
            _ => None,
        };
        if let Some((topic, group)) = renewed
            && group.starts_with(ENDPOINT_GROUP_PREFIX)
        {
            let count = self.renewals.entry((id, topic.clone(), group.clone())).or_default();
            *count += 1;
            if *count <= RENEWALS_MAX {
                return;
            }
        }
        let text = format!("{command:?}");
        self.disturb(now, format!("group {id} still executes {text:.300}"));
    }

    fn disturb(&mut self, now: WorldTime, disturbance: String) {
        self.quiet_since = now;
        self.disturbance = disturbance;
        self.wakeups = 0;
        self.renewals.clear();
    }
}

/// Longer than the interval of a survey, after which compaction and the other controllers act.
const QUIET_NS: u64 = 7 * SECOND;
const PATIENCE_NS: u64 = 120 * SECOND;
/// The time in which the writes that belong to one entry follow each other.
const AFTERMATH_NS: u64 = SECOND;
const WAKEUPS_MAX: u32 = 20;
/// A member renews its lease of at least 6 s three times, and sends its credits once.
const RENEWALS_MAX: u32 = 6;
