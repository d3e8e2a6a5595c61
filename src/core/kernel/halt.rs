//! Types for catching an application's panic and describing the halted replica that results.

use alloc::string::String;
use core::fmt;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Op;

/// The position of an event in a group's log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct EventPlace {
    /// The entry that holds the event.
    pub op: Op,
    /// The zero-based index of the event in the entry, such as a command's index in its batch.
    pub index: u32,
}

notation_struct!("event-place" => EventPlace { op, index });

/// The reason that a replica has stopped applying entries.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Halt {
    /// The event at which the replica halted. All earlier entries were applied, and none of this
    /// one.
    pub place: EventPlace,
    /// True if an operator may skip the event. False if this replica disagrees with the others.
    pub skippable: bool,
    /// The error message for the operator.
    pub what: String,
}

notation_struct!("halt" => Halt { place, skippable, what });

/// A function that runs application code and returns the message of any panic. The `no_std` core
/// cannot catch panics, so the driver supplies it.
#[derive(Clone, Copy)]
pub struct Guard(fn(&mut dyn FnMut()) -> Result<(), String>);

impl Guard {
    /// A guard that lets panics propagate.
    pub const NONE: Self = Self(|run| {
        run();
        Ok(())
    });

    /// Creates a guard from `run`, which must call its argument exactly once.
    pub const fn new(run: fn(&mut dyn FnMut()) -> Result<(), String>) -> Self {
        Self(run)
    }

    pub(in crate::kernel) fn run(self, run: &mut dyn FnMut()) -> Result<(), String> {
        (self.0)(run).map_err(|mut what| {
            let end = (0..=WHAT_BYTES_MAX.min(what.len())).rev().find(|at| what.is_char_boundary(*at));
            what.truncate(end.unwrap_or_default());
            what
        })
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard")
    }
}

/// Length to which a panic message is truncated, in bytes.
const WHAT_BYTES_MAX: usize = 512;
