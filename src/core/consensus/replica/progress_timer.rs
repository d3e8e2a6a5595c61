//! The progress timer. It detects a silent primary, a stuck election and an entry that stays
//! uncommitted.

use super::{Backup, Replica, Status};
use crate::consensus::Context;
use crate::types::{Monotonic, Protocol};

impl Replica {
    /// Handles the progress timer: a stalled primary steps down, and other replicas ask for a view
    /// change.
    pub(super) fn on_progress_timeout(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.monotonic;
        match &self.status {
            Status::Primary(primary) => {
                let waits = self.waiting() > 0;
                if waits && now >= primary.waiting_since.after(ctx.timeouts.abdicate) {
                    self.step_down(ctx);
                }
            }
            Status::Backup(backup) => {
                if now.since(self.last_heard(backup, ctx)) >= ctx.timeouts.primary_silence {
                    self.suspect_primary(ctx);
                }
            }
            Status::ViewChange(_) => self.start_view_change(ctx),
            Status::Election(_) => self.start_pre_vote(ctx),
            Status::Outside => {}
        }
        self.arm_progress_timer(ctx);
    }

    /// Arms the progress timer for the replica's current status.
    pub(super) fn arm_progress_timer(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.monotonic;
        if !self.votes() {
            self.timers.progress = None;
            return;
        }
        self.timers.progress = match &self.status {
            Status::Primary(_) if self.waiting() == 0 => None,
            Status::Primary(primary) => Some(primary.waiting_since.after(ctx.timeouts.abdicate).max(now)),
            Status::Backup(backup) => {
                let span = ctx.timeouts.primary_silence;
                let due = self.last_heard(backup, ctx).after(span);
                let due = if due > now { due } else { now.after(span) };
                Some(due.after(ctx.jitter(span)))
            }
            Status::ViewChange(_) | Status::Election(_) => {
                let span = ctx.timeouts.view_change;
                Some(ctx.jittered(span))
            }
            Status::Outside => None,
        };
    }

    /// Asks the other voters to replace the primary.
    pub(super) fn suspect_primary(&mut self, ctx: &mut Context<'_>) {
        match self.protocol {
            Protocol::Vsr => self.start_view_change(ctx),
            Protocol::Raft => self.start_pre_vote(ctx),
        }
    }

    /// Returns true if this backup has no reason to suspect its primary.
    pub(super) fn hears_primary(&self, backup: &Backup, ctx: &Context<'_>) -> bool {
        ctx.now.monotonic.since(self.last_heard(backup, ctx)) < ctx.timeouts.primary_silence
            && !self.is_primary_gone(backup, ctx)
    }

    /// Returns the time at which the primary was last heard. Any heartbeat from its node counts
    /// while it is known to lead.
    fn last_heard(&self, backup: &Backup, ctx: &Context<'_>) -> Monotonic {
        let pair = ctx.heard.get(&self.primary()).copied().filter(|_| backup.led).unwrap_or_default();
        pair.max(backup.last_message_at)
    }
}
