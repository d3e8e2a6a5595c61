//! View changes (VRR 4.2): requesting a view, entering it, choosing its log and starting it.
//!
//! A view is entered only when a quorum asks for it, or when a peer is already in it. `StartViewChange` binds
//! nobody and needs no disk write, like Raft's pre-vote. No replica gets more than one view ahead of a quorum, and
//! one that hears nothing cannot depose a healthy primary.
//!
//! A replica that cannot repeat its `DoViewChange` is silent in that view, because rule 2 forbids a different
//! message. Catch-up may have replaced its uncommitted tail before a restart.

use alloc::vec::Vec;

use super::choose::{Choice, ChosenLog, chains, choose};
use crate::consensus::replica::{Backup, Phase, Primary, Replica, Status, ViewChange, ViewChangeRequest};
use crate::consensus::{Context, Discard, DoViewChange, SuffixEntry, VsrMessage};
use crate::types::{EntryHeader, Mark, Op, View};

impl Replica {
    /// Asks for the next view. The request is repeated until that view comes or the primary is
    /// heard again.
    pub(in crate::consensus::replica) fn start_view_change(&mut self, ctx: &mut Context<'_>) {
        assert!(!self.is_raft(), "only VSR has view changes");
        assert!(!matches!(self.status, Status::Primary(_)), "a primary steps down before it asks for a view");
        if !self.votes() {
            return self.schedule_resend(ctx);
        }
        let me = self.members.me();
        self.view_change_requests[me] = ViewChangeRequest { view: self.view.next(), at: ctx.now.monotonic };
        self.schedule_resend(ctx);
        // Send it even if it completes the quorum here: the earlier senders do not know that yet.
        self.send_start_view_change(ctx);
        self.count_view_change_requests(ctx);
    }

    /// Broadcasts this replica's `StartViewChange`. A request for view v + 1 implies that view v
    /// exists, so it waits until v is durable here.
    fn send_start_view_change(&self, ctx: &mut Context<'_>) {
        let (durable_view, _) = self.durable;
        let view = self.view_change_requests[self.members.me()].view;
        if durable_view == self.view && view > self.view {
            self.send_to_others(ctx, &VsrMessage::StartViewChange { view });
        }
    }

    /// Repeats this replica's `StartViewChange`, or withdraws it if the primary was heard since.
    fn resend_start_view_change(&mut self, ctx: &mut Context<'_>) {
        let me = self.members.me();
        if self.view_change_requests[me].view <= self.view {
            return;
        }
        let hears_primary = matches!(&self.status, Status::Backup(backup) if self.hears_primary(backup, ctx));
        if hears_primary {
            ctx.marks.hit(Mark::WishTakenBack);
            self.view_change_requests[me] = ViewChangeRequest::default();
        } else {
            self.view_change_requests[me].at = ctx.now.monotonic;
            self.send_start_view_change(ctx);
        }
    }

    pub(in crate::consensus::replica) fn on_start_view_change(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        view: View,
    ) -> Result<(), Discard> {
        if view <= self.view {
            // The sender may not know that this view has started.
            if self.leads() {
                ctx.marks.hit(Mark::LateWishAnswered);
                self.send_start_view(ctx, from);
            } else if view == self.view && self.awaits_do_view_change_from(from) {
                // The messages that would have given the sender a quorum were lost.
                ctx.marks.hit(Mark::WishAnsweredByTheNext);
                self.send(ctx, from, VsrMessage::StartViewChange { view });
            }
            return Err(Discard::OldView);
        }
        // Learners do not vote on view changes.
        if !self.members.is_voter(from) || !self.votes() {
            return Err(Discard::OutOfPlace);
        }
        // The sender is durably in the view before the one that it asks for, so that view exists.
        if let Some(below) = view.previous().filter(|below| *below > self.view) {
            ctx.marks.hit(Mark::EnteredByLaterWish);
            self.enter(ctx, below);
        }
        self.view_change_requests[from] = ViewChangeRequest { view, at: ctx.now.monotonic };
        if self.leads() && view == self.view.next() {
            // The sender may be unable to send a DoViewChange in this view, and be waiting for the
            // view's log.
            ctx.marks.hit(Mark::NextWishAnswered);
            self.send_start_view(ctx, from);
        }
        let abdicates = self.primary_of(self.view) == from;
        if abdicates && self.follows() {
            ctx.marks.hit(Mark::ResignationFollowed);
            self.start_view_change(ctx);
        } else {
            self.count_view_change_requests(ctx);
        }
        Ok(())
    }

