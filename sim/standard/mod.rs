//! The application and workload that `chronon-sim` simulates: the built-in applications, plus a
//! `fragile` test application in some seeds.

mod drills;
mod fragile;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::kernel::runs::{Needs, Tiered, Upcoming};
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, FreezeRequest, Outcome, QueryContext, Schema,
    SideEffect, SideEffectId,
};
use chronon_core::types::slices::{ExcerptRequest, Slicer};
use chronon_core::types::{Blob, GroupInit, Op, TimeReset, Timestamp};
use chronon_db::builtin::{Builtin, BuiltinError, BuiltinQuery, BuiltinState, BuiltinView};

use crate::config::Setup;
use crate::random::Draw;
use crate::run::Simulation;
use crate::workload::DrillOutcome;
use crate::workload::{Asking, BuiltinWorkload, Workload};
use fragile::{Fragile, Handling};

/// Returns the simulation that runs seeds, scenarios and the regression corpus.
pub fn simulation() -> Simulation<Standard, StandardWorkload> {
    Simulation::new(Standard, StandardWorkload::default())
}

/// Returns the simulation whose seeds all run in one search.
#[cfg(test)]
pub(crate) fn searching(search: crate::config::Search) -> Simulation<Standard, StandardWorkload> {
    let focus = crate::config::Focus { search: Some(search), profile: None };
    simulation().with_focus(focus).expect("the workload has brokers")
}

/// An application that adds groups of kind `fragile` to [`Builtin`].
#[derive(Clone, Copy, Debug)]
pub struct Standard;

/// The state of a group.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a group has one state, and the variants are a released interface"
)]
pub enum StandardState {
    /// The state of a built-in application.
    Builtin(BuiltinState),
    /// The state of a `fragile` group.
    Fragile(Fragile),
}

impl ChrApplication for Standard {
    const SCHEMA: Schema = fragile::SCHEMA;
    const TIME_RESET: Option<Schema> = Builtin::TIME_RESET;
    type State = StandardState;
    type QueryRequest = BuiltinQuery;
    type QueryResponse = BuiltinView;
    type Error = BuiltinError;

    fn genesis(&self, group: &GroupInit) -> StandardState {
        if is_fragile(group) {
            return StandardState::Fragile(Fragile::default());
        }
        StandardState::Builtin(Builtin.genesis(group))
    }

    fn apply(
        &self,
        state: &mut StandardState,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, BuiltinError> {
        match state {
            StandardState::Builtin(state) => Builtin.apply(state, event, ctx),
            StandardState::Fragile(state) => state.apply(event, ctx).ok_or(BuiltinError::UnknownKind),
        }
    }

    fn query(&self, state: &StandardState, request: BuiltinQuery, ctx: &mut QueryContext) -> BuiltinView {
        match state {
            StandardState::Builtin(state) => Builtin.query(state, request, ctx),
            StandardState::Fragile(state) => BuiltinView::Balance(Some(state.count)),
        }
    }

    fn is_query_ready(&self, state: &StandardState, request: &BuiltinQuery) -> bool {
        state.builtin().is_none_or(|state| Builtin.is_query_ready(state, request))
    }

    fn excerpt_request(&self, state: &StandardState, request: &BuiltinQuery) -> Option<ExcerptRequest> {
        Builtin.excerpt_request(state.builtin()?, request)
    }

    fn slicer(&self, state: &StandardState) -> Option<Slicer> {
        Builtin.slicer(state.builtin()?)
    }

    fn tiered<'a>(&self, state: &'a StandardState) -> Option<&'a dyn Tiered> {
        Builtin.tiered(state.builtin()?)
    }

    fn tiered_mut<'a>(&self, state: &'a mut StandardState) -> Option<&'a mut dyn Tiered> {
        if let StandardState::Builtin(state) = state { Builtin.tiered_mut(state) } else { None }
    }

    fn declare_for_entry(
        &self,
        state: &StandardState,
        events: &[Upcoming<'_>],
        now: Timestamp,
        needs: &mut Needs,
    ) {
        state.builtin().into_iter().for_each(|state| Builtin.declare_for_entry(state, events, now, needs));
    }

    fn declare_for_query(&self, state: &StandardState, request: &BuiltinQuery, needs: &mut Needs) {
        state.builtin().into_iter().for_each(|state| Builtin.declare_for_query(state, request, needs));
    }

    fn watched_parts(&self, state: &StandardState, request: &BuiltinQuery) -> Option<Vec<u32>> {
        Builtin.watched_parts(state.builtin()?, request)
    }

    fn parts_changed_after(&self, state: &StandardState, op: Op) -> Option<Vec<u32>> {
        Builtin.parts_changed_after(state.builtin()?, op)
    }

    fn freeze_request(&self, state: &StandardState, request: &BuiltinQuery) -> Option<FreezeRequest> {
        Builtin.freeze_request(state.builtin()?, request)
    }

    fn snapshot(&self, state: &StandardState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        match state {
            StandardState::Builtin(state) => Builtin.snapshot(state, from, out),
            StandardState::Fragile(state) => {
                out.extend(codec::encode(state));
                None
            }
        }
    }

    fn restore(&self, state: &mut StandardState, from: Schema, chunk: &[u8]) -> Result<(), BuiltinError> {
        match state {
            StandardState::Builtin(state) => Builtin.restore(state, from, chunk),
            StandardState::Fragile(state) => {
                *state = codec::decode(chunk).map_err(|_| BuiltinError::UnknownKind)?;
                Ok(())
            }
        }
    }

    fn reset_time(&self, state: &mut StandardState, reset: TimeReset) {
        match state {
            StandardState::Builtin(state) => Builtin.reset_time(state, reset),
            StandardState::Fragile(state) => state.alarm = state.alarm.map(|at| at.min(reset.to)),
        }
    }

    fn note_rebuild(&self, state: &mut StandardState, now: Timestamp) {
        if let StandardState::Builtin(state) = state {
            Builtin.note_rebuild(state, now);
        }
    }

    fn migrate(&self, state: &mut StandardState, from: Schema, to: Schema) {
        match state {
            StandardState::Builtin(state) => Builtin.migrate(state, from, to),
            StandardState::Fragile(state) => state.migrate(),
        }
    }

    fn oldest_referenced_op(&self, state: &StandardState) -> Option<Op> {
        Builtin.oldest_referenced_op(state.builtin()?)
    }

    fn keeps_history(&self, state: &StandardState) -> bool {
        state.builtin().is_none_or(|state| Builtin.keeps_history(state))
    }

    fn least_schema(&self, state: &StandardState) -> Schema {
        state.builtin().map_or(Schema::FIRST, |state| Builtin.least_schema(state))
    }

    fn allowed_when_disk_full(&self, state: &StandardState, command: &[u8]) -> bool {
        state.builtin().is_some_and(|state| Builtin.allowed_when_disk_full(state, command))
    }

    fn next_wakeup(&self, state: &StandardState) -> Option<Timestamp> {
        match state {
            StandardState::Builtin(state) => Builtin.next_wakeup(state),
            StandardState::Fragile(state) => state.alarm,
        }
    }
}

