//! Checks that the brokers free all that they have held, once the calls have ended and the topics are gone.
//!
//! Controllers keep working, so each resource need only be free at some moment.

use chronon_core::collections::sorted::SortedSet;

use super::super::history::Findings;
use super::super::host::Host;
use crate::time::{SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Leaks {
    began_at: WorldTime,
    /// The machine and the index of each resource that has been free.
    freed: SortedSet<(usize, usize)>,
}

impl Leaks {
    pub(super) fn new(now: WorldTime) -> Self {
        Self { began_at: now, freed: SortedSet::new() }
    }

    /// Returns true once the oracle has a verdict.
    pub(super) fn tick(
        &mut self,
        now: WorldTime,
        hosts: &[Option<Host>],
        machines: &[usize],
        findings: &mut Findings,
    ) -> bool {
        let mut kept = Vec::new();
        for &machine in machines {
            for (index, (name, amount)) in hosts[machine].iter().flat_map(Host::holdings).enumerate() {
                if amount == 0 {
                    self.freed.insert((machine, index));
                } else if !self.freed.contains(&(machine, index)) {
                    kept.push(format!("{amount} {name} on machine {machine}"));
                }
            }
        }
        if !kept.is_empty() && now.since(self.began_at) < PATIENCE_NS {
            return false;
        }
        findings.check("NothingLeaks", kept.is_empty(), || {
            format!(
                "expected brokers without calls and topics to hold nothing, but they keep {}",
                kept.join(", ")
            )
        });
        true
    }
}

/// Longer than the leases and the retries of any request.
const PATIENCE_NS: u64 = 90 * SECOND;
