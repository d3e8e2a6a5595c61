//! The boot history of a data directory, used to detect a wiped, rolled-back or copied disk.
//!
//! Such a disk has lost the node's hard state and cannot tell by itself. Peers therefore durably
//! record the node's last boot and its last durable flush. A directory whose history does not
//! include that boot and flush is not the one that the peers know.
//!
//! A node announces a boot only after hearing from a peer that has no evidence against it, and
//! peers record only announced boots. An isolated disk can therefore restart any number of times
//! without coming to match a history that the peers know.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{BootId, NodeId, u64_of};

/// One boot of this directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct Boot {
    pub id: BootId,
    /// The last flush found by the first boot after the previous announced one. That is this boot,
    /// or an unannounced one that it replaced.
    pub found: u64,
    /// True if peers may know of this boot.
    pub is_announced: bool,
}

/// The boot history in ascending order: the first announced boot, the most recent ones, and the
/// current boot.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct Boots {
    kept: Vec<Boot>,
    /// True if boots between the first two entries were dropped.
    has_dropped: bool,
}

/// Number of boots retained.
const KEPT: usize = 16;

/// One node's knowledge of a peer's disk: its last known boot and durable flush.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Witnessed {
    /// The boot.
    pub boot: BootId,
    /// The number of the flush.
    pub flush: u64,
}

notation_struct!("witnessed" => Witnessed { boot, flush });

/// Evidence of a disk rollback: the disk is older than a peer knows it to have been, so it may have
/// lost hard state.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Amnesia {
    /// The peer that detected the rollback.
    pub by: NodeId,
    /// A description of the evidence for the operator.
    pub what: String,
}

impl Boots {
    /// Returns a history of the maximum size.
    pub(in crate::engine) fn fullest() -> Self {
        let mut boots = Self::default();
        for nonce in 0..=u64_of(KEPT) {
            boots.begin(nonce, 0);
            boots.announce();
        }
        boots
    }

    /// Returns the latest boot: the previous one until recovery has recorded the current one.
    pub(in crate::engine) fn last(&self) -> BootId {
        self.kept.last().map_or(BootId::default(), |boot| boot.id)
    }

    /// Records a new boot that found `found` as the last flush. It replaces an unannounced previous
    /// boot.
    pub(in crate::engine) fn begin(&mut self, nonce: u64, found: u64) {
        let id = BootId { incarnation: self.last().incarnation.next(), nonce };
        let silent = self.kept.pop_if(|last| !last.is_announced);
        if self.kept.len() == KEPT {
            self.kept.remove(1);
            self.has_dropped = true;
        }
        let found = silent.map_or(found, |silent| silent.found);
        self.kept.push(Boot { id, found, is_announced: false });
    }

    pub(in crate::engine) fn is_announced(&self) -> bool {
        self.kept.last().is_some_and(|last| last.is_announced)
    }

    /// Marks the latest boot as announced. Peers may be told of it once this change is durable.
    pub(in crate::engine) fn announce(&mut self) {
        if let Some(last) = self.kept.last_mut() {
            last.is_announced = true;
        }
    }

