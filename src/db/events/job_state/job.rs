//! The options of an event as a partition stores them.

use alloc::boxed::Box;
use core::num::NonZeroU64;

use crate::events::api::jobs::{JobOptions, PRIORITY_LOWEST};
use crate::events::api::tasks::Step;
use crate::events::name::ordering_hash;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, Timestamp};

/// The options of an event. The default stands for an event that has none.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Job {
    pub lane: Lane,
    /// Boxed, because many events have only a lane.
    pub terms: Option<Box<Terms>>,
    /// A hash of the task's name. `None` before schema 4.
    pub task: Option<NonZeroU64>,
    /// True for the call of a task that has a priority of its own, even the default one.
    pub has_priority: bool,
    pub step: Option<Box<KeyedStep>>,
}

/// A step, with the hash of its event's ordering key.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct KeyedStep {
    pub step: Step,
    pub key: u64,
}

/// The events of one flow that have one priority.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Lane {
    /// A hash of the flow's key, or 0 for none. Flows whose hashes collide are one flow.
    pub flow: u64,
    /// From 0, the most urgent, to below [`PRIORITY_LOWEST`].
    pub level: u8,
}

/// The options of an event other than its lane. See [`JobOptions`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Terms {
    pub attempts_max: Option<u32>,
    pub backoff: Option<Nanos>,
    pub backoff_max: Option<Nanos>,
    pub jitter_percent: Option<u8>,
    pub timeout: Option<Nanos>,
    /// A hash of the key.
    pub singleton: Option<u64>,
    /// The time at which the first of the events was accepted that this one has replaced.
    pub debounced_since: Option<Timestamp>,
}

impl Default for Lane {
    fn default() -> Self {
        Self { flow: 0, level: PRIORITY_LOWEST / 2 }
    }
}

impl Job {
    pub(in crate::events) fn of(options: &JobOptions) -> Self {
        let JobOptions { priority, attempts_max, backoff, backoff_max, jitter_percent, timeout, .. } =
            *options;
        let level = priority.map_or(Lane::default().level, |priority| priority.clamp(1, PRIORITY_LOWEST) - 1);
        let singleton = (!options.singleton.is_empty()).then(|| ordering_hash(options.singleton.as_bytes()));
        let terms = Terms {
            attempts_max,
            backoff,
            backoff_max,
            jitter_percent,
            timeout,
            singleton,
            debounced_since: None,
        };
        Self {
            lane: Lane { flow: flow_hash(&options.flow), level },
            terms: (terms != Terms::default()).then(|| Box::new(terms)),
            task: None,
            has_priority: false,
            step: None,
        }
    }

    pub(in crate::events) fn terms(&self) -> Terms {
        self.terms.as_deref().copied().unwrap_or_default()
    }

    pub(in crate::events) fn set_debounced_since(&mut self, since: Timestamp) {
        self.terms.get_or_insert_default().debounced_since = Some(since);
    }
}

/// Returns the hash by which partitions know a flow.
pub fn flow_hash(flow: &str) -> u64 {
    if flow.is_empty() { 0 } else { ordering_hash(flow.as_bytes()) }
}

/// Returns the hash of a task. It differs from that of a flow with the same name, because both key the same maps.
pub(in crate::events) fn task_hash(task: &str) -> NonZeroU64 {
    NonZeroU64::new(ordering_hash(task.as_bytes()).rotate_left(1)).unwrap_or(NonZeroU64::MIN)
}
