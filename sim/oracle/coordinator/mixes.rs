//! Runs dense random commands through the coordinator and its oracle, without a cluster.
//!
//! A run's clients follow the protocol and make a few hundred steps. These also send stale, foreign and
//! untimely ones, and let timers fire late.

use std::collections::BTreeSet;

use chronon_core::codec;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{Blob, Entry, GroupId, Nanos};
use chronon_db::builtin::Builtin;
use chronon_db::catalog::CatalogCommand;
use chronon_db::coordinator::{
    CommittedOffset, CoordinatorAnswer, CoordinatorCommand, CoordinatorQuery, GroupStep, Join, KafkaGroup,
    KafkaSettings, Link, MemberRef, TopicPartition, TransactionKey, TransactionStep,
};
use chronon_db::events::TopicConfig;
use chronon_db::model::Feature;

use super::{CoordinatorOracle, IDLE_NS, Violation, ask, group_in};
use crate::oracle::replay::Replay;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND};
use crate::workload::scripted::{START_NS, Scripted, lone_group};

struct Clients {
    scripted: Scripted,
    draw: Draw,
    serial: u64,
}

/// Returns the number of commands that the oracle has checked.
pub(crate) fn run_mix(seed: u64) -> Result<u64, Violation> {
    let init = lone_group("catalog");
    let mut oracle = CoordinatorOracle::default();
    let mut replay = Replay::new(&init);
    let mut judge = |entry: &Entry| oracle.logged(&replay.apply(entry));
    let mut scripted = Scripted::new(&init);
    judge(&scripted.registration)?;
    judge(&scripted.activate(0, Feature::NEWEST.first_schema()))?;
    let create =
        CatalogCommand::Create { name: TOPIC.to_owned(), partitions: 2, config: TopicConfig::default() };
    judge(&scripted.execute(0, &codec::encode(&create)).0)?;

    let mut clients =
        Clients { scripted, draw: Randomness::new(seed, 0).draw(Purpose::Workload, 1, &[]), serial: 0 };
    let pause_ns_max = *clients.draw.pick(&[50, 200, 600]) * MILLISECOND;
    let mut at_ns = 0;
    let mut count = 0;
    for _ in 0..ENTRIES {
        if at_ns > 1 && clients.one_in(200) {
            at_ns = clients.draw.between(1, at_ns - 1);
            judge(&clients.scripted.wake(at_ns))?;
        }
        let next_ns = at_ns
            + 1
            + match clients.draw.below(400) {
                0 => clients.draw.below(2 * IDLE_NS),
                1..=8 => clients.draw.below(4 * SECOND),
                _ => clients.draw.below(pause_ns_max),
            };
        // Setting the time back can move an overdue timer before the start.
        let timer_ns = Builtin
            .next_wakeup(clients.scripted.executor.state())
            .map(|at| at.as_nanos().saturating_sub(START_NS));
        let entry = if let Some(timer_ns) = timer_ns.filter(|timer_ns| *timer_ns <= next_ns) {
            at_ns = if clients.draw.coin() { timer_ns.max(at_ns + 1) } else { next_ns };
            clients.scripted.wake(at_ns)
        } else {
            at_ns = next_ns;
            // A wake-up without a timer shows one that the coordinator has failed to set.
            if clients.one_in(10) {
                clients.scripted.wake(at_ns)
            } else {
                let command = clients.command();
                clients.scripted.execute(at_ns, command.body().as_slice()).0
            }
        };
        count += judge(&entry)?;
    }
    Ok(count)
}

impl Clients {
    fn command(&mut self) -> CoordinatorCommand {
        self.serial += 1;
        let step = match self.draw.below(34) {
            0..=5 => GroupStep::Join(self.join(), format!("member-{}", self.serial)),
            6..=9 => {
                let assignments =
                    self.group().members.into_iter().map(|member| (member.id, self.bytes())).collect();
                GroupStep::Sync(self.member(), assignments)
            }
            10..=12 => GroupStep::Heartbeat(self.member()),
            13 => GroupStep::Leave(vec![self.member()]),
            14..=16 => GroupStep::Commit(self.member(), self.offsets()),
            17 => GroupStep::Delete,
            18..=20 => return self.resolution(),
            21 => GroupStep::DeleteOffsets(self.offsets().into_iter().map(|(at, _)| at).collect()),
            22 if self.one_in(3) => return self.configuration(),
            _ => return self.transaction(),
        };
        CoordinatorCommand::Group(GROUP.to_owned(), step)
    }

    fn join(&mut self) -> Join {
        let mut member = self.member();
        if member.id.is_empty() && self.one_in(3) {
            member.instance = Some(format!("static-{}", self.draw.below(2)));
        }
        let protocols: &[&str] =
            self.draw.pick::<&[&str]>(&[&["range"], &["range"], &["sticky", "range"], &["sticky"]]);
        Join {
            member,
            learns_id: self.one_in(20),
            client_id: String::new(),
            client_host: String::new(),
            session_timeout: Nanos::from_millis(*self.draw.pick(&[999, 1000, 2000, 2000, 5000, 5000])),
            rebalance_timeout: Nanos::from_secs(self.draw.between(1, 3)),
            protocol_type: if self.one_in(30) { "connect" } else { "consumer" }.to_owned(),
            protocols: protocols.iter().map(|name| ((*name).to_owned(), Blob::default())).collect(),
            topics: (!self.one_in(10)).then(|| self.subscription().to_owned()).into_iter().collect(),
        }
    }