    /// Returns true if this replica is the new primary of a durable view and has no `DoViewChange`
    /// from `from` yet.
    fn awaits_do_view_change_from(&self, from: usize) -> bool {
        let (durable_view, _) = self.durable;
        let Status::ViewChange(ViewChange { phase: Phase::Collecting(messages), .. }) = &self.status else {
            return false;
        };
        durable_view == self.view
            && self.primary_of(self.view) == self.members.me()
            && messages.get(from).is_some_and(Option::is_none)
    }

    /// Enters the highest view that a quorum has asked for. Expired requests do not count.
    fn count_view_change_requests(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.monotonic;
        let lasts = ctx.timeouts.resend.times(REQUEST_LIFETIME_RESENDS);
        let expired = |request: &ViewChangeRequest| request.view > self.view && now.since(request.at) > lasts;
        if self.view_change_requests.iter().any(expired) {
            ctx.marks.hit(Mark::WishExpired);
        }
        let alive = self.view_change_requests.iter().filter(|request| now.since(request.at) <= lasts);
        let mut views: Vec<View> = alive.map(|request| request.view).collect();
        views.sort_unstable_by(|a, b| b.cmp(a));
        let quorum = usize::try_from(self.members.quorums().view_change()).unwrap_or(usize::MAX);
        let requested = views.get(quorum - 1).copied().filter(|view| *view > self.view);
        if let Some(view) = requested {
            ctx.marks.hit(Mark::EnteredByWishes);
            self.enter(ctx, view);
        }
    }

    /// Enters `view` and leaves all earlier views. The `DoViewChange` is sent once the view is
    /// durable.
    pub(in crate::consensus::replica) fn enter(&mut self, ctx: &mut Context<'_>, view: View) {
        assert!(view > self.view, "views only grow");
        assert!(view.epoch() == self.view.epoch(), "an epoch is entered by its membership alone");
        self.view = view;
        let message = self.view_change_message(self.commit, &self.suffix_headers());
        self.status = Status::ViewChange(ViewChange { message, phase: self.collecting() });
        self.write_hard_state(ctx, None);
        self.timers.resend = None;
        self.arm_progress_timer(ctx);
    }

    /// Builds this view's `DoViewChange` for a log with these `headers`, which start at `commit`.
    pub(in crate::consensus::replica) fn view_change_message(
        &self,
        commit: Op,
        headers: &[EntryHeader],
    ) -> DoViewChange {
        let suffix = headers.iter().map(|header| {
            let present = self.holds_durably(header);
            // An entry that was never durable was never acknowledged, and will not be in an earlier
            // view.
            let nack = !present && !self.log.was_durable(header.op(), header.hash());
            SuffixEntry { header: *header, present, nack }
        });
        DoViewChange { view: self.view, log_view: self.log_view, commit, suffix: suffix.collect() }
    }

    fn holds_durably(&self, header: &EntryHeader) -> bool {
        header.op() < self.log.base_op()
            || (self.log.contains(header.op(), header.hash()) && self.log.is_durable(header.op()))
    }

    /// Advances the view change after the hard state has become durable or entries were repaired.
    pub(in crate::consensus::replica) fn advance_view_change(&mut self, ctx: &mut Context<'_>) {
        let durable = self.durable == (self.view, self.log_view);
        let Status::ViewChange(change) = &self.status else { return };
        match &change.phase {
            // A learner sends no DoViewChange. It prompts the primary for the view's log instead.
            Phase::Collecting(_) | Phase::Silent if durable && !self.votes() => {
                let view = self.view;
                let primary = self.primary_of(self.view);
                self.send(ctx, primary, VsrMessage::StartViewChange { view });
                self.schedule_resend(ctx);
            }
            Phase::Collecting(_) if durable => self.send_do_view_change(ctx),
            Phase::Collecting(_) | Phase::Silent => {}
            Phase::CatchingUp(_) => self.try_adopt(ctx),
            Phase::Repairing => self.try_start(ctx, durable),
        }
    }

    /// Sends the `DoViewChange` to the view's primary, which may be this replica. Entries that have
    /// become durable since the last send are marked present.
    fn send_do_view_change(&mut self, ctx: &mut Context<'_>) {
        assert!(self.votes(), "only a voter sends a DoViewChange");
        assert!(self.durable == (self.view, self.log_view), "a DoViewChange waits until its view is durable");
        let Status::ViewChange(change) = &self.status else { return };
        let mut message = change.message.clone();
        for slot in &mut message.suffix {
            slot.present |= self.holds_durably(&slot.header);
        }
        let primary = self.primary_of(self.view);
        let me = self.members.me();
        if primary != me {
            self.send(ctx, primary, VsrMessage::DoViewChange(message));
            self.schedule_resend(ctx);
        } else if let Status::ViewChange(ViewChange { phase: Phase::Collecting(messages), .. }) =
            &mut self.status
        {
            messages[me] = Some(message);
            self.choose_log(ctx);
        }
    }

