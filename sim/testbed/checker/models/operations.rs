//! The operations, with their results, of the register, queue, log and text models.

/// A register's value, as a number that the caller assigns. [`UNSET`] means no value.
pub type Held = u32;

/// The value of a register that was never written.
pub const UNSET: Held = 0;

/// A call on a register with its result.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum RegisterOp {
    /// The register held this value.
    Read(Held),
    /// The register held any value but this one.
    Differs(Held),
    /// The register was set to this value.
    Write(Held),
    /// A compare-and-set replaced the first value with the second.
    Swap(Held, Held),
    /// A result that no correct register gives.
    Impossible,
}

impl RegisterOp {
    /// Returns the operation for a successful or unanswered compare-and-set.
    pub fn swap(from: Held, to: Held) -> Self {
        // A compare-and-set that changes nothing is a read.
        if from == to { Self::Read(from) } else { Self::Swap(from, to) }
    }

    /// Returns the operation for a compare-and-set that failed because the register held `found`.
    pub fn mismatch(from: Held, found: Held) -> Self {
        if from == found { Self::Impossible } else { Self::Read(found) }
    }
}

/// A call on a queue with its result. Values are numbers that the caller assigns.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum QueueOp {
    /// The value was added at the back.
    Enqueue(u32),
    /// The value was removed from the front.
    Dequeue(u32),
    /// The front value was removed, but the response was lost.
    DequeueAny,
    /// A dequeue found the queue empty.
    Empty,
}

/// A call on a log with its result. Values are numbers that the caller assigns.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum LogOp {
    /// The value was appended at this offset.
    Append(u64, u32),
    /// The value was appended, but the response with its offset was lost.
    AppendAny(u32),
    /// The value was found at this offset.
    Read(u64, u32),
    /// The log ended at or before this offset.
    Beyond(u64),
}

/// A call on a string with its result.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum TextOp {
    /// The string had this value.
    Get(String),
    /// The string was set to this value.
    Put(String),
    /// This suffix was appended.
    Append(String),
}
