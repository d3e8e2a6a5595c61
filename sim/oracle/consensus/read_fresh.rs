//! Checks that a linearizable query reflects everything that was committed before it began
//! (`ReadFresh`, invariant 35).

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{Answer, Freshness};
use chronon_core::types::{GroupId, Op};

use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that linearizable queries are never stale.
#[derive(Clone, Debug, Default)]
pub struct ReadFresh {
    /// The highest op that was applied anywhere, or returned to a client or reader.
    told: SmallMap<GroupId, Op>,
    /// The lowest op that each pending query must reflect.
    open: SortedMap<u64, Op>,
    compared: u64,
}

impl Oracle for ReadFresh {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Return { group, answer: Answer::Committed { op, .. }, .. } => self.tell(*group, *op),
            // A stale read may show any applied op, so a later linearizable read must too.
            Observed::Applied { group, entry } => self.tell(*group, entry.op()),
            Observed::Asked { read, group, freshness: Freshness::Linearizable, .. } => {
                let least = *self.told.or_default(*group);
                self.open.insert(*read, least);
            }
            Observed::Told { node, read, group, op, .. } => {
                let Some(least) = self.open.remove(read) else { return };
                self.compared += 1;
                if *op < least {
                    let what = format!(
                        "expected a linearizable read to reflect op {least}, which was committed \
                         before the read began, but it reflects only op {op}"
                    );
                    found.push(Violation::new("ReadFresh", what).at(*node).of(*group));
                }
                self.tell(*group, *op);
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        kind == Kind::Rest
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["ReadFresh"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("ReadFresh", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl ReadFresh {
    fn tell(&mut self, group: GroupId, op: Op) {
        let told = self.told.or_default(group);
        *told = op.max(*told);
    }
}
