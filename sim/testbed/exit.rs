//! The exit statuses of the commands.

/// The exit status when all invariants held.
pub const ALL_HELD: u8 = 0;
/// The exit status for wrong usage and unreadable files.
pub const WRONG_USAGE: u8 = 2;
/// The exit status when a safety invariant was violated or another check failed.
pub const INVARIANT_BROKE: u8 = 10;
/// The exit status when the cluster made no progress and no fault explains it.
pub const NO_PROGRESS: u8 = 11;
/// The exit status after a panic or a halt.
pub const STOPPED: u8 = 12;
/// The exit status when two runs of one configuration differed.
pub const NOT_DETERMINISTIC: u8 = 13;
/// The exit status when nothing was checked, or a scenario's expectations were not met.
pub const NOTHING_COMPARED: u8 = 14;
/// The exit status when a limit was reached before there was a verdict.
pub const GAVE_UP: u8 = 15;
