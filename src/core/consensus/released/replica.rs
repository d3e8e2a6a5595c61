//! The inputs of a replica that take a [`StepContext`]. Each converts and delegates.

use bytes::Bytes;

use super::StepContext;
use crate::consensus::{Beat, Discard, NoHandOver, NotNow, ReadTicket, Replica, VsrMessage};
use crate::types::{
    EntryHeader, EntryKind, Membership, MembershipChange, Monotonic, NodeId, Op, Ordinal, Timestamp,
};

impl Replica {
    /// Starts the recovered replica. This must be its first input.
    #[inline]
    pub fn begin(&mut self, ctx: &mut StepContext<'_>) {
        ctx.lend(|ctx| self.start(ctx));
    }

    /// Handles a message from `from`.
    ///
    /// # Errors
    /// [`Discard`] with the reason, if the message was dropped.
    #[inline]
    pub fn on_message(
        &mut self,
        ctx: &mut StepContext<'_>,
        from: NodeId,
        message: VsrMessage,
    ) -> Result<(), Discard> {
        ctx.lend(|ctx| self.receive(ctx, from, message.into()))
    }

    /// Handles this group's part of a heartbeat from `from`.
    #[inline]
    pub fn on_beat(&mut self, ctx: &mut StepContext<'_>, from: NodeId, beat: Beat) {
        ctx.lend(|ctx| self.receive_beat(ctx, from, beat));
    }

    /// Notes that the node `from` has restarted, and so no longer leads any view that it led.
    #[inline]
    pub fn on_peer_restarted(&mut self, ctx: &mut StepContext<'_>, from: NodeId) {
        ctx.lend(|ctx| self.note_peer_restart(ctx, from));
    }

    /// Handles journal records that have become durable.
    #[inline]
    pub fn on_durable(&mut self, ctx: &mut StepContext<'_>) {
        ctx.lend(|ctx| self.advance_durable(ctx));
    }

    /// Fires the timers that are due.
    #[inline]
    pub fn on_timeout(&mut self, ctx: &mut StepContext<'_>) {
        ctx.lend(|ctx| self.fire_timers(ctx));
    }

    /// Appends `payload` as the next entry, sends it to the backups and returns its op. `timestamp`
    /// must come from [`Replica::next_timestamp`].
    ///
    /// # Panics
    /// Panics if [`Replica::can_propose`] is false.
    #[inline]
    pub fn propose(
        &mut self,
        ctx: &mut StepContext<'_>,
        timestamp: Timestamp,
        kind: EntryKind,
        payload: Bytes,
    ) -> Op {
        ctx.lend(|ctx| self.propose_entry(ctx, timestamp, kind, payload))
    }

    /// Proposes a membership change as the next entry and returns its op.
    ///
    /// # Errors
    /// [`NotNow`] if the change is invalid or cannot be made yet.
    #[inline]
    pub fn propose_change(
        &mut self,
        ctx: &mut StepContext<'_>,
        timestamp: Timestamp,
        change: &MembershipChange,
    ) -> Result<Op, NotNow> {
        ctx.lend(|ctx| self.change_membership(ctx, timestamp, change))
    }

    /// Starts participating as a voter. The node calls this once a quorum of the voters has
    /// recorded its boot.
    #[inline]
    pub fn take_part(&mut self, ctx: &mut StepContext<'_>) {
        ctx.lend(|ctx| self.start_voting(ctx));
    }

    /// Starts a forced reconfiguration that removes `lost`, the only other voter. Repeating the
    /// call has no effect.
    #[inline]
    pub fn outlive(&mut self, ctx: &mut StepContext<'_>, lost: NodeId) {
        ctx.lend(|ctx| self.force_out(ctx, lost));
    }