    pub(in crate::consensus::replica) fn on_do_view_change(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        message: DoViewChange,
    ) -> Result<(), Discard> {
        if message.view < self.view || (message.view == self.view && self.leads()) {
            if self.leads() {
                ctx.marks.hit(Mark::LateLogAnswered);
                self.send_start_view(ctx, from);
            }
            return Err(Discard::OldView);
        }
        if !message.is_consistent() {
            return Err(Discard::Inconsistent);
        }
        if !self.members.is_voter(from) || !self.votes() {
            return Err(Discard::OutOfPlace);
        }
        if message.view > self.view {
            ctx.marks.hit(Mark::EnteredByLog);
            self.enter(ctx, message.view);
        }
        if self.primary_of(self.view) != self.members.me() {
            return Err(Discard::OutOfPlace);
        }
        let Status::ViewChange(ViewChange { phase: Phase::Collecting(messages), .. }) = &mut self.status
        else {
            return Err(Discard::OutOfPlace);
        };
        messages[from] = Some(message);
        self.choose_log(ctx);
        Ok(())
    }

    /// On the new primary, chooses the log as soon as the messages allow. This requires its own
    /// message, which counts only once the view is durable.
    fn choose_log(&mut self, ctx: &mut Context<'_>) {
        assert!(self.primary_of(self.view) == self.members.me(), "only a view's primary chooses its log");
        let Status::ViewChange(ViewChange { phase: Phase::Collecting(messages), .. }) = &self.status else {
            return;
        };
        if messages[self.members.me()].is_none() {
            return;
        }
        if let Choice::Log(chosen) = choose(messages, self.members.quorums(), ctx.marks) {
            if chosen.source != self.members.me() {
                ctx.marks.hit(Mark::PeersLogChosen);
            }
            self.set_phase(Phase::CatchingUp(chosen));
            self.try_adopt(ctx);
        }
    }

    pub(in crate::consensus::replica) fn on_start_view(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        view: View,
        start: ChosenLog,
    ) -> Result<(), Discard> {
        if view < self.view || (view == self.view && self.log_view == view) {
            return Err(Discard::OldView);
        }
        if self.primary_of(view) != from || from == self.members.me() {
            return Err(Discard::NotFromPrimary);
        }
        if !start.is_consistent() {
            return Err(Discard::Inconsistent);
        }
        if view > self.view {
            ctx.marks.hit(Mark::EnteredByStart);
            self.enter(ctx, view);
        }
        self.set_phase(Phase::CatchingUp(start));
        self.try_adopt(ctx);
        Ok(())
    }

    pub(in crate::consensus::replica) fn set_phase(&mut self, phase: Phase) {
        let Status::ViewChange(change) = &mut self.status else { panic!("only a view change has phases") };
        change.phase = phase;
    }

    /// Adopts the view's log if it connects to the local log, and otherwise requests the entries in
    /// between. The old log is not truncated until its replacement is available.
    fn try_adopt(&mut self, ctx: &mut Context<'_>) {
        let Status::ViewChange(ViewChange { phase: Phase::CatchingUp(chosen), .. }) = &self.status else {
            return;
        };
        assert!(self.log_view < self.view, "a view's log is adopted once");
        let Some(common_op) = self.common_op(chosen) else {
            ctx.marks.hit(Mark::CatchUpBeforeAdopting);
            self.request_missing(ctx);
            return;
        };
        let headers = chosen.headers.clone();
        let commit = chosen.commit;
        let cut = self.adopt(ctx, &headers, common_op);
        self.log_view = self.view;
        self.commit_up_to(ctx, commit);
        self.write_hard_state(ctx, cut);
        self.timers.resend = None;
        if self.primary_of(self.view) == self.members.me() {
            self.set_phase(Phase::Repairing);
            self.advance_view_change(ctx);
        } else {
            let mut backup = Backup::new(ctx.now.monotonic);
            backup.led = true;
            // Payloads up to the commit may be missing. They are committed once they arrive.
            backup.announced_commit = commit;
            self.status = Status::Backup(backup);
            self.view_change_requests.fill(ViewChangeRequest::default());
            self.request_missing(ctx);
            // The primary's heartbeat may have overtaken its log, and an idle group does not repeat it.
            if let Some((_, beat)) = self.last_heartbeat.filter(|(_, beat)| beat.view == self.view) {
                ctx.marks.hit(Mark::EarlyBeatTaken);
                self.on_primary_heartbeat(ctx, beat);
            }
        }
        self.arm_progress_timer(ctx);
    }

