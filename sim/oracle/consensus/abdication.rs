//! Checks that a primary stops claiming its view once it has abdicated (`AbdicateQuiet`, invariant
//! 23).
//!
//! After a replica asks for a later view or a pre-vote, its heartbeats must not say that it
//! leads the old one. Such heartbeats would keep the backups from changing views.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{NodeEffect, PeerMessage};
use chronon_core::types::{GroupId, NodeId, View};

use crate::oracle::decode::messages::Act;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks that a primary stops claiming a view that it has given up.
#[derive(Clone, Debug, Default)]
pub struct AbdicateQuiet {
    /// The last view that each replica claimed to lead, and true if it has since given that view
    /// up.
    led: SortedMap<(NodeId, GroupId), (View, bool)>,
    compared: u64,
}

impl Oracle for AbdicateQuiet {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        let Observed::Step { node, effects, .. } = seen else { return };
        for effect in *effects {
            match effect {
                NodeEffect::Send { message: PeerMessage::Heartbeat(beat), .. } => {
                    for said in beat.groups.iter().filter(|said| said.leads) {
                        self.compared += 1;
                        if self.led.insert((*node, said.group), (said.view, false)) == Some((said.view, true))
                        {
                            let what = format!(
                                "expected the replica to stop claiming view {} after it stepped down \
                                 and asked for a later one, but its heartbeat says that it still \
                                 leads that view",
                                said.view
                            );
                            found.push(Violation::new("AbdicateQuiet", what).at(*node).of(said.group));
                        }
                    }
                }
                NodeEffect::Send { message: PeerMessage::Group { group, body }, .. }
                    if let Act::Suspected { view } = Act::of(body) =>
                {
                    if let Some((led, is_given_up)) = self.led.get_mut(&(*node, *group)) {
                        *is_given_up |= view > *led;
                    }
                }
                _ => {}
            }
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Step | Kind::Change)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["AbdicateQuiet"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("AbdicateQuiet", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