    /// In every other phase of a mix, the members leave the topic of the offsets.
    fn subscription(&self) -> &'static str {
        if (self.serial / 120).is_multiple_of(2) { TOPIC } else { "other" }
    }

    fn configuration(&mut self) -> CoordinatorCommand {
        let expected = match ask(self.scripted.executor.state(), &CoordinatorQuery::Settings) {
            Some(CoordinatorAnswer::Settings(settings)) if !self.one_in(5) => settings,
            _ => KafkaSettings::default(),
        };
        let settings = KafkaSettings {
            offsets_retention: self.draw.pick(&[None, Some(1), Some(4)]).map(Nanos::from_secs),
            transaction_timeout_max: self.draw.pick(&[None, Some(10), Some(901)]).map(Nanos::from_secs),
            ..KafkaSettings::default()
        };
        CoordinatorCommand::Configure { expected, settings }
    }

    /// Returns a member, a former or stale one, or a client outside the group.
    fn member(&mut self) -> MemberRef {
        let group = self.group();
        if group.members.is_empty() || self.one_in(3 * group.members.len() as u64) {
            return MemberRef { generation: -1, ..MemberRef::default() };
        }
        let known = self.draw.pick(&group.members).clone();
        MemberRef {
            id: if self.one_in(12) { format!("member-{}", self.serial - 1) } else { known.id },
            instance: known.instance,
            generation: group.generation - i32::from(self.one_in(10)),
        }
    }

    fn transaction(&mut self) -> CoordinatorCommand {
        let is_kafkas = !self.one_in(3);
        let key = if is_kafkas {
            TransactionKey::Kafka(format!("writer-{}", self.draw.below(2)))
        } else {
            TransactionKey::Named(format!("named-{}", self.serial / 50))
        };
        let view = ask(self.scripted.executor.state(), &CoordinatorQuery::Transaction(key.clone()));
        let (number, (id, epoch)) = match &view {
            Some(CoordinatorAnswer::Transaction(view)) => (view.number, view.producer),
            _ => (0, (0, 0)),
        };
        let number = number.saturating_sub(self.one_in(10).into());
        let producer = (id + i64::from(self.one_in(30)), epoch - i16::from(self.one_in(8)));
        let link = Link {
            connection: self.draw.below(2).into(),
            handshake: self.draw.coin().then_some(0),
            added: number,
        };
        let timeout = Nanos::from_secs(*self.draw.pick(&[1, 3, 3, 10, 10, 900, 901]));
        let groups: BTreeSet<GroupId> = (2..=3).filter(|_| !self.one_in(3)).map(GroupId::new).collect();
        let step = match (is_kafkas, if view.is_some() { self.draw.below(8) } else { 0 }) {
            (true, 0) => TransactionStep::Init {
                timeout,
                current: view.filter(|_| self.draw.coin()).map(|_| producer),
            },
            (true, 1..=3) => TransactionStep::Add(producer, groups),
            (true, 4 | 5) => TransactionStep::StageOffsets {
                producer,
                link,
                group: GROUP.to_owned(),
                member: self.member(),
                offsets: self.offsets(),
            },
            (true, _) => TransactionStep::End { producer, link, commits: !self.one_in(3) },
            (false, 0) => TransactionStep::Begin(timeout, groups),
            (false, 1 | 2) => TransactionStep::Enrol(groups),
            (false, 3..=5) => TransactionStep::Prepare(number, groups),
            (false, 6) => TransactionStep::Commit(number, Some(groups)),
            (false, _) => TransactionStep::Abort(number),
        };
        let caller = self.one_in(4).then(|| (format!("user-{}", self.draw.below(2)), self.one_in(3)));
        CoordinatorCommand::Transaction { key, caller, step }
    }

    /// Reports the decisions of some consensus groups as applied.
    fn resolution(&mut self) -> CoordinatorCommand {
        let mut resolved = Vec::new();
        if let Some(CoordinatorAnswer::Decided(Some(decisions))) =
            ask(self.scripted.executor.state(), &CoordinatorQuery::Decided)
        {
            for (group, decided) in decisions.groups.into_iter().filter(|_| !self.one_in(4)) {
                resolved.push((group, decided.into_iter().map(|(number, _)| number).collect()));
            }
        }
        CoordinatorCommand::Resolved(resolved)
    }

    fn offsets(&mut self) -> Vec<(TopicPartition, CommittedOffset)> {
        let offset = CommittedOffset {
            offset: self.draw.below(100) as i64,
            leader_epoch: -1,
            metadata: self.serial.to_string(),
        };
        vec![((TOPIC.to_owned(), self.draw.below(2) as u32), offset)]
    }

    fn group(&self) -> KafkaGroup {
        group_in(self.scripted.executor.state(), GROUP)
    }

    fn bytes(&mut self) -> Blob {
        self.draw.word().to_le_bytes().to_vec().into()
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.draw.below(count) == 0
    }
}

const TOPIC: &str = "t";
const GROUP: &str = "readers";
const ENTRIES: usize = 500;

#[cfg(test)]
mod tests {
    #[test]
    fn the_oracle_accepts_every_mix_of_the_coordinators_commands() {
        for seed in 0..50 {
            let count =
                super::run_mix(seed).unwrap_or_else(|violation| panic!("seed {seed}: {}", violation.what));
            assert!(count > 200, "seed {seed} has only {count} commands");
        }
    }
}
