//! The commands of native publishers, forwarders, restores and schedules.

use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{
    DeadLetter, Declaration, Due, Ending, EventName, EventStatus, EventsCommand, EventsQuery, EventsView,
    Expires, Forwarded, GrantId, NameHash, NewEvent, PastEnd, PastName, RestoredEvent, Rule, Source,
    Succession,
};

use super::Users;
use super::samples::{MS, name, new_event};

impl Users {
    pub(super) fn publish(&mut self) -> Option<EventsCommand> {
        let events = self.some(3, Self::event);
        Some(EventsCommand::Publish { topic: self.topic.clone(), events })
    }

    pub(super) fn replace(&mut self) -> Option<EventsCommand> {
        let event = NewEvent { name: self.used_name()?, ..self.event() };
        Some(EventsCommand::Replace { topic: self.topic.clone(), event, rearms: self.draw.coin() })
    }

    pub(super) fn cancel(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let event = self.used_name()?;
        Some(if self.draw.coin() {
            EventsCommand::CancelHolder { topic, event }
        } else {
            EventsCommand::Cancel { topic, event }
        })
    }

    pub(super) fn reschedule(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let event = self.used_name()?;
        let due = self.due();
        if self.draw.coin() {
            return Some(EventsCommand::RescheduleHolder { topic, event, due });
        }
        let question = EventsQuery::Event { topic: topic.clone(), event: event.clone() };
        let EventsView::Event(Some(view)) = self.run.ask(question) else { return None };
        let ttl_ms = self.pick(&[None, Some(100)]);
        Some(EventsCommand::Reschedule { topic, event, offset: view.offset, due, ttl_ms })
    }

    /// Forwards a new event, or a recent one by the same or a later delivery.
    pub(super) fn forward(&mut self) -> Option<EventsCommand> {
        self.source_seq += self.draw.below(2);
        let grant = GrantId { op: Op::new(self.draw.between(1, 3)), seq: self.source_seq };
        let id = format!("forwarded-{}", grant.seq);
        self.use_id(id.clone());
        let events = vec![Forwarded { grant, event: new_event(&id, Due::In(grant.seq % 2 * 100), None) }];
        let source = Source { partition: 9, group: "relay".to_owned() };
        let topic = self.topic.clone();
        Some(EventsCommand::Forward { topic, source, settled: GrantId::default(), events })
    }

    pub(super) fn restore(&mut self) -> Option<EventsCommand> {
        let events = self.some(2, |users| (users.restored_event(), Vec::new()));
        Some(EventsCommand::Restore { topic: self.topic.clone(), events })
    }

    pub(super) fn remember(&mut self) -> Option<EventsCommand> {
        let accepted_at = Timestamp::from_nanos((self.now_ms() as u64 - self.draw.below(200)) * MS);
        let end = self.pick(&[PastEnd::Settled, PastEnd::Cancelled, PastEnd::Expired]);
        let past = PastName { name: NameHash::of(&name(&self.message_id())), accepted_at, end };
        let names = vec![(past, EventStatus::Processed)];
        Some(EventsCommand::Remember { topic: self.topic.clone(), names })
    }

    /// Plans the occurrences of the schedule if it asks for some, and otherwise may change it.
    pub(super) fn plan(&mut self) -> Option<EventsCommand> {
        let topic = self.topic.clone();
        let schedule = "s".to_owned();
        let EventsView::Recurring(unplanned) = self.run.ask(EventsQuery::AllUnplanned) else { return None };
        if let Some(row) = unplanned.first() {
            let first_ms = row.until_ms.max(self.now_ms() - 200) / 100 * 100 + 100;
            let occurrence = |ms: i64| new_event(&format!("s-{}", ms % 100_000_000), Due::At(ms), None);
            let events = vec![occurrence(first_ms), occurrence(first_ms + 100)];
            self.use_id(events[1].name.message_id.clone());
            return Some(EventsCommand::Occur {
                topic,
                schedule,
                revision: row.revision,
                after_ms: row.until_ms,
                until_ms: first_ms + 100,
                events,
            });
        }
        let rule = Rule::Every { ms: 100 };
        let event = new_event("template", Due::In(0), None);
        Some(match self.draw.below(5) {
            0 => EventsCommand::Forget { topic, schedule },
            1 => EventsCommand::Pause { topic, schedule, pauses: self.draw.coin() },
            2 => EventsCommand::Recur {
                topic,
                schedule,
                rule,
                event,
                succession: Succession::KeepsPause(None),
            },
            _ => {
                let EventsView::Recurring(rows) =
                    self.run.ask(EventsQuery::Recurring { topic: topic.clone() })
                else {
                    return None;
                };
                let revision = rows.first().map(|row| row.revision);
                let planned = rows.iter().flat_map(|row| &row.planned);
                let kept = planned.filter(|_| self.one_in(3)).cloned().collect();
                let declaration = Declaration {
                    topic,
                    schedule,
                    rule,
                    event,
                    revision,
                    after_ms: self.one_in(4).then(|| self.now_ms() - 150),
                    stale_from_ms: self.one_in(4).then(|| self.now_ms() - 50),
                    kept,
                    transfer: None,
                };
                EventsCommand::Declare(declaration)
            }
        })
    }

    pub(super) fn event(&mut self) -> NewEvent {
        let expires = [Expires::After(40), Expires::After(400), Expires::At(self.now_ms() + 60)];
        NewEvent {
            name: name(&self.message_id()),
            ordering_key: self.pick(&["", "a", "b"]).to_owned(),
            due: self.due(),
            expires: self.one_in(5).then(|| self.pick(&expires)),
            payload: vec![b'x'; self.pick(&[0, 5, 20])].into(),
            meta: Vec::new(),
            allow_duplicate: self.one_in(12),
        }
    }

    pub(super) fn restored_event(&mut self) -> RestoredEvent {
        let dead = self.draw.coin().then(|| DeadLetter {
            attempts: 1,
            at: Timestamp::default(),
            why: String::new(),
        });
        let endings = Vec::from_iter(self.draw.coin().then(|| Ending { group: self.group(), dead }));
        RestoredEvent { event: self.event(), endings }
    }

    pub(super) fn due(&mut self) -> Due {
        self.pick(&[
            Due::In(0),
            Due::In(0),
            Due::In(0),
            Due::At(1),
            Due::In(50),
            Due::At(self.now_ms() + 300),
        ])
    }

    /// Returns a new message id, or at times a recent one.
    pub(super) fn message_id(&mut self) -> String {
        if self.one_in(3)
            && let Some(used) = self.used_name()
        {
            return used.message_id;
        }
        self.new_id()
    }

    pub(super) fn new_id(&mut self) -> String {
        self.id_count += 1;
        let id = format!("m{}", self.id_count);
        self.use_id(id.clone());
        id
    }

    fn use_id(&mut self, id: String) {
        self.ids.insert(0, id);
        self.ids.truncate(IDS_REUSED);
    }

    pub(super) fn used_name(&mut self) -> Option<EventName> {
        (!self.ids.is_empty()).then(|| name(self.draw.pick(&self.ids).as_str()))
    }
}

const IDS_REUSED: usize = 10;
