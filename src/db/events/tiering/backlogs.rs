//! Declares the retained events on disk that one entry needs.
//!
//! Grants, retention and the retirement of a group walk the ready sequence, so an entry admits a *window* ahead of
//! each. A walk that still meets an event on disk stops there, and a wake-up continues it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::agenda::Alarm;
use crate::events::api::command::EventsCommand;
use crate::events::api::job_values::EventPlace;
use crate::events::api::values::{Disposition, GrantId, GroupOptions, Holder, Settlement, Start};
use crate::events::backlog::Stage;
use crate::events::backlog::cold::PAGE_EVENTS;
use crate::events::bounds::Bounds;
use crate::events::format::Content;
use crate::events::group::{Endings, Group, SORTED_MAX};
use crate::events::job_state::Lanes;
use crate::events::log_state::Owner;
use crate::events::partition::Partition;
use crate::events::partition::jobs::SCANNED_MAX;
use crate::events::partition::retention::EVENTS_AT_ONCE;
use crate::events::{ALARMS_MAX, BATCH_MAX, EventsState};
use crate::model::Feature;
use chronon_core::kernel::runs::Needs;
use chronon_core::types::{Timestamp, u64_of, usize_of};

/// The partitions with retained events on disk that an entry touches.
pub(super) struct BacklogUses<'a> {
    state: &'a EventsState,
    /// By partition number.
    uses: BTreeMap<u32, BacklogUse>,
}

/// Upper bounds on the effect of an entry on one partition.
#[derive(Debug, Default)]
pub(super) struct BacklogUse {
    /// The events that it names by sequence number.
    seqs: BTreeSet<u64>,
    /// The events that it may settle, expire or cancel. Each frees a credit or is passed over, and may end.
    finished: u64,
    /// The scheduled events that it may make ready. Those that have expired end at once.
    fired: u64,
    /// The credits that it adds, by consumer group.
    credits: BTreeMap<String, u64>,
    /// The groups that it creates if they are missing.
    joined: Vec<(String, Start)>,
    /// The groups that it deletes, or moves to this position.
    retired: Vec<(String, Option<Start>)>,
    /// The events that an operator may remove.
    removed: u64,
    /// The aborted records that it removes.
    aborted: Vec<Window>,
    /// The groups with a reservation, each with the highest offset that it searches for.
    searched: Vec<(String, u64)>,
    /// It may change the retention, or resume a group.
    is_unpredictable: bool,
    /// It removes the events in `seqs`, whatever their age.
    compacts: bool,
    pub endings: Endings,
    /// It may end other deliveries than those in `endings`, or change their limits.
    has_other_endings: bool,
    may_add_lanes: bool,
    pub is_wakeup: bool,
}

/// The first events of one stage from a sequence number on.
#[derive(Clone, Copy, Debug)]
struct Window {
    stage: Stage,
    from: u64,
    count: u64,
}

impl EventsState {
    /// Returns the events of a partition that wait in memory for retention. All partitions together keep few.
    pub(super) fn retention_ahead(&self) -> u64 {
        (WINDOWS_EVENTS_MAX / u64_of(self.partitions.len().max(1)))
            .clamp(WINDOW_EVENTS_MIN, RETENTION_AHEAD_MAX)
    }
}

impl<'a> BacklogUses<'a> {
    pub(super) fn new(state: &'a EventsState) -> Self {
        Self { state, uses: BTreeMap::new() }
    }

    pub(super) fn add_wakeup(&mut self, now: Timestamp) {
        let mut timers_left = WINDOWS_EVENTS_MAX / 2;
        for alarm in self.state.agenda.due(now).take(usize_of(ALARMS_MAX.into())) {
            let Some(partition) = self.state.partitions.get(&alarm.topic()) else { continue };
            let Some(effect) = self.effect_on(Some(partition)) else { continue };
            effect.add_alarm(partition, alarm);
            // The alarm of an event on disk also stands for the later timers there.
            let timers = match alarm {
                Alarm::Expires { seq, .. } if partition.backlog.cold.contains(seq) => {
                    &partition.backlog.cold.expiries
                }
                Alarm::BackoffEnded { group, seq, .. } if partition.backlog.cold.contains(seq) => {
                    partition.groups[&group].cold_backoffs()
                }
                _ => continue,
            };
            let count = timers_left.clamp(WINDOW_EVENTS_MIN, ALARMS_MAX.into());
            for timer in timers.iter().take_while(|timer| timer.time() <= now).take(usize_of(count)) {
                effect.seqs.insert(timer.seq);
                effect.finished += 1;
                timers_left = timers_left.saturating_sub(1);
            }
        }
    }

