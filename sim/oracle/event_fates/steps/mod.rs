//! Checks the change that each log entry makes to a topic, from both sides.
//!
//! The periodic audits show that nothing forbidden has happened. These checks also show that each
//! timeout, backoff, limit and retention rule acts exactly when the commands in the log say that it
//! should. Expected values come from those commands and from the previous, already checked, state.

mod acts;
mod bounds;
mod deliveries;
mod jobs;
mod limits;
mod picture;
pub(super) mod ranges;
mod turns;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Timestamp;
use chronon_db::events::{
    EventsCommand, EventsQuery, EventsView, LogId, SettleNotes, Succession, TopicConfig,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::broken::Broken;
use crate::oracle::decode::events::{is_about_jobs, partition_of};
use crate::oracle::time_step::StepBack;
use crate::workload::variants::elementary;
pub(super) use acts::{Act, Effect, Said};
use bounds::Bounds;
use deliveries::Group;
use jobs::Notices;
use limits::Limits;
pub(super) use limits::{event_bytes, refusal};
use picture::Picture;
pub(super) use picture::Step;

/// The step-by-step model of all topics in one partition.
#[derive(Clone, Default)]
pub(super) struct Steps {
    topics: SortedMap<PartitionName, Topic>,
    /// The commands of the current entry, by topic.
    acts: SortedMap<PartitionName, Vec<Act>>,
    /// The sizes of optional fields that the current entry accepted, by topic and offset.
    field_bytes: SortedMap<PartitionName, SortedMap<u64, u64>>,
    /// True once an entry had more timers than it may fire. The model cannot tell which did.
    is_blind: bool,
}

#[derive(Clone, Default)]
struct Topic {
    id: u32,
    config: TopicConfig,
    groups: SortedMap<String, Group>,
    limits: Limits,
    /// The highest position below which its log was truncated.
    floor: u64,
    held_from: Option<u64>,
    bounds: Option<Bounds>,
    notices: Notices,
    /// A deleted consumer group may have finished an event that no present one has.
    has_had_groups: bool,
    before: Option<Picture>,
}

impl Steps {
    /// Records a command of the current entry.
    pub(super) fn command(&mut self, (mut command, result): Said, field_sizes: &[(usize, u64)]) {
        let topic = partition_of(&mut command);
        let said = |command, result| Act::Said(Box::new((command, result)));
        let acts = match result {
            Ok(answer) if is_about_jobs(&command) => vec![Act::Job(Box::new((command, answer)))],
            Ok(answer) => {
                let steps = elementary(command, answer).into_iter();
                steps.map(|(command, answer)| said(command, Ok(answer))).collect()
            }
            Err(error) if is_refusal_judged(&command) => vec![said(command, Err(error))],
            Err(_) => Vec::new(),
        };
        self.record(acts.into_iter().map(|act| (topic.clone(), act)).collect(), field_sizes);
    }

    /// Records the effects of a command of the current entry, by topic.
    pub(super) fn record(&mut self, acts: Vec<(PartitionName, Act)>, field_sizes: &[(usize, u64)]) {
        for (topic, act) in acts {
            for (item, bytes) in field_sizes {
                if let Some(offset) = act.said().and_then(|said| limits::accepted_offset(said, *item)) {
                    self.field_bytes.entry(topic.clone()).or_default().insert(offset, *bytes);
                }
            }
            self.acts.entry(topic).or_default().push(act);
        }
    }

    /// Returns the number of message ids of each topic.
    pub(super) fn ids(&self) -> impl Iterator<Item = (&PartitionName, u64)> {
        self.topics.iter().filter_map(|(name, topic)| Some((name, topic.before.as_ref()?.view.ids)))
    }

    /// Checks the entry whose commands were recorded.
    pub(super) fn entry(&mut self, step: &Step<'_>, compared: &mut Compared) -> Result<(), Broken> {
        let mut acts = std::mem::take(&mut self.acts);
        let mut field_bytes = std::mem::take(&mut self.field_bytes);
        self.is_blind |= step.wakes && step.is_timer_due;
        if step.wakes {
            for name in self.topics.keys() {
                acts.entry(name.clone()).or_default();
            }
        }
        for (name, acts) in &acts {
            let acts = self.open_and_close(name, acts);
            let Some(topic) = self.topics.get_mut(name) else { continue };
            let Some(after) = Picture::take(name, step) else { continue };
            topic.limits.field_bytes = field_bytes.remove(name).unwrap_or_default();
            let previous = topic.before.take();
            if !self.is_blind {
                topic.check(name, acts, (previous.as_ref(), &after), step, compared)?;
            }
            topic.before = Some(after);
        }
        Ok(())
    }

    /// Creates and deletes a topic. Returns the commands that concern its last generation.
    fn open_and_close<'a>(&mut self, name: &PartitionName, acts: &'a [Act]) -> &'a [Act] {
        let mut from = 0;
        for (index, act) in acts.iter().enumerate() {
            match act.said() {
                Some((EventsCommand::Open { config, id, .. }, Ok(_))) if !self.topics.contains_key(name) => {
                    let topic = Topic { id: *id, config: config.clone(), ..Topic::default() };
                    self.topics.insert(name.clone(), topic);
                    from = index;
                }
                Some((EventsCommand::Close { id, .. }, Ok(_))) => {
                    self.topics.retain(|other, topic| other != name || topic.id != *id);
                }
                _ => {}
            }
        }
        &acts[from..]
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for topic in self.topics.values_mut() {
            topic.groups.values_mut().for_each(|group| group.step_back(step));
            if let Some(before) = &mut topic.before {
                before.rows.iter_mut().for_each(|row| row.at = row.at.min(Timestamp::from_nanos(step.to)));
                before.states.iter_mut().flatten().for_each(|state| step.shift_delivery(state));
            }
        }
    }
}