    /// Returns the highest op at which the local log and the chosen log are known to agree. On a
    /// backup whose snapshot extends beyond the chosen log, that is the chosen head. The view's
    /// primary cannot have received such a snapshot in this view.
    fn common_op(&self, chosen: &ChosenLog) -> Option<Op> {
        let head = chosen.headers.last()?.op();
        if head < self.log.base_op() {
            return (self.primary_of(self.view) != self.members.me()).then_some(head);
        }
        let same = |header: &&EntryHeader| self.log.contains(header.op(), header.hash());
        chosen.headers.iter().rev().find(same).map(|header| header.op())
    }

    /// Replaces the log above `common_op` with `headers`. Returns the op above which the log was
    /// truncated, if it was. Catch-up may have fetched entries that were committed after the view
    /// started. Those follow the last header and are kept.
    fn adopt(&mut self, ctx: &mut Context<'_>, headers: &[EntryHeader], common_op: Op) -> Option<Op> {
        let whole = headers.last().is_some_and(|head| head.op() == common_op);
        let keep = if whole { common_op.max(self.commit) } else { common_op };
        if keep > common_op {
            ctx.marks.hit(Mark::CommittedTailKept);
        }
        if !whole {
            ctx.marks.hit(Mark::HeadersAdopted);
        }
        let cut = (self.log.head_op() > keep).then_some(keep);
        if cut.is_some() {
            assert!(keep >= self.commit, "the log of view {} drops the commit at {}", self.view, self.commit);
            ctx.marks.hit(Mark::TailCut);
            self.log.truncate_above(keep);
        }
        for header in headers.iter().filter(|header| header.op() > common_op) {
            self.log.append_header(*header);
        }
        cut
    }

    /// Starts the view on the new primary once no payload is missing and the log view is durable.
    fn try_start(&mut self, ctx: &mut Context<'_>, durable: bool) {
        assert!(self.primary_of(self.view) == self.members.me(), "only a view's primary starts it");
        assert!(self.log_view == self.view, "a view starts with its own log");
        if self.log.first_missing_above(self.applied).is_some() {
            ctx.marks.hit(Mark::StartWaitsForPayloads);
            self.request_missing(ctx);
            return;
        }
        if !durable {
            return;
        }
        let commit = self.commit;
        let head = self.log.head_op();
        let now = ctx.now.monotonic;
        self.status = Status::Primary(Primary::new(commit, head, self.members.len(), now));
        self.view_change_requests.fill(ViewChangeRequest::default());
        self.timers.resend = None;
        for to in self.members.others().collect::<Vec<_>>() {
            self.send_start_view(ctx, to);
        }
        self.acknowledge_own(ctx);
        self.arm_progress_timer(ctx);
    }

    fn send_start_view(&self, ctx: &mut Context<'_>, to: usize) {
        assert!(self.leads(), "only the primary of a durable view sends its log");
        let view = self.view;
        let commit = self.commit;
        let headers = self.suffix_headers();
        self.send(ctx, to, VsrMessage::StartView { view, commit, headers });
    }

    /// Retransmits the requests that are still unanswered.
    pub(in crate::consensus::replica) fn resend(&mut self, ctx: &mut Context<'_>) {
        self.resend_start_view_change(ctx);
        match &self.status {
            Status::Primary(_) | Status::Election(_) | Status::Outside => self.request_missing(ctx),
            Status::Backup(_) => {
                if self.view_change_requests[self.members.me()].view > self.view {
                    self.schedule_resend(ctx);
                }
                self.request_missing(ctx);
            }
            Status::ViewChange(change) => {
                let collects = matches!(change.phase, Phase::Collecting(_));
                if collects {
                    ctx.marks.hit(Mark::LogToldAgain);
                }
                self.advance_view_change(ctx);
                if collects || self.is_behind() {
                    self.request_missing(ctx);
                }
                self.schedule_resend(ctx);
            }
        }
    }
}

impl ChosenLog {
    /// Returns the lowest op in `headers`, which is committed.
    pub(in crate::consensus::replica) fn anchor(&self) -> Option<Op> {
        self.headers.first().map(|header| header.op())
    }

    /// Returns true if the headers form a hash chain that includes the commit.
    fn is_consistent(&self) -> bool {
        let links = self.headers.windows(2).all(|pair| match pair {
            [below, above] => chains(below, above),
            _ => true,
        });
        let head = self.headers.last().map(|header| header.op());
        links && self.anchor().is_some_and(|anchor| anchor <= self.commit) && head >= Some(self.commit)
    }
}

/// Lifetime of a `StartViewChange` in resend intervals. It tolerates a lost retransmission or two.
const REQUEST_LIFETIME_RESENDS: u64 = 5;
