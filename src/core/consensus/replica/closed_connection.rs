//! Failure detection by a closed connection. The operating system closes the connections of a
//! process that dies, so a backup need not wait for `primary_silence`.
//!
//! A close alone proves nothing, because proxies and reconnects cause closes too. It only shortens
//! the silence that a backup tolerates, until the primary is heard again. The election that follows
//! is the usual one, and needs a quorum.

use super::{Backup, Replica, Status};
use crate::consensus::{Context, Timeouts};
use crate::types::{Monotonic, Nanos, NodeId, u64_of};

/// The latest close of a connection to a primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Closed {
    peer: NodeId,
    at: Monotonic,
}

impl Replica {
    /// Notes that the connection to `peer` was closed from outside this node.
    pub(crate) fn on_connection_closed(&mut self, now: Monotonic, peer: NodeId, timeouts: &Timeouts) {
        let is_led = matches!(&self.status, Status::Backup(backup) if backup.led);
        if is_led && self.votes() && self.primary() == peer {
            self.closed = Some(Closed { peer, at: now });
            self.timers.closed = Some(now.after(grace(timeouts)).after(self.stagger(timeouts)));
        }
    }

    /// Asks for an election, unless the primary was heard or replaced since the close.
    pub(super) fn on_close_timeout(&mut self, ctx: &mut Context<'_>) {
        if matches!(&self.status, Status::Backup(backup) if self.is_primary_gone(backup, ctx)) {
            self.suspect_primary(ctx);
        }
    }

    /// Returns true if the primary has been silent since a close, for longer than a reconnect takes.
    pub(super) fn is_primary_gone(&self, backup: &Backup, ctx: &Context<'_>) -> bool {
        self.is_gone(self.primary(), backup.last_message_at, ctx)
    }

    /// Returns true if `peer` has sent recent heartbeats, and no close suggests that it has died since.
    pub(super) fn may_answer(&self, peer: NodeId, ctx: &Context<'_>) -> bool {
        ctx.is_alive(peer) && !self.is_gone(peer, Monotonic::default(), ctx)
    }

    fn is_gone(&self, peer: NodeId, last_message_at: Monotonic, ctx: &Context<'_>) -> bool {
        let Some(closed) = self.closed.filter(|closed| closed.peer == peer) else { return false };
        let heard_at = ctx.heard.get(&peer).copied().unwrap_or_default().max(last_message_at);
        heard_at <= closed.at && ctx.now.monotonic.since(closed.at) >= grace(ctx.timeouts)
    }

    /// Returns this voter's further delay. All voters see the close at once, so under Raft they stand
    /// in turn, or they would split the vote. The first waits too, until the others would grant.
    fn stagger(&self, timeouts: &Timeouts) -> Nanos {
        let voters = self.members.voters().len();
        let turn =
            if self.is_raft() { (self.members.me() + voters - self.primary_index()) % voters } else { 0 };
        Nanos::from_nanos(timeouts.heartbeat.as_nanos() / TURNS_PER_HEARTBEAT).times(u64_of(turn))
    }
}

/// Returns the time in which a live primary is heard after a close: one heartbeat interval to
/// reconnect, and one for its next heartbeat.
fn grace(timeouts: &Timeouts) -> Nanos {
    timeouts.heartbeat.times(2)
}

/// Number of Raft voters that stand within one heartbeat interval.
const TURNS_PER_HEARTBEAT: u64 = 4;
