//! Heartbeats between replicas. Unlike the server's, each repeats the whole state, so they need no
//! sequence numbers or acknowledgements.

use chronon_core::consensus::Beat;
use chronon_core::node::{GroupBeat, Heartbeat, PeerMessage};
use chronon_core::types::NodeId;

use super::PartitionReplica;
use crate::storage::RaftLogStorage;

impl<S: RaftLogStorage> PartitionReplica<S> {
    pub(super) fn send_heartbeats(&mut self) {
        self.next_heartbeat = self.now.after(self.config.timeouts().heartbeat);
        self.with_core(|core, ctx| core.check_health(ctx, true, None));
        let Beat { view, leads, commit, head, released, complete_to } = self.core.beat();
        let groups =
            vec![GroupBeat { group: self.core.group(), view, leads, commit, head, released, complete_to }];
        let message = PeerMessage::Heartbeat(Heartbeat { groups, ..Heartbeat::default() });
        let membership = self.core.membership();
        let nodes = membership.members().chain(membership.former.iter().copied());
        let peers = nodes.filter(|node| node.get() != self.config.node_id);
        self.outgoing.extend(peers.map(|peer| (peer, message.clone())));
        self.heard.retain(|node, _| membership.is_member(*node));
    }

    pub(super) fn on_heartbeat(&mut self, from: NodeId, beat: GroupBeat) {
        let GroupBeat { group: _, view, leads, commit, head, released, complete_to } = beat;
        self.heard.insert(from, self.now);
        self.with_core(|core, ctx| {
            core.receive_beat(ctx, from, Beat { view, leads, commit, head, released, complete_to })
        });
    }
}