    /// Checks a peer's knowledge of this node against the boot history. `reached` is the current
    /// boot's last durable flush.
    ///
    /// # Errors
    /// A message for the operator if this disk is a copy or an older version of the one that the
    /// peer knows.
    pub(in crate::engine) fn judge(&self, known: Witnessed, reached: u64) -> Result<(), String> {
        let Witnessed { boot, flush } = known;
        let start = boot.incarnation;
        if start > self.last().incarnation {
            let own = self.last().incarnation;
            return Err(format!("it has heard start {start}, and this is only start {own}"));
        }
        if boot == self.last() && flush > reached {
            return Err(format!(
                "it has heard that flush {flush} was durable in this start, which is at flush {reached}"
            ));
        }
        let between =
            |first: &Boot, second: &Boot| first.id.incarnation < start && start < second.id.incarnation;
        let was_dropped = match self.kept.as_slice() {
            [first, second, ..] => self.has_dropped && between(first, second),
            _ => false,
        };
        let is_own = self.kept.iter().any(|own| own.id == boot);
        if boot.is_known() && !is_own && !was_dropped {
            return Err(format!("the start {start} that it has heard was made on another copy of the disk"));
        }
        // A dropped boot cannot be compared, so only the flush that the next retained boot found is
        // checked.
        match self.kept.iter().find(|own| own.id.incarnation > start) {
            Some(next) if next.found < flush => Err(format!(
                "it has heard that flush {flush} was durable in start {start}, and start {} found none above {}",
                next.id.incarnation, next.found
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::{Boots, KEPT, Witnessed};
    use crate::types::{BootId, Incarnation};

    /// Returns a history of `times` boots, each of which found ten more flushes.
    fn started(times: u64) -> Boots {
        let mut boots = Boots::default();
        for start in 0..times {
            boots.begin(nonce(start + 1), 10 * start);
            boots.announce();
        }
        boots
    }

    /// Checks `known` in a boot that has reached flush 1000.
    fn judge(boots: &Boots, known: Witnessed) -> Result<(), String> {
        boots.judge(known, 1_000)
    }

    fn nonce(start: u64) -> u64 {
        start * 1_000_003
    }

    fn heard(start: u64, flush: u64) -> Witnessed {
        Witnessed { boot: BootId { incarnation: Incarnation::new(start), nonce: nonce(start) }, flush }
    }

    #[test]
    fn a_directory_that_advanced_is_no_rollback() {
        let boots = started(40);
        assert_eq!(boots.kept.len(), KEPT);
        assert_eq!(judge(&boots, Witnessed::default()), Ok(()), "no peer has recorded a boot");
        for start in 1..40 {
            assert_eq!(judge(&boots, heard(start, 10 * start)), Ok(()), "boot {start}");
        }
        assert_eq!(judge(&boots, heard(40, 1_000)), Ok(()), "this process wrote them");
        assert!(
            judge(&boots, heard(40, 1_001)).is_err(),
            "the disk was rolled back together with the process memory"
        );
    }

    #[test]
    fn a_directory_with_fewer_boots_is_a_rollback() {
        let error = judge(&started(3), heard(4, 0)).expect_err("a peer recorded boot 4");
        assert!(error.contains("start 4") && error.contains("start 3"), "{error}");
    }

    #[test]
    fn boots_with_equal_incarnations_differ_by_nonce() {
        for start in [30, 38] {
            let mut other = heard(start, 0);
            other.boot.nonce += 1;
            let error = judge(&started(40), other).expect_err("the peer recorded a different boot");
            assert!(error.contains("another copy"), "{error}");
        }
    }

    #[test]
    fn unannounced_boots_do_not_hide_a_rollback() {
        let mut old = started(3);
        for start in 4..100 {
            old.begin(nonce(start) + 1, 10 * start);
        }
        assert_eq!(old.kept.len(), 4);
        assert_eq!(judge(&old, heard(3, 30)), Ok(()), "boot 4 recovered 40 flushes");
        for known in [heard(3, 41), heard(4, 0), heard(20, 0)] {
            assert!(judge(&old, known).is_err(), "{known}");
        }
        let mut wiped = Boots::default();
        for start in 1..100 {
            wiped.begin(nonce(start) + 1, start);
        }
        assert!(judge(&wiped, heard(1, 0)).is_err() && judge(&wiped, heard(7, 0)).is_err());
    }

    #[test]
    fn a_malformed_boot_history_is_checked_without_a_panic() {
        let nonsense = Boots { kept: Vec::new(), has_dropped: true };
        assert!(judge(&nonsense, heard(1, 0)).is_err());
        assert_eq!(judge(&nonsense, Witnessed::default()), Ok(()));
    }

    #[test]
    fn a_directory_missing_flushes_of_a_boot_is_a_rollback() {
        for start in [2, 20, 39] {
            let error = judge(&started(40), heard(start, 10_000)).expect_err("the flushes are missing");
            assert!(error.contains("flush 10000"), "{error}");
        }
    }
}
