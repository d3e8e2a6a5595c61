//! The numbers that a rebuilt group leaves unused.
//!
//! A rebuild may lose the end of a group's log. Other groups and clients still remember the numbers that those entries
//! gave out, and would take a new event, transaction or topic for an old one. So every such counter jumps ahead.
//!
//! | Remembered | Remedy |
//! |---|---|
//! | Sequence numbers, by forwards and Kafka consumers | The rebuild's entry leaves a gap in each ready sequence. |
//! | Numbers of topics, groups and transactions; revisions; epochs of producers | The catalog's counters jump. |
//! | Ops, in the brokers' caches and cursors | `cluster rebuild` first resets every broker. |
//! | Fencing tokens | The catalog raises each topic's base. A broker that sees a new base resets itself again. |
//! | Staged work, partitions and fences | The broker's repair controller aborts, deletes or repeats them. |

/// The jump of sequence numbers, fencing tokens, transaction numbers and revisions. It is more than a group gives out
/// in a month, and thousands of jumps stay below 2^53, where JSON's numbers become inexact.
pub(crate) const NUMBERS_SKIPPED: u64 = 1_000_000_000_000;
/// The jump of the ids of topics and consensus groups, which are scarcer.
pub(crate) const IDS_SKIPPED: u32 = 10_000;