impl Topic {
    fn check(
        &mut self,
        name: &PartitionName,
        acts: &[Act],
        (previous, after): (Option<&Picture>, &Picture),
        step: &Step<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        // The states between the commands of an entry are not visible, and after an operator's
        // command they matter.
        let is_clear = acts.len() <= 1 || acts.iter().all(Act::is_routine);
        let before = previous.filter(|before| is_clear && before.is_whole && after.is_whole);
        let scheduled = previous.filter(|_| acts.len() == 1).map(|before| before.view.scheduled);
        for act in acts {
            let Some(said) = act.said() else {
                let first_seq = previous.map_or(0, |before| before.view.first_seq);
                self.bounds.get_or_insert(Bounds::new(first_seq));
                if let Some(job) = act.job() {
                    self.job_command(job, (&step.topics[name], acts.len() == 1), step);
                }
                for effect in act.effects() {
                    match effect {
                        Effect::Admitted { arrival, bytes } => self.limits.admit(arrival, *bytes),
                        Effect::Truncated { below, .. } => self.floor = self.floor.max(*below),
                        Effect::Aborted { seq } => self.cancel(*seq),
                        Effect::Held { from } => self.held_from = *from,
                        _ => deliveries::effect(&mut self.groups, effect, step.now),
                    }
                }
                continue;
            };
            if let (EventsCommand::Open { config, .. }, Ok(_)) = said
                && self.config.revision < config.revision
            {
                self.config = config.clone();
            }
            ranges::check(said, |group| self.groups.contains_key(group))?;
            self.limits.command(said, (&self.config, scheduled), step.now, compared)?;
            let before = before.filter(|_| acts.len() == 1);
            deliveries::command(&mut self.groups, said, before, step, compared)?;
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
        let config = &self.config.clone();
        let change = picture::Change {
            topic: name,
            config,
            floor: self.floor,
            held_from: self.held_from,
            acts,
            before,
            after,
            step,
        };
        for (index, view) in after.view.groups.iter().enumerate() {
            let Some(group) = self.groups.get_mut(&view.name) else { continue };
            group.check(index, &change, |offset| self.limits.key(offset), compared)?;
        }
        self.check_jobs(&change, compared)?;
        self.limits.check(&change, compared)?;
        let Some(bounds) = &mut self.bounds else { return Ok(()) };
        bounds.check((step.log_start)(LogId { topic: name.clone(), id: self.id }), &change, compared)
    }
}

/// Returns true for an elementary command without the options whose ranges and conditions the model lacks.
fn is_refusal_judged(command: &EventsCommand) -> bool {
    use EventsCommand as C;
    match command {
        C::Settle { notes, .. } => *notes == SettleNotes::default(),
        C::Recur { succession, .. } => *succession == Succession::Resumes,
        C::Cancel { .. }
        | C::Reschedule { .. }
        | C::Replace { .. }
        | C::Declare(_)
        | C::Inherit { .. }
        | C::Fence { .. }
        | C::NoteStale { .. } => false,
        _ => !is_about_jobs(command),
    }
}

/// A function that queries one state of a partition.
type Ask<'a> = &'a dyn Fn(EventsQuery) -> EventsView;
