//! Skips an event while an earlier one with its singleton key is unfinished.
//!
//! Each consumer group is judged by its own deliveries, so one that is idle or failing holds back no other. An event that
//! all groups would skip never becomes ready.

use alloc::vec::Vec;

use super::{Partition, due_ms};
use crate::events::group::{Moment, delivery_status};
use crate::events::in_place::EventInPlace;
use crate::events::job_state::Job;
use crate::events::schedule::at_ms;
use crate::events::status::EventStatus;
use crate::model::Feature;

/// The verdict on an event that is due.
pub(super) enum Overlap {
    None,
    /// These consumer groups skip it, because of these earlier events.
    Partial {
        groups: Vec<u32>,
        unfinished: Vec<u64>,
    },
    Whole,
}

impl Partition {
    pub(super) fn overlap_of(&self, job: &Job) -> Overlap {
        let Some(key) = job.terms().singleton else { return Overlap::None };
        let unfinished: Vec<u64> =
            self.jobs.singletons_of(key).filter(|seq| self.is_unfinished(*seq)).collect();
        if unfinished.is_empty() {
            return Overlap::None;
        }
        if !self.schema.has(Feature::SafeDefaults) {
            return Overlap::Whole;
        }
        let events: Vec<_> =
            unfinished.iter().filter_map(|seq| Some((*seq, self.backlog.get(*seq)?))).collect();
        let busy = self.present().filter(|(_, group)| {
            events.iter().any(|(seq, ready)| !delivery_status(group, *seq, ready).is_final())
        });
        let groups: Vec<u32> = busy.map(|(number, _)| number).collect();
        if groups.len() == self.present().count() {
            Overlap::Whole
        } else {
            Overlap::Partial { groups, unfinished }
        }
    }

    /// Records the options of an event that has just become ready, and finishes it for the groups that skip it.
    pub(super) fn begin_job(&mut self, seq: u64, job: Job, overlap: Overlap, moment: Moment) {
        let key = job.terms().singleton;
        self.jobs.make_ready(seq, job);
        let Some(key) = key else { return };
        let Overlap::Partial { groups, unfinished } = overlap else {
            self.jobs.earlier_singletons.remove(&key);
            return;
        };
        self.jobs.earlier_singletons.insert(key, unfinished);
        for number in groups {
            let group = self.groups.get_mut(&number).expect("the group was just listed");
            if let Some(ended) = group.restore_ending(seq, None) {
                self.note_outcome(number, seq, EventStatus::Skipped);
                self.settled(&ended, moment.now);
            }
        }
    }

    /// Keeps a restored event that is due from being skipped. The old cluster may have begun to deliver it.
    pub(super) fn spare_restored(&mut self, event: &EventInPlace<'_>, moment: Moment) {
        if let Some(key) = event.job.options.as_ref().and_then(|options| Job::of(options).terms().singleton)
            && at_ms(due_ms(event.due, moment)) <= moment.now
        {
            self.jobs.singletons.remove(&key);
            self.jobs.earlier_singletons.remove(&key);
        }
    }
}