    /// `has_jobs` tells whether the command's events have options.
    pub(super) fn add_command(&mut self, content: &mut Content<'_>, has_jobs: bool) {
        let state = self.state;
        match &*content {
            Content::Other(EventsCommand::Stage { parts, .. }) => {
                for part in parts {
                    let Some(effect) = self.effect_on(state.partition_of(&part.log.topic)) else { continue };
                    effect.finish_others(u64_of(part.acks.len()));
                    effect.may_add_lanes |= has_jobs;
                }
            }
            Content::Other(EventsCommand::Resolve { decisions, .. }) => {
                for &(transaction, commits) in decisions {
                    let numbers = state.transactions.partitions(transaction);
                    for partition in numbers.filter_map(|number| state.partitions.get(number)) {
                        let Some(effect) = self.effect_on(Some(partition)) else { continue };
                        effect.finish_others(u64_of(partition.log.acks.len()));
                        if !commits {
                            effect.remove_records(partition, Owner::Transaction(transaction));
                        }
                    }
                }
            }
            _ => {
                let partition = content.partition().and_then(|topic| state.partition_of(topic));
                if let Some((effect, partition)) = self.effect_on(partition).zip(partition) {
                    effect.may_add_lanes |= has_jobs;
                    if let Content::Other(command) = content {
                        effect.add(partition, command);
                    }
                }
            }
        }
    }

    pub(super) fn declare(self, now: Timestamp, needs: &mut Needs) {
        let retention_ahead = self.state.retention_ahead();
        let mut windows = Vec::new();
        let mut fronts = Vec::new();
        for (number, effect) in &self.uses {
            let partition = self.state.partitions.get(number).expect("it was just found");
            partition.declare_seqs(effect.seqs.iter().copied(), needs);
            partition.declare_seqs(partition.late_seqs(effect), needs);
            partition.declare_whole_walks(effect, needs);
            let retention = partition.retention_windows(effect, retention_ahead, now);
            // An event that retention expires frees a credit or is passed over, too.
            let may_expire = retention.iter().any(|window| window.stage == Stage::Unended)
                || partition.may_end_deliveries_in_memory(now);
            let finished = effect.finished + effect.removed + if may_expire { retention_ahead } else { 0 };
            let of_groups = partition.group_windows(effect, finished, needs);
            windows.extend(retention.into_iter().chain(of_groups).map(|window| (partition, window)));
            windows.extend(effect.aborted.iter().map(|window| (partition, *window)));
            fronts.push((partition, partition.cold_fronts(effect, finished, now)));
        }
        let share = usize_of(share_of(fronts.iter().map(|(_, fronts)| fronts.len()).sum()));
        for (partition, fronts) in fronts {
            let seqs: BTreeSet<u64> =
                fronts.into_iter().flat_map(|front| front.into_iter().take(share)).collect();
            partition.declare_seqs(seqs.into_iter(), needs);
        }
        let share = share_of(windows.len());
        for (partition, Window { stage, from, count }) in windows {
            partition.declare_stage(stage, from..=u64::MAX, count.min(share), needs);
        }
    }

    fn effect_on(&mut self, partition: Option<&Partition>) -> Option<&mut BacklogUse> {
        let partition = partition.filter(|partition| !partition.backlog.cold.is_empty())?;
        Some(self.uses.entry(partition.number).or_default())
    }
}

impl BacklogUse {
    /// Returns true if the entry may do more to a queue than take from its front and follow `endings`.
    pub(super) fn is_irregular(&self) -> bool {
        self.has_other_endings || self.is_unpredictable || self.removed > 0 || !self.retired.is_empty()
    }

    pub(super) fn new_credits(&self, group: &str) -> u64 {
        self.credits.get(group).copied().unwrap_or_default()
    }

    /// Returns true if the group may release events in its retirement.
    pub(super) fn releases(&self, group: &Group) -> bool {
        if group.retiring() { self.is_wakeup } else { self.retires(&group.head.name) }
    }

    /// Returns true if a compaction or an abort may remove this record, whatever its age.
    fn may_remove_record(&self, seq: u64) -> bool {
        self.compacts && self.seqs.contains(&seq) || self.aborted.iter().any(|window| window.from <= seq)
    }

