//! A user who backs up other users' topics during the faults, and reads the start of each backup slowly.

use chronon_broker::api::{Backup, Coverage};

use super::super::names::{INPUT, MIRROR, ORDERS, OUTPUT};
use super::calls::{Caller, Turn};
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct BackupUser {
    /// The topics that it may select. An empty list means all.
    selections: Vec<&'static [&'static str]>,
    /// `None` while a call is open, and in a run without this user.
    calls_at: Option<WorldTime>,
    /// Until this time, it reads only at ticks.
    slow_until: WorldTime,
}

impl BackupUser {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let mut selections: Vec<&'static [&'static str]> = vec![&[]];
        if setup.restore {
            selections.push(&[ORDERS, MIRROR]);
        }
        if !setup.kafka.is_empty() {
            selections.push(&[OUTPUT, INPUT]);
        }
        let calls_at = (selections.len() > 1).then_some(WorldTime::ZERO.after(PAUSE_NS));
        Self { selections, calls_at, slow_until: WorldTime::ZERO }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if turn.is_healed || self.calls_at.take_if(|at| *at <= turn.now).is_none() {
            return;
        }
        let topics = turn.draw.pick(&self.selections).iter().map(|name| (*name).to_owned()).collect();
        self.slow_until = turn.in_about(SECOND);
        turn.call(Caller::BackupUser, Backup { topics, coverage: Coverage::Safe });
    }

    pub(super) fn is_slow(&self, now: WorldTime) -> bool {
        now < self.slow_until
    }

    pub(super) fn ended(&mut self, turn: &mut Turn<'_>) {
        self.calls_at = Some(turn.in_about(PAUSE_NS));
    }
}

/// The mean time between two backups.
const PAUSE_NS: u64 = 2 * SECOND;
