//! Checks the change that each log entry makes to a topic, from both sides.
//!
//! The periodic audits show that nothing forbidden has happened. These checks also show that each
//! timeout, backoff, limit and retention rule acts exactly when the commands in the log say that it
//! should. Expected values come from those commands and from the previous, already checked, state.

mod deliveries;
mod limits;
mod picture;
pub(super) mod ranges;
mod turns;

use chronon_core::builtin::BuiltinError;
use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::events::{
    EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, ExtendedCommand, TopicConfig,
};
use chronon_core::kernel::Outcome;

use super::Compared;
use super::broken::Broken;
use crate::config::KAFKA_TOPICS;
use crate::workload::extended::as_base;
use deliveries::Group;
use limits::Limits;
use picture::Picture;
pub(super) use picture::Step;

/// A command in its schema 1 form, with its result.
type Said = (EventsCommand, Result<EventsAnswer, EventsError>);

/// The step-by-step model of all topics in one partition.
#[derive(Clone, Default)]
pub(super) struct Steps {
    topics: SortedMap<String, Topic>,
    /// The commands of the current entry, by topic.
    said: SortedMap<String, Vec<Said>>,
    /// The sizes of optional fields that the current entry accepted, by topic and offset.
    field_bytes: SortedMap<String, SortedMap<u64, u64>>,
    /// True once an entry had more timers than it may fire. The model cannot tell which did.
    is_blind: bool,
}

#[derive(Clone, Default)]
struct Topic {
    id: u32,
    config: TopicConfig,
    groups: SortedMap<String, Group>,
    limits: Limits,
    before: Option<Picture>,
}

impl Steps {
    /// Records a command of the current entry.
    pub(super) fn command(&mut self, body: &[u8], field_sizes: &[(usize, u64)], outcome: &Outcome) {
        let said: Vec<Said> = match (ExtendedCommand::read(body), outcome) {
            (Some(Ok(command)), Outcome::Done(answer)) => {
                let base = codec::decode(answer.as_slice()).map(|answer| as_base(command, answer));
                base.into_iter().flatten().map(|(command, answer)| (command, Ok(answer))).collect()
            }
            (None, Outcome::Done(answer)) => {
                let answer = codec::decode(answer.as_slice()).ok().map(Ok);
                codec::decode(body).ok().zip(answer).into_iter().collect()
            }
            (None, Outcome::Refused(why)) => match (codec::decode(body), codec::decode(why.as_slice())) {
                (Ok(command), Ok(BuiltinError::Events(why))) => vec![(command, Err(why))],
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        for said in said.into_iter().filter(|said| !topic_of(&said.0).starts_with(KAFKA_TOPICS)) {
            for (item, bytes) in field_sizes {
                if let Some(offset) = limits::accepted_offset(&said, *item) {
                    self.field_bytes.entry(topic_of(&said.0).clone()).or_default().insert(offset, *bytes);
                }
            }
            self.said.entry(topic_of(&said.0).clone()).or_default().push(said);
        }
    }

    /// Returns the number of message ids of each topic.
    pub(super) fn ids(&self) -> impl Iterator<Item = (&String, u64)> {
        self.topics.iter().filter_map(|(name, topic)| Some((name, topic.before.as_ref()?.view.ids)))
    }

    /// Checks the entry whose commands were recorded.
    pub(super) fn entry(&mut self, step: &Step<'_>, compared: &mut Compared) -> Result<(), Broken> {
        let mut said = std::mem::take(&mut self.said);
        let mut field_bytes = std::mem::take(&mut self.field_bytes);
        self.is_blind |= step.wakes && step.is_timer_due;
        if step.wakes {
            for name in self.topics.keys() {
                said.entry(name.clone()).or_default();
            }
        }
        for (name, said) in &said {
            let said = self.open_and_close(name, said);
            let Some(topic) = self.topics.get_mut(name) else { continue };
            let Some(after) = Picture::take(name, step.ask) else { continue };
            topic.limits.field_bytes = field_bytes.remove(name).unwrap_or_default();
            if !self.is_blind {
                topic.check(name, (said, &after), step, compared)?;
            }
            topic.before = Some(after);
        }
        Ok(())
    }

    /// Creates and deletes a topic. Returns the commands that concern its last generation.
    fn open_and_close<'a>(&mut self, name: &str, said: &'a [Said]) -> &'a [Said] {
        let mut from = 0;
        for (index, one) in said.iter().enumerate() {
            match one {
                (EventsCommand::Open { config, id, .. }, Ok(_)) if !self.topics.contains_key(name) => {
                    let topic = Topic { id: *id, config: config.clone(), ..Topic::default() };
                    self.topics.insert(name.to_owned(), topic);
                    from = index;
                }
                (EventsCommand::Close { id, .. }, Ok(_)) => {
                    self.topics.retain(|other, topic| other != name || topic.id != *id);
                }
                _ => {}
            }
        }
        &said[from..]
    }
}