    fn add_alarm(&mut self, partition: &Partition, alarm: Alarm) {
        self.is_wakeup = true;
        self.finished += 1;
        match alarm {
            Alarm::Unsettled { seq, .. } => _ = self.endings.deliveries.insert(seq),
            Alarm::Paced { flow, .. } => self.endings.paced_flows.extend(flow),
            Alarm::LeaseExpired { group, member, .. } => {
                for seq in partition.groups[&group].in_flight_of(member, GrantId::default()) {
                    self.endings.deliveries.insert(seq);
                    self.finished += 1;
                }
            }
            Alarm::Retain { .. } => self.remove_records(partition, Owner::Aborted),
            Alarm::Expires { .. } => self.has_other_endings = true,
            Alarm::Due { .. } => self.fired = partition.schedule.len().min(ALARMS_MAX.into()),
            Alarm::BackoffEnded { .. } | Alarm::Grant { .. } | Alarm::Plan { .. } | Alarm::Close { .. } => {}
        }
    }

    fn settle(&mut self, settlement: &Settlement) {
        self.finished += 1;
        if settlement.disposition != Disposition::InProgress {
            self.endings.deliveries.insert(settlement.seq);
        }
    }

    fn remove_records(&mut self, partition: &Partition, owner: Owner) {
        let stretches = partition.log.uncommitted.of(owner).take(usize_of(EVENTS_AT_ONCE));
        if let Some(seqs) = stretches.reduce(|first, later| first.start..later.end) {
            let count = (seqs.end - seqs.start).min(EVENTS_AT_ONCE);
            self.aborted.extend(Stage::ALL.map(|stage| Window { stage, from: seqs.start, count }));
            self.finished += count;
        }
    }

    fn finish_others(&mut self, count: u64) {
        self.finished += count;
        self.has_other_endings |= count > 0;
    }

    fn add(&mut self, partition: &Partition, command: &EventsCommand) {
        match command {
            EventsCommand::Attach { group, options, credits: count, .. }
            | EventsCommand::Claim { group, options, count, .. } => self.join(group, options, *count),
            EventsCommand::MakeGroup { group, options, .. } => self.join(group, options, 0),
            EventsCommand::Settle { settlements, .. } => {
                settlements.iter().for_each(|settlement| self.settle(settlement))
            }
            EventsCommand::Detach { group, member, .. } => {
                self.has_other_endings = true;
                if let Ok(number) = partition.group_named(group) {
                    let in_flight = partition.groups[&number].in_flight_of(*member, GrantId::default());
                    self.finished += u64_of(in_flight.count());
                }
            }
            EventsCommand::Redrive { letters, .. } => self.seqs.extend(letters),
            EventsCommand::Discard { letters, .. } => {
                self.seqs.extend(letters);
                self.finished += u64_of(letters.len());
            }
            EventsCommand::Restore { events, .. } => self.finish_others(u64_of(events.len())),
            EventsCommand::Carry { events, ended, .. } => {
                self.seqs.extend(ended);
                self.seqs.extend(events.iter().filter_map(|carried| match carried.holder {
                    Holder::Ready { seq } => Some(seq),
                    Holder::Recurring { .. } | Holder::Scheduled { .. } => None,
                }));
                self.finished += u64_of(ended.len());
            }
            EventsCommand::Retain { .. } => self.removed += BATCH_MAX,
            EventsCommand::Seek { group, to, .. } => self.retired.push((group.clone(), Some(*to))),
            EventsCommand::DeleteGroup { group, .. } => self.retired.push((group.clone(), None)),
            EventsCommand::Open { .. } | EventsCommand::PauseGroup { .. } => self.is_unpredictable = true,
            EventsCommand::Inherit { groups, .. } => {
                groups.iter().for_each(|group| self.join(&group.name, &group.options, 0));
            }
            EventsCommand::CancelUnfinished { .. } => self.finish_others(EVENTS_OF_A_NAME),
            EventsCommand::CancelAt { places, .. } => {
                self.finish_others(u64_of(places.len()));
                self.seqs.extend(places.iter().filter_map(|place| match *place {
                    EventPlace::Ready(seq) => Some(seq),
                    EventPlace::Scheduled { .. } => None,
                }));
            }
            EventsCommand::Limit { .. }
            | EventsCommand::MovePortions { .. }
            | EventsCommand::DeclareTasks { .. } => {
                self.may_add_lanes = true;
                self.has_other_endings = true;
            }
            EventsCommand::Reserve { group, offsets, .. } => {
                self.has_other_endings = true;
                self.searched.extend(offsets.iter().max().map(|offset| (group.clone(), *offset)));
            }
            EventsCommand::Compact { superseded, tombstones, .. } => {
                self.compacts = true;
                self.seqs.extend(superseded.iter().chain(tombstones));
                self.finish_others(u64_of(superseded.len() + tombstones.len()));
            }
            EventsCommand::RestoreLog { events, .. } => self.finish_others(u64_of(events.len())),
            EventsCommand::Truncate { .. } | EventsCommand::Hold { .. } => self.is_unpredictable = true,
            EventsCommand::Close { .. }
            | EventsCommand::Fence { .. }
            | EventsCommand::BoundLostTopics { .. }
            | EventsCommand::Publish { .. }
            | EventsCommand::Forward { .. }
            | EventsCommand::Replace { .. }
            | EventsCommand::Cancel { .. }
            | EventsCommand::CancelHolder { .. }
            | EventsCommand::Reschedule { .. }
            | EventsCommand::RescheduleHolder { .. }
            | EventsCommand::Declare(_)
            | EventsCommand::Recur { .. }
            | EventsCommand::Occur { .. }
            | EventsCommand::Pause { .. }
            | EventsCommand::Forget { .. }
            | EventsCommand::AlterGroup { .. }
            | EventsCommand::NoteStale { .. }
            | EventsCommand::NoticePause { .. }
            | EventsCommand::Noticed { .. }
            | EventsCommand::Append { .. }
            | EventsCommand::Stage { .. }
            | EventsCommand::Seal(_)
            | EventsCommand::Resolve { .. }
            | EventsCommand::Cleaned { .. }
            | EventsCommand::Readmit { .. }
            | EventsCommand::History(_)
            | EventsCommand::Remember { .. }
            | EventsCommand::RestoreSavings { .. }
            | EventsCommand::RestoreNotices { .. }
            | EventsCommand::RestoreResults { .. } => {}
        }
    }

