//! The options that workers declare for the calls of their tasks.

use alloc::collections::BTreeSet;
use alloc::string::String;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::jobs::{BadOption, JobOptions, KEY_BYTES_MAX, require};

/// The priority and the flow that a consumer group gives to the calls of a task that have none of their own.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DeclaredTask {
    /// The task.
    pub name: String,
    /// As in [`JobOptions`].
    pub priority: Option<u8>,
    /// As in [`JobOptions`].
    pub flow: String,
}

impl DeclaredTask {
    /// Validates the tasks of one consumer group.
    ///
    /// # Errors
    /// The first value that is out of its range.
    pub fn check_all(tasks: &[Self]) -> Result<(), BadOption> {
        require(tasks.len() <= DECLARED_TASKS_MAX, "tasks", "at most 1,000")?;
        let mut names = BTreeSet::new();
        for task in tasks {
            require((1..=KEY_BYTES_MAX).contains(&task.name.len()), "tasks", "named by 1 to 255 bytes")?;
            require(names.insert(&task.name), "tasks", "named once each")?;
            task.options().check()?;
        }
        Ok(())
    }

    pub(in crate::events) fn options(&self) -> JobOptions {
        JobOptions { priority: self.priority, flow: self.flow.clone(), ..JobOptions::default() }
    }
}

const DECLARED_TASKS_MAX: usize = 1000;
