//! Halts a group when its application cannot execute an event, and rebuilds its state once the log
//! skips that event.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::queue::Queue;
use super::{Group, Replay};
use crate::codec;
use crate::consensus::Context;
use crate::kernel::runs::Source;
use crate::kernel::{Applied, Applier, ChrApplication, EventPlace, Executor, Halt};
use crate::node::io::{Answer, NodeEffect, NodeEffects};
use crate::types::{EntryHeader, EntryKind, Mark, Marks};

impl<A: ChrApplication> Group<A> {
    /// Registers the committed skip entries above the applied op. The executor must know of a skip
    /// before it reaches the event, or it would panic again.
    pub(super) fn look_ahead(&mut self) {
        self.looked_to = self.looked_to.max(self.replica.applied());
        let commit = self.replica.commit().op_or_genesis();
        while self.looked_to < commit {
            let op = self.looked_to.next();
            if self.replica.committed_kind(op) == Some(EntryKind::Skip) {
                let Some(entry) = self.replica.committed_entry(op) else { return };
                // A malformed skip entry is detected when it is applied.
                let place = codec::decode::<EventPlace>(entry.payload());
                place.into_iter().for_each(|place| self.executor.expect_skip(place));
            }
            self.looked_to = op;
        }
    }

    /// Halts the group: discards the application's state, which is now unreliable, and notifies all
    /// waiting clients and queries.
    pub(in crate::node) fn enter_halt(
        &mut self,
        halt: Halt,
        effects: &mut NodeEffects,
        marks: &mut dyn Marks,
    ) {
        marks.hit(Mark::GroupHalted);
        self.executor.lose_state();
        self.executed.clear();
        self.queue = Queue::default();
        self.waking = None;
        self.runs.stop_building();
        for (client, (number, route)) in core::mem::take(&mut self.waiting) {
            let reply = self.reply(client, number, Answer::Halted(halt.clone()));
            effects.push(NodeEffect::Reply { route, reply });
        }
        self.queries.halt(&halt, effects);
        self.halted = Some(halt);
    }

    /// Returns true if the log skips the event that halted this replica. It can then resume once
    /// its state is rebuilt.
    pub(in crate::node) fn may_resume(&self) -> bool {
        let halt = self.halted.as_ref().filter(|halt| halt.skippable);
        halt.is_some_and(|halt| self.executor.skips().contains(&halt.place))
    }

    /// Starts to rebuild the state by replaying the log on `executor`, a restored snapshot that ends with `last`.
    pub(in crate::node) fn rebuild_state(
        &mut self,
        ctx: &mut Context<'_>,
        mut executor: Executor<A>,
        last: EntryHeader,
    ) {
        // This snapshot came from a peer while this replica was the primary.
        if last.op() > self.replica.applied() {
            if self.replica.install_snapshot(ctx, last, executor.membership())
                || self.replica.pass_to(last.op())
            {
                ctx.marks.hit(Mark::StateFromAhead);
                self.take_executor(executor);
            }
        } else if self.halted.is_some() {
            self.executor.skips().iter().for_each(|place| executor.expect_skip(*place));
            self.replay = Some(Box::new(Replay { executor, applier: Applier::default() }));
        }
    }

    pub(in crate::node) fn is_replaying(&self) -> bool {
        self.replay.is_some()
    }

    /// Replays the log up to the applied op, as far as the rows on disk allow, and then resumes the group.
    ///
    /// # Errors
    /// A halt that cannot be skipped, if the replay panics or gives different outcomes.
    pub(super) fn continue_replay(&mut self, marks: &mut dyn Marks) -> Result<(), Halt> {
        let Some(mut replay) = self.replay.take() else { return Ok(()) };
        let Replay { executor, applier } = &mut *replay;
        while executor.applied() < self.replica.applied() {
            // An entry that is corrupt on disk is either still in memory or will be repaired by a
            // peer.
            let Some(entry) = self.replica.committed_entry(executor.applied().next()) else { return Ok(()) };
            let source =
                &mut Source { cache: &mut self.runs.cache, log: &|op| self.replica.committed_payload(op) };
            // This entry was executed here before. A panic now means that the application is not
            // deterministic.
            let again = applier.apply(executor, &entry, source, &mut Vec::new(), marks);
            if again.map_err(|halt| Halt { skippable: false, ..halt })? == Applied::AfterReads {
                self.replay = Some(replay);
                return Ok(());
            }
        }
        if executor.digest() != self.executor.digest() {
            let place = EventPlace { op: executor.applied(), index: 0 };
            let what = "what was applied up to here, applied once more, gives something else: the application is not \
                        deterministic";
            return Err(Halt { place, skippable: false, what: what.into() });
        }
        marks.hit(Mark::StateRebuilt);
        self.take_executor(replay.executor);
        Ok(())
    }
}