    fn join(&mut self, group: &str, options: &GroupOptions, credits: u32) {
        *self.credits.entry(group.into()).or_default() += u64::from(credits);
        self.joined.push((group.into(), options.start));
    }

    fn retires(&self, name: &str) -> bool {
        self.retired.iter().any(|(retired, _)| retired == name)
    }
}

impl Partition {
    /// Declares the walks that no wake-up continues.
    fn declare_whole_walks(&self, effect: &BacklogUse, needs: &mut Needs) {
        if effect.removed > 0 {
            let count = effect.removed + effect.finished + EVENTS_AT_ONCE;
            Stage::ALL.into_iter().for_each(|stage| self.declare_stage(stage, 0..=u64::MAX, count, needs));
        }
        for (name, offset) in &effect.searched {
            let from = self.present_group(name).map_or(0, Group::first_unfinished);
            // A restore adds ready events in the order of their offsets, unless their time has yet to come.
            let earlier_count = self.backlog.kept().saturating_sub(self.backlog.next_seq() - from);
            let count = offset.saturating_sub(earlier_count).saturating_add(BATCH_MAX);
            self.declare_window(from, count.min(u64_of(SCANNED_MAX)), needs);
        }
    }

    fn retention_windows(&self, effect: &BacklogUse, ahead: u64, now: Timestamp) -> Vec<Window> {
        let is_retiring = effect.is_wakeup && self.groups.values().any(Group::retiring);
        let is_unpredictable = effect.is_unpredictable || is_retiring || !effect.retired.is_empty();
        let bounds = self.retention_bounds(now);
        let count = effect.finished
            + if self.awaits_disk(&bounds) && effect.is_wakeup { EVENTS_AT_ONCE } else { ahead };
        let bytes = self.bytes_after_an_entry();
        let may_reach = |stage: &Stage| {
            let Some((seq, ready)) = self.backlog.cold.first_of(*stage) else { return false };
            let born_at = self.backlog.born_at(&bounds, seq, &ready);
            // A record with a late timestamp may have kept retention from older ones behind it.
            let is_unpredictable =
                is_unpredictable || effect.may_remove_record(seq) && bounds.since.is_some();
            match stage {
                Stage::Unended => {
                    // A dead letter from before a seek may end, and no group protects the events behind it.
                    // A native group may also settle an event that only a share group then waits for.
                    let may_uncover = effect.finished > 0
                        && (self.has_share_group()
                            || self.groups.values().all(|group| seq < group.head.start));
                    let may_go =
                        (self.may_expire(seq) || may_uncover) && bounds.is_exceeded_by(seq, born_at, bytes);
                    (is_unpredictable || may_go) && self.backlog.lacks(*stage, 0, count)
                }
                Stage::Ended => {
                    let ended = self.backlog.ended_count()
                        + effect.finished
                        + effect.fired
                        + self.expiring_count(&bounds, bytes, ahead);
                    (is_unpredictable || bounds.evicts(seq, born_at, ended, bytes))
                        && self.backlog.lacks_ended(count)
                }
            }
        };
        Stage::ALL.into_iter().filter(may_reach).map(|stage| Window { stage, from: 0, count }).collect()
    }

