//! The exit statuses of the commands, and the key that groups failures.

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

/// Returns the most severe exit status, in the order 10, 12, 11, 13, 14, then any other failure.
pub fn gravest(codes: impl IntoIterator<Item = u8>) -> u8 {
    codes.into_iter().filter(|code| *code != ALL_HELD).min_by_key(|code| gravity(*code)).unwrap_or(ALL_HELD)
}

/// Returns the severity rank of an exit status. Zero is the most severe.
pub fn gravity(code: u8) -> usize {
    GRAVITY.iter().position(|other| *other == code).unwrap_or(GRAVITY.len())
}

const GRAVITY: [u8; 5] = [INVARIANT_BROKE, STOPPED, NO_PROGRESS, NOT_DETERMINISTIC, NOTHING_COMPARED];

/// The identity of a bug. Failures with equal keys are counted together.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct CauseKey {
    /// The exit status.
    pub exit: u8,
    /// An invariant's name, or a fixed word such as `panic`.
    pub kind: String,
    /// The place that detected the failure.
    pub site: String,
}

impl CauseKey {
    /// Names the kind, and the site if there is one.
    pub(crate) fn title(&self) -> String {
        if self.site.is_empty() { self.kind.clone() } else { format!("{} at {}", self.kind, self.site) }
    }
}