impl Topic {
    fn check(
        &mut self,
        name: &str,
        (said, after): (&[Said], &Picture),
        step: &Step<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        // The states between the commands of an entry are not visible, and after an operator's
        // command they matter.
        let is_clear = said.len() <= 1 || said.iter().all(|(command, _)| is_routine(command));
        let before = self.before.as_ref().filter(|before| is_clear && before.is_whole && after.is_whole);
        let scheduled = self.before.as_ref().filter(|_| said.len() == 1).map(|before| before.view.scheduled);
        for one in said {
            if let (EventsCommand::Open { config, .. }, Ok(_)) = one
                && self.config.revision < config.revision
            {
                self.config = config.clone();
            }
            ranges::check(one, |group| self.groups.contains_key(group))?;
            self.limits.command(one, (&self.config, scheduled), step.now, compared)?;
            let before = before.filter(|_| said.len() == 1);
            deliveries::command(&mut self.groups, one, before, step, compared)?;
        }
        compared.settings += 1;
        let names = after.view.groups.iter().map(|view| &view.name);
        if after.view.config != self.config
            || names.len() != self.groups.len()
            || names.clone().any(|name| !self.groups.contains_key(name))
        {
            let what = format!(
                "expected topic {name} to have the consumer groups {:?} and {:?}, but it has {:?} and {:?}",
                Vec::from_iter(self.groups.keys()),
                self.config,
                names.collect::<Vec<_>>(),
                after.view.config
            );
            return Err(Broken::new("SettingsHold", what));
        }
        let change = picture::Change { topic: name, config: &self.config, said, before, after, step };
        for (index, view) in after.view.groups.iter().enumerate() {
            let Some(group) = self.groups.get_mut(&view.name) else { continue };
            group.check(index, &change, |offset| self.limits.key(offset), compared)?;
        }
        self.limits.check(&change, compared)
    }
}

/// Returns true for the commands of publishers and consumers whose effect on a delivery follows
/// from their results alone.
fn is_routine(command: &EventsCommand) -> bool {
    use EventsCommand as C;
    matches!(
        command,
        C::Publish { .. }
            | C::Forward { .. }
            | C::Occur { .. }
            | C::Cancel { .. }
            | C::Reschedule { .. }
            | C::Attach { .. }
            | C::Claim { .. }
            | C::Settle { .. }
    )
}

pub(super) fn topic_of(command: &EventsCommand) -> &String {
    use EventsCommand as C;
    match command {
        C::Open { topic, .. }
        | C::Publish { topic, .. }
        | C::Cancel { topic, .. }
        | C::Reschedule { topic, .. }
        | C::Recur { topic, .. }
        | C::Occur { topic, .. }
        | C::Pause { topic, .. }
        | C::Forget { topic, .. }
        | C::MakeGroup { topic, .. }
        | C::Attach { topic, .. }
        | C::Claim { topic, .. }
        | C::Settle { topic, .. }
        | C::Detach { topic, .. }
        | C::Redrive { topic, .. }
        | C::Retain { topic, .. }
        | C::Discard { topic, .. }
        | C::PauseGroup { topic, .. }
        | C::Seek { topic, .. }
        | C::AlterGroup { topic, .. }
        | C::DeleteGroup { topic, .. }
        | C::Close { topic, .. }
        | C::Restore { topic, .. }
        | C::Forward { topic, .. }
        | C::Remember { topic, .. }
        | C::Carry { topic, .. } => topic,
    }
}

/// A function that queries one state of a partition.
type Ask<'a> = &'a dyn Fn(EventsQuery) -> EventsView;
