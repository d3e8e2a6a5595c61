//! Bounds the names of scheduled events that the running backups remember.
//!
//! A backup needs the names of a whole partition, so no fixed limit can hold for each. The backup that has
//! held its names the longest therefore always goes on, and another one waits while the rest are beyond the
//! limit. A node thus holds the names of two partitions, and at most the limit for each further backup.

use crate::api::CallId;

/// The number of names of each backup that is reading a partition, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub(crate) struct BackupNames(Vec<(CallId, usize)>);

impl BackupNames {
    /// Notes that a backup holds `count` names, and returns true if it may read another page.
    pub(crate) fn admit(&mut self, call: CallId, count: usize) -> bool {
        match self.0.iter_mut().find(|(holder, _)| *holder == call) {
            Some((_, held)) => *held = count,
            None => self.0.push((call, count)),
        }
        // Each backup may read its first page, so a partition without scheduled events never waits.
        let of_others = self.0.iter().map(|(_, held)| held).sum::<usize>() - count;
        count == 0 || self.0[0].0 == call || of_others < NAMES_MAX
    }

    pub(crate) fn release(&mut self, call: CallId) {
        self.0.retain(|(holder, _)| *holder != call);
    }
}

/// A name takes about 50 bytes.
const NAMES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::{BackupNames, CallId, NAMES_MAX};

    #[test]
    fn a_later_backup_waits_only_while_others_are_beyond_the_limit() {
        let [first, second] = [CallId(1), CallId(2)];
        let mut names = BackupNames::default();
        assert!(names.admit(first, 10) && names.admit(second, 2 * NAMES_MAX));
        assert!(names.admit(first, 5 * NAMES_MAX));
        assert!(!names.admit(second, 2 * NAMES_MAX));

        // At its next partition, the first backup queues behind the second.
        names.release(first);
        assert!(names.admit(first, 0) && names.admit(second, 5 * NAMES_MAX));
        assert!(!names.admit(first, 1));
        names.release(second);
        assert!(names.admit(first, 1));
    }
}