    /// Starts a leadership transfer to `node`, which completes once that node holds the entire log.
    ///
    /// # Errors
    /// [`NoHandOver`] if the transfer is impossible or must wait. The group continues unaffected.
    #[inline]
    pub fn hand_over(&mut self, ctx: &mut StepContext<'_>, node: NodeId) -> Result<(), NoHandOver> {
        ctx.lend(|ctx| self.transfer_leadership(ctx, node))
    }

    /// Transfers leadership to any eligible voter before the node shuts down. The other voters are
    /// tried in order, starting at index `first` modulo their number.
    #[inline]
    pub fn leave(&mut self, ctx: &mut StepContext<'_>, first: u32) {
        ctx.lend(|ctx| self.transfer_to_any(ctx, first));
    }

    /// Requests a read index that covers everything committed so far.
    #[inline]
    pub fn ask_read_index(&mut self, ctx: &mut StepContext<'_>) -> ReadTicket {
        ctx.lend(|ctx| self.start_read(ctx))
    }

    /// Installs a snapshot that is already current on this disk. `last` is its last entry and
    /// `membership` the membership at that op. Returns false if the replica does not need it.
    #[inline]
    pub fn install(&mut self, ctx: &mut StepContext<'_>, last: EntryHeader, membership: &Membership) -> bool {
        ctx.lend(|ctx| self.install_snapshot(ctx, last, membership))
    }

    /// Asks a peer for any entries that the archive needs and the log lacks. The archive ends at
    /// `archived`.
    #[inline]
    pub fn ask_below(&mut self, ctx: &mut StepContext<'_>, archived: Op) {
        ctx.lend(|ctx| self.request_backfill(ctx, archived));
    }

    /// Appends new records for the entries up to `to` whose newest record is at or before
    /// `through`. For a corrupt entry it writes the header, so that the replica still knows that it
    /// once held the entry.
    #[inline]
    pub fn copy_forward(&mut self, ctx: &mut StepContext<'_>, to: Op, through: Ordinal) {
        ctx.lend(|ctx| self.copy_entries(ctx, to, through));
    }

    /// Rewrites the entry at `op` from memory after its record was found corrupt. Does nothing if
    /// the payload is missing or a write is already in flight.
    #[inline]
    pub fn write_again(&mut self, ctx: &mut StepContext<'_>, op: Op) {
        ctx.lend(|ctx| self.rewrite_entry(ctx, op));
    }

    /// Rewrites every entry whose newest record has an ordinal above `above` and at most `to`. Also
    /// rewrites the hard state, which may lie in that range.
    #[inline]
    pub fn write_again_all(&mut self, ctx: &mut StepContext<'_>, ordinals: (Ordinal, Ordinal)) {
        ctx.lend(|ctx| self.rewrite_records(ctx, ordinals));
    }

    /// Rewrites the hard state so that the journal can free its old record.
    ///
    /// Does nothing while a hard state write is in flight, or during a view change. The headers
    /// sent in a view change must stay the same, and the log may no longer match them.
    #[inline]
    pub fn renew_promise(&mut self, ctx: &mut StepContext<'_>) {
        ctx.lend(|ctx| self.rewrite_hard_state(ctx));
    }

    /// Steps down if this primary has had no clock quorum, or a stalled disk, for too long.
    /// `disk_owes_since` is the time since which the disk has completed no pending operation.
    /// Called at every heartbeat.
    #[inline]
    pub fn judge_own_use(
        &mut self,
        ctx: &mut StepContext<'_>,
        knows_time: bool,
        disk_owes_since: Option<Monotonic>,
    ) {
        ctx.lend(|ctx| self.check_health(ctx, knows_time, disk_owes_since));
    }

    /// Steps down if this primary has waited too long for a peer's snapshot. The peers may be
    /// halted at a later event, which this primary cannot skip for them. Called at every heartbeat.
    #[inline]
    pub fn judge_own_state(&mut self, ctx: &mut StepContext<'_>, lacks_state: bool) {
        ctx.lend(|ctx| self.check_state(ctx, lacks_state));
    }
}
