//! The options of jobs, the reports of settlements, and the commands about jobs.

use chronon_core::types::Nanos;
use chronon_db::builtin::BuiltinState;
use chronon_db::events::{
    Amount, AttemptReport, Direction, Disposition, Due, EventPlace, EventsCommand, EventsQuery, EventsView,
    GroupLimits, JobOptions, KeptFrom, KeptView, MemberId, Mode, NewEvent, PortionChange, Rate, Share,
    WrittenNotice, flow_hash,
};

use super::Users;
use super::run::Order;
use super::samples::{ANNE, name};

/// The options that the events and groups of one mix have. Few at a time let turns and limits go deep.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Theme {
    Turns,
    Limits,
    Retries,
    Everything,
}

impl Theme {
    pub(super) const ALL: [Self; 4] = [Self::Turns, Self::Limits, Self::Retries, Self::Everything];
}

impl Users {
    /// Gives a command the fields about jobs that it can have.
    pub(super) fn with_job_fields(&mut self, mut command: EventsCommand) -> Order {
        let mut event_count = command.events_mut().len();
        match &mut command {
            EventsCommand::Claim { worker, .. } if !self.one_in(4) => {
                *worker = Some(self.pick(&["first", "second"]).to_owned());
            }
            EventsCommand::Attach { worker, .. } if self.one_in(3) => *worker = Some("streamer".to_owned()),
            EventsCommand::Settle { settlements, notes, .. }
                if notes.filtered.is_empty() && self.draw.coin() =>
            {
                notes.reports.extend(self.report(&settlements[0].disposition));
            }
            // Their events are templates and copies, which get no options of their own.
            EventsCommand::Recur { .. } | EventsCommand::Declare(_) | EventsCommand::Carry { .. } => {
                event_count = 0;
            }
            _ => {}
        }
        Order { command, jobs: (0..event_count).map(|_| self.job_options()).collect() }
    }

    /// Publishes enough events that several lanes wait.
    pub(super) fn publish_many(&mut self) -> Option<EventsCommand> {
        let events = self.some(10, |users| NewEvent { due: Due::In(0), expires: None, ..users.event() });
        let has_room = self.kept_rows().len() < WAITING_MAX;
        has_room.then(|| EventsCommand::Publish { topic: self.topic.clone(), events })
    }

    /// Replaces one event again and again before it is due.
    pub(super) fn debounce(&mut self) -> Option<EventsCommand> {
        let event = NewEvent { name: name("debounced"), due: Due::In(500), ..self.event() };
        Some(EventsCommand::Replace { topic: self.topic.clone(), event, rearms: true })
    }

    pub(super) fn limit(&mut self) -> Option<EventsCommand> {
        let mut limits = GroupLimits::default();
        let rates = [20, 50, 3].map(|count| Rate { count, period: Nanos::from_secs(1) });
        if self.has_theme(Theme::Limits) {
            limits.concurrency = self.maybe(&[1, 2, 3, 7]);
            limits.rate = self.maybe(&rates);
            limits.flow_concurrency = self.maybe(&[1, 2]);
            limits.flow_rate = self.maybe(&rates);
        }
        if self.has_theme(Theme::Retries) {
            limits.timeout = self.maybe(&TIMEOUTS);
            limits.jitter_percent = self.maybe(&[0, 50, 100]);
            limits.lost_leases_max = self.maybe(&[0, 1, 2]);
        }
        limits.failure_topic = self.pick(&["", "failures", "failures", "alarms"]).to_owned();
        let count = self.pick(&[1, 1, 1, 2, 3]);
        let share = Share { position: self.draw.below(count.into()) as u32, count };
        Some(EventsCommand::Limit {
            topic: self.topic.clone(),
            group: self.group(),
            limits,
            share,
            is_copy: self.one_in(6),
        })
    }

    /// The rounds follow the clock, so that most raises find theirs.
    pub(super) fn move_portion(&mut self) -> Option<EventsCommand> {
        let direction = match self.draw.below(3) {
            0 => Direction::Lower { count: self.pick(&[2, 3, 3]), original_count: 2 },
            _ => Direction::Raise,
        };
        let flows = self.some(2, |users| users.job_options().flow);
        let scopes = [None].into_iter().chain(flows.iter().map(|flow| Some(flow_hash(flow))));
        let amount = |scope: Option<u64>| {
            let slots = self.pick(&[0, 1, 2, 7]);
            let rate_units = self.pick(&[0, 1, 1, 5]);
            let pace_ms = self.pick(&[0, 0, 50, 400]);
            // A pace would also hold a flow that has no limits, and no broker lends anything for such a flow.
            let paced_for = Nanos::from_millis(if scope.is_some() { 0 } else { pace_ms });
            Amount { scope, slots, rate_units, paced_for }
        };
        let amounts = scopes.map(amount).collect();
        let change = PortionChange { round: (self.at_ns / 2_000_000_000 + 1) * 100, direction, amounts };
        Some(EventsCommand::MovePortions { topic: self.topic.clone(), group: self.group(), change })
    }