impl StandardState {
    fn builtin(&self) -> Option<&BuiltinState> {
        match self {
            Self::Builtin(state) => Some(state),
            Self::Fragile(_) => None,
        }
    }
}

/// The workload for [`Standard`]. An operator skips a panic in a `fragile` group; a panic in any
/// other group fails the run.
#[derive(Clone, Debug, Default)]
pub struct StandardWorkload {
    builtin: BuiltinWorkload,
    fragile: Handling,
}

impl Workload<Standard> for StandardWorkload {
    fn kinds(&self) -> &[&'static str] {
        self.builtin.kinds()
    }

    fn rare_kind(&self) -> Option<&'static str> {
        Some(fragile::KIND)
    }

    fn has_brokers(&self) -> bool {
        true
    }

    fn drill(&self, seed: u64) -> Vec<DrillOutcome> {
        drills::run(seed)
    }

    fn begin(&mut self, config: &Setup) {
        self.builtin.begin(config);
        self.fragile = Handling::of(config);
    }

    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
        if is_fragile(group) {
            return self.fragile.command(draw);
        }
        self.builtin.command(group, asking, draw)
    }

    fn question(&self, group: &GroupInit, draw: &mut Draw) -> Option<Blob> {
        if is_fragile(group) {
            return Some(Blob::from(codec::encode(&BuiltinQuery::Balance { account: 1 })));
        }
        self.builtin.question(group, draw)
    }

    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String> {
        match outcome {
            _ if !is_fragile(group) => self.builtin.answered(group, body, outcome),
            Outcome::Done(answer) => fragile::judge(answer.as_slice()),
            _ => Ok(()),
        }
    }

    fn took_effect(
        &mut self,
        _: &GroupInit,
        _: SideEffectId,
        side_effect: &SideEffect,
    ) -> Result<(), String> {
        fragile::judge_side_effect(side_effect)
    }

    fn skips_after(&self, group: &GroupInit) -> Option<u64> {
        is_fragile(group).then_some(self.fragile.skips_after_ns)
    }

    fn activates_at(&self, group: &GroupInit) -> Option<u64> {
        if is_fragile(group) { Some(self.fragile.activates_at_ns) } else { self.builtin.activates_at(group) }
    }

    fn queues(&self, group: &GroupInit) -> &[&'static str] {
        if is_fragile(group) { &[fragile::QUEUE] } else { self.builtin.queues(group) }
    }

    fn converged(&self, group: &GroupInit, _: &Standard, state: &StandardState) -> Result<(), String> {
        state.builtin().map_or(Ok(()), |state| self.builtin.converged(group, &Builtin, state))
    }
}

fn is_fragile(group: &GroupInit) -> bool {
    group.kind == fragile::KIND
}
