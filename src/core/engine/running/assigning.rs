//! Adds and drops groups in a running engine.
//!
//! One manifest records a whole assignment, after the I/O of the dropped groups has ended. Their
//! files are removed after that, and a second manifest records that they are gone.

use alloc::vec::Vec;

use super::Running;
use super::changes::Changes;
use crate::engine::disk::Removal;
use crate::engine::holdings::Holdings;
use crate::types::{AssignedGroup, GroupId};

impl Running {
    pub(in crate::engine) fn can_assign(&self) -> bool {
        !self.is_assigning() && self.manifest.body().holdings.removing.is_empty()
    }

    pub(in crate::engine) fn assign(&mut self, version: u64, groups: Vec<AssignedGroup>) {
        assert!(self.can_assign(), "one assignment is stored at a time");
        let body = self.manifest.body();
        assert!(version > body.holdings.version, "assignments only advance");
        let before = body.held();
        let hold = |group: AssignedGroup| match before.iter().find(|held| held.init.group == group.init.group)
        {
            // A replica that was never dropped has all its votes, so it keeps its first epoch.
            Some(held) => {
                let ordinal = body.holdings.get(held.init.group).map(|(_, ordinal)| *ordinal);
                (held.clone(), ordinal.unwrap_or_default())
            }
            None => (group, self.writer.last()),
        };
        let mut next = Holdings {
            version,
            groups: groups.into_iter().map(hold).collect(),
            removing: Vec::new(),
            last_ordinal: self.writer.last(),
        };
        next.removing =
            before.iter().map(|held| held.init.group).filter(|id| next.get(*id).is_none()).collect();
        if self.snapshots.incoming().is_some_and(|incoming| next.removing.contains(&incoming.meta().group)) {
            self.forsake_incoming();
        }
        self.assigned = Some(next);
    }

    /// Adds the next step of an assignment to the next manifest, if it is due.
    pub(super) fn advance_assignment(&mut self) {
        let current = &self.manifest.body().holdings;
        if let Some(next) = &self.assigned {
            if next.removing.iter().all(|group| !self.is_in_use(*group)) {
                let snapshots = self.manifest.body().snapshots.iter();
                self.pending.dropped =
                    snapshots.filter(|meta| next.removing.contains(&meta.group)).copied().collect();
                self.pending.holdings = self.assigned.take();
            }
        } else if !current.removing.is_empty()
            && !self.is_assigning()
            && current.removing.iter().all(|group| !self.space.is_removing_chunks(*group))
        {
            self.pending.holdings = Some(Holdings { removing: Vec::new(), ..current.clone() });
        }
    }

    /// Forgets the dropped groups and releases their files, once a manifest lists them no more.
    pub(super) fn holdings_installed(&mut self, changes: &Changes) {
        let Some(holdings) = &changes.holdings else { return };
        self.journal.set_holdings(holdings.clone(), self.manifest.body().groups_max());
        changes.dropped.iter().for_each(|meta| self.space.release(meta.file()));
        for &group in &holdings.removing {
            self.floors.remove(&group);
            self.writer.forget(group);
            self.snapshots.renewed(group);
            self.archive.forget(group);
            self.files.slicers.remove(&group);
            self.drop_chunks_below(group, u64::MAX);
            self.reclaiming.forget(group);
            self.scrub.forget(group);
            self.space.remove(Removal::Archive(group));
        }
    }

    pub(super) fn is_assigning(&self) -> bool {
        self.assigned.is_some() || self.pending.holdings.is_some() || self.installing.holdings.is_some()
    }

    /// Returns true if an operation in flight could still add the group to a manifest.
    fn is_in_use(&self, group: GroupId) -> bool {
        let names_it = |changes: &Changes| {
            changes.archives.contains_key(&group) || changes.snapshots().any(|meta| meta.group == group)
        };
        names_it(&self.pending)
            || names_it(&self.installing)
            || self.snapshots.is_writing(group)
            || self.archive.is_busy(group)
    }
}