    pub(super) fn cancel_unfinished(&mut self) -> Option<EventsCommand> {
        if self.draw.coin() {
            let event = self.used_name()?;
            return Some(EventsCommand::CancelUnfinished { topic: self.topic.clone(), event });
        }
        let mut places = self.some(2, |users| EventPlace::Ready(users.seq()));
        places.extend(self.delivery().map(|(.., delivery)| EventPlace::Ready(delivery.grant.seq)));
        if let EventsView::Scheduled(rows) =
            self.run.ask(EventsQuery::Scheduled { topic: self.topic.clone(), after: None })
            && let Some(row) = rows.last()
        {
            places.push(EventPlace::Scheduled {
                due_ms: row.due_ms + self.pick(&[0, 0, 1]),
                offset: row.offset,
            });
        }
        Some(EventsCommand::CancelAt { topic: self.topic.clone(), places })
    }

    /// Removes the oldest notices, or seldom queues that of a pause or some from a backup.
    pub(super) fn notice(&mut self) -> Option<EventsCommand> {
        if self.one_in(6) {
            let written = |message_id: &str| WrittenNotice {
                target: "failures".to_owned(),
                message_id: message_id.to_owned(),
                kind: "dead_letter".to_owned(),
                body: message_id.to_uppercase(),
            };
            let notices = [(); 2].map(|()| written(self.pick(&["a", "b", "c"])));
            return Some(EventsCommand::RestoreNotices {
                topic: self.topic.clone(),
                notices: notices.into(),
            });
        }
        if self.one_in(4) {
            return Some(EventsCommand::NoticePause {
                topic: self.topic.clone(),
                group: self.group(),
                why: "gone".to_owned(),
            });
        }
        let BuiltinState::Events(state) = self.run.scripted.executor.state() else { return None };
        let EventsView::Notices(page) = state.view(&EventsQuery::Notices { after: 0 }) else {
            return None;
        };
        Some(EventsCommand::Noticed {
            topic: self.topic.clone(),
            numbers: page?.rows.iter().take(2).map(|(number, ..)| *number).collect(),
        })
    }

    /// Reserves an event as a restore does. An open delivery of an ordered group was the first of its key.
    pub(super) fn reserve(&mut self) -> Option<EventsCommand> {
        let group = self.group();
        let EventsView::Partition(view) = self.run.ask(EventsQuery::Partition { topic: self.topic.clone() })
        else {
            return None;
        };
        let known = view.groups.iter().find(|known| known.name == group)?;
        let seq = if known.options.mode == Mode::Ordered { known.floor } else { self.seq() };
        let offsets = vec![self.kept_rows().iter().find(|row| row.seq == seq)?.offset];
        let member = self.pick(&[ANNE, MemberId(3)]);
        Some(EventsCommand::Reserve { topic: self.topic.clone(), group, member, offsets })
    }

    fn job_options(&mut self) -> JobOptions {
        let mut job = JobOptions::default();
        if self.one_in(5) {
            return job;
        }
        if self.theme != Some(Theme::Retries) {
            job.priority = self.pick(&[None, None, Some(1), Some(1), Some(5)]);
            job.flow = self.pick(&["", "x", "x", "x", "y"]).to_owned();
        }
        if self.has_theme(Theme::Retries) {
            job.attempts_max = self.maybe(&[0, 1, 3]);
            job.backoff = self.maybe(&[0, 20, 300]).map(Nanos::from_millis);
            job.backoff_max = self.maybe(&[300, 500]).map(Nanos::from_millis);
            job.jitter_percent = self.maybe(&[0, 50, 100]);
            job.timeout = self.maybe(&TIMEOUTS);
            job.wait_max = self.draw.coin().then(|| self.span(&[0, 60, 400]));
            // The oracle cannot always tell a skip from an event that a limit of bytes removes in its own entry.
            if !self.is_full_log && self.one_in(3) {
                job.singleton = "alone".to_owned();
            }
        }
        job
    }

    fn report(&mut self, disposition: &Disposition) -> Option<AttemptReport> {
        let text = format!("report-{}", self.at_ns);
        match disposition {
            Disposition::Ack => {
                Some(AttemptReport { result: Some(text.into_bytes().into()), ..AttemptReport::default() })
            }
            Disposition::Nack { .. } | Disposition::Term { .. } => {
                let trace = if self.one_in(20) { "é".repeat(5000) } else { text };
                Some(AttemptReport { trace, ..AttemptReport::default() })
            }
            Disposition::InProgress | Disposition::Release | Disposition::Postpone { .. } => None,
        }
    }

    fn kept_rows(&self) -> Vec<KeptView> {
        let query =
            EventsQuery::Kept { topic: self.topic.clone(), group: String::new(), from: KeptFrom::Seq(0) };
        if let EventsView::Kept { rows, .. } = self.run.ask(query) { rows } else { Vec::new() }
    }

    fn has_theme(&self, theme: Theme) -> bool {
        self.theme.is_some_and(|mix_theme| mix_theme == theme || mix_theme == Theme::Everything)
    }

    fn maybe<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        self.one_in(3).then(|| self.pick(choices))
    }
}

const TIMEOUTS: [Nanos; 2] = [Nanos::from_secs(1), Nanos::from_millis(1300)];
/// The oracle checks each entry only while a topic has few events.
const WAITING_MAX: usize = 80;