    /// Returns true if retention may free credits without any event on disk. Schema 3 admits nothing for those credits,
    /// and its replicas must agree on the entry that grants.
    fn may_end_deliveries_in_memory(&self, now: Timestamp) -> bool {
        self.schema.has(Feature::SafeDefaults)
            && (self.config.expires_unsettled || self.has_share_group())
            && self.expiring_count(&self.retention_bounds(now), self.bytes_after_an_entry(), 1) > 0
    }

    /// Returns about as many events as retention may end, which can then displace older ones.
    fn expiring_count(&self, bounds: &Bounds, bytes: u64, ahead: u64) -> u64 {
        let first = self.backlog.first();
        if first.is_some_and(|(seq, ready)| {
            bounds.is_exceeded_by(seq, self.backlog.born_at(bounds, seq, &ready), bytes)
        }) {
            ahead
        } else {
            0
        }
    }

    /// Also declares the pages that a start at a time searches.
    fn group_windows(&self, effect: &BacklogUse, finished: u64, needs: &mut Needs) -> Vec<Window> {
        let mut walks = Vec::new();
        for group in self.groups.values() {
            if effect.releases(group) {
                walks.push((group.head.start, BATCH_MAX + finished));
            }
            if self.may_grant(effect, group) {
                let credits = group.gain(effect.new_credits(&group.head.name), finished);
                walks.push((group.head.next, self.grant_window(group, credits, self.may_sort(effect))));
                if effect.is_wakeup {
                    walks.extend(group.reviews_from().map(|from| (from, SORTED_MAX.into())));
                }
            }
        }
        let created = effect
            .joined
            .iter()
            .filter(|(name, _)| self.present_group(name).is_none() || effect.retires(name));
        let moved = effect.retired.iter().filter_map(|(name, to)| Some((name, (*to)?)));
        for (name, start) in created.map(|(name, start)| (name, *start)).chain(moved) {
            let from = match start {
                Start::Since(at) => self.declare_time(at, needs),
                Start::Earliest | Start::Latest | Start::At(_) => self.place_of(start),
            };
            let credits = effect.new_credits(name) + self.present_group(name).map_or(0, Group::credits);
            walks.push((from, u64::from(SORTED_MAX) + 2 * PAGE_EVENTS + credits + finished));
        }
        let windows =
            walks.into_iter().flat_map(|(from, count)| Stage::ALL.map(|stage| Window { stage, from, count }));
        windows.filter(|window| self.backlog.lacks(window.stage, window.from, window.count)).collect()
    }

    pub(super) fn may_grant(&self, effect: &BacklogUse, group: &Group) -> bool {
        let is_paused = self.config.is_paused || group.head.is_paused;
        !group.retiring() && (!is_paused || effect.is_unpredictable)
    }

    pub(super) fn may_sort(&self, effect: &BacklogUse) -> bool {
        effect.may_add_lanes || self.jobs.head.lanes != Lanes::Unused
    }

    pub(super) fn present_group(&self, name: &str) -> Option<&Group> {
        self.present().map(|(_, group)| group).find(|group| group.head.name == name)
    }
}

/// Returns the events that each of this many windows may admit.
fn share_of(window_count: usize) -> u64 {
    (WINDOWS_EVENTS_MAX / u64_of(window_count.max(1))).max(WINDOW_EVENTS_MIN)
}

/// The windows of one entry share this many events, and so do the fronts of its queues.
const WINDOWS_EVENTS_MAX: u64 = 65_536;
const WINDOW_EVENTS_MIN: u64 = 16;
const RETENTION_AHEAD_MAX: u64 = 1024;
/// Few names have more unfinished events.
const EVENTS_OF_A_NAME: u64 = 16;
