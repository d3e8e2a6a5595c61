//! The commands of consumers, and those that administer their groups.

use chronon_core::types::{Nanos, Timestamp};
use chronon_db::events::{
    Delivery, Disposition, EventsCommand, EventsQuery, EventsView, GrantId, GroupChange, GroupOptions,
    MemberId, Mode, SettleNotes, Settlement, Start,
};

use super::Users;
use super::samples::{ANNE, BERT, MS};

impl Users {
    pub(super) fn join(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let group = self.group();
        let options = self.options();
        let member = self.pick(&[ANNE, BERT]);
        let lease = self.span(&[200, 5000]);
        let insists = self.one_in(10);
        let count = self.draw.between(1, 3) as u32;
        Some(if self.one_in(3) {
            EventsCommand::Claim { topic, group, options, insists, member, count, lease, worker: None }
        } else {
            let credits = if self.one_in(8) { 0 } else { count };
            EventsCommand::Attach { topic, group, options, insists, member, credits, lease, worker: None }
        })
    }

    pub(super) fn settle(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let (group, member, Delivery { grant, attempt, .. }) = self.delivery()?;
        let disposition = match self.draw.below(10) {
            0 | 1 => Disposition::Nack { rest: None, why: String::new() },
            2 => Disposition::Term { why: String::new() },
            3 => Disposition::InProgress,
            4 => Disposition::Release,
            _ => Disposition::Ack,
        };
        let is_filtered = disposition == Disposition::Ack && self.one_in(5);
        let settlement = Settlement { seq: grant.seq, attempt, granted: grant.op, disposition };
        let after = self.draw.coin().then(GrantId::default);
        let notes =
            SettleNotes { filtered: Vec::from_iter(is_filtered.then_some(true)), ..SettleNotes::default() };
        Some(EventsCommand::Settle { topic, group, member, settlements: vec![settlement], after, notes })
    }

    pub(super) fn detach(&mut self) -> Option<EventsCommand> {
        let (group, member, delivery) = self.delivery()?;
        Some(EventsCommand::Detach { topic: self.topic.clone(), group, member, begun: delivery.grant })
    }

    /// Redrives or discards a dead letter, and at times names another event too.
    pub(super) fn revive(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let group = self.group();
        let question = EventsQuery::Dead { topic: topic.clone(), group: group.clone(), from: 0 };
        let EventsView::Dead(rows) = self.run.ask(question) else { return None };
        let mut letters = vec![rows.last()?.seq];
        if self.one_in(3) {
            letters.push(self.seq());
        }
        Some(if self.draw.coin() {
            EventsCommand::Redrive { topic, group, letters }
        } else {
            EventsCommand::Discard { topic, group, letters }
        })
    }

    pub(super) fn administer_group(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let group = self.group();
        Some(match self.draw.below(8) {
            0 => EventsCommand::MakeGroup { topic, group, options: self.options() },
            1 => EventsCommand::DeleteGroup { topic, group, force: self.draw.coin() },
            2 => EventsCommand::PauseGroup { topic, group, pauses: self.one_in(3) },
            3 | 4 => EventsCommand::Seek { topic, group, to: self.start() },
            _ => {
                let options = self.options();
                let change = GroupChange {
                    ack_timeout: self.draw.coin().then_some(options.ack_timeout),
                    attempts_max: self.draw.coin().then_some(options.attempts_max),
                    rest: self.draw.coin().then_some(options.rest),
                    rest_max: self.draw.coin().then_some(options.rest_max),
                };
                EventsCommand::AlterGroup { topic, group, change }
            }
        })
    }

    /// Learns of new deliveries by a query, as a streaming consumer does. The log does not show them.
    pub(super) fn note_deliveries(&mut self) {
        let op = self.run.scripted.executor.applied();
        let after = GrantId { op: op.previous().unwrap_or_default(), seq: u64::MAX };
        for group in self.groups {
            for member in [ANNE, BERT] {
                let topic = self.topic.clone();
                let question = EventsQuery::Deliveries { topic, group: group.to_owned(), member, after };
                let EventsView::Deliveries(open) = self.run.ask(question) else { continue };
                for delivery in open.deliveries {
                    self.deliveries.insert(0, (group.to_owned(), member, delivery));
                }
            }
        }
        self.deliveries.truncate(DELIVERIES_KEPT);
    }

    /// Returns a recent delivery. The consumer mostly forgets it then, but may settle it again.
    pub(super) fn delivery(&mut self) -> Option<(String, MemberId, Delivery)> {
        let last = self.deliveries.len().checked_sub(1)?;
        let index = self.draw.between(0, last as u64).min(self.draw.between(0, last as u64)) as usize;
        Some(if self.one_in(3) { self.deliveries[index].clone() } else { self.deliveries.remove(index) })
    }

    pub(super) fn group(&mut self) -> String {
        let groups = self.groups;
        self.pick(&groups).to_owned()
    }

    pub(super) fn options(&mut self) -> GroupOptions {
        GroupOptions {
            mode: self.pick(&[Mode::Shared, Mode::Ordered]),
            start: self.start(),
            ack_timeout: self.span(&[20, 150, 2000]),
            attempts_max: self.pick(&[0, 1, 2, 4]),
            rest: self.span(&[0, 30]),
            rest_max: self.span(&[10, 200]),
            filter: Vec::new(),
        }
    }

    pub(super) fn span(&mut self, choices_ms: &[u64]) -> Nanos {
        Nanos::from_millis(self.pick(choices_ms))
    }

    fn start(&mut self) -> Start {
        let since = Timestamp::from_nanos((self.now_ms() as u64 - 100) * MS);
        let starts =
            [Start::Earliest, Start::Earliest, Start::Latest, Start::At(self.seq()), Start::Since(since)];
        self.pick(&starts)
    }
}

const DELIVERIES_KEPT: usize = 8;
