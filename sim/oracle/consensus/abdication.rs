//! AbdicateQuiet (23): a replica that has wished for a later view tells nobody any more that it leads the one that it led. While its
//! beats said so, the others would have no reason to move.

use std::collections::BTreeMap;

use chronon_core::consensus::VsrMessage;
use chronon_core::node::{Effect, Message};
use chronon_core::types::{GroupId, NodeId, View};

use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// The oracle.
#[derive(Clone, Debug, Default)]
pub struct AbdicateQuiet {
    /// The last view that each replica said it leads, and whether it has given that up since.
    led: BTreeMap<(NodeId, GroupId), (View, bool)>,
    compared: u64,
}

impl Oracle for AbdicateQuiet {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        let Observed::Step { node, effects, .. } = seen else { return };
        for effect in *effects {
            match effect {
                Effect::Send { message: Message::Heartbeat(beat), .. } => {
                    for said in beat.groups.iter().filter(|said| said.leads) {
                        self.compared += 1;
                        if self.led.insert((*node, said.group), (said.view, false)) == Some((said.view, true))
                        {
                            let what = format!("it says that it leads view {}, which it gave up", said.view);
                            found.push(Violation::new("AbdicateQuiet", what).at(*node).of(said.group));
                        }
                    }
                }
                Effect::Send {
                    message: Message::Group { group, body: VsrMessage::StartViewChange { view, .. } },
                    ..
                } => {
                    if let Some((led, is_given_up)) = self.led.get_mut(&(*node, *group)) {
                        *is_given_up |= *view > *led;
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
