//! One application type and one workload type for the tests' toy applications, so that the node and
//! the world are compiled once for all of them.
//!
//! Only the methods below reach a toy. Add any other method here before a toy overrides it.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use chronon_core::kernel::{
    ApplyContext, ChrApplication, Chunk, Cursor, Event, Outcome, QueryContext, Schema, SideEffect,
    SideEffectId,
};
use chronon_core::types::{GroupInit, Timestamp};

use super::Simulation;
use crate::random::Draw;
use crate::workload::{Asking, Workload};

/// An application that nobody queries. It stays at schema 1 unless its workload activates schema 2.
#[derive(Clone)]
pub(crate) struct Toy(Arc<dyn AnyApplication>);

pub(crate) struct ToyState(Box<dyn AnyState>);

pub(crate) struct ToyWorkload(Box<dyn AnyWorkload>);

pub(crate) fn toy<A, W>(application: A, workload: W) -> Simulation<Toy, ToyWorkload>
where
    A: ChrApplication<Error = (), State: Send + Sync> + Send + Sync + 'static,
    W: Workload<A> + Send + Sync + 'static,
{
    assert!(A::SCHEMA <= Toy::SCHEMA);
    Simulation::new(
        Toy(Arc::new(application.clone())),
        ToyWorkload(Box::new(Paired { application, workload })),
    )
}

trait AnyState: Any + Send + Sync {
    fn copy(&self) -> ToyState;
}

impl<S: Any + Clone + Send + Sync> AnyState for S {
    fn copy(&self) -> ToyState {
        ToyState(Box::new(self.clone()))
    }
}

impl Clone for ToyState {
    fn clone(&self) -> Self {
        AnyState::copy(&*self.0)
    }
}

impl ToyState {
    fn get<S: Any>(&self) -> &S {
        <dyn Any>::downcast_ref(&*self.0).expect("a toy gets its own state")
    }

    fn get_mut<S: Any>(&mut self) -> &mut S {
        <dyn Any>::downcast_mut(&mut *self.0).expect("a toy gets its own state")
    }
}

trait AnyApplication: Send + Sync {
    fn genesis(&self, group: &GroupInit) -> ToyState;
    fn apply(&self, state: &mut ToyState, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()>;
    fn snapshot(&self, state: &ToyState, from: Cursor, out: &mut Chunk) -> Option<Cursor>;
    fn restore(&self, state: &mut ToyState, from: Schema, chunk: &[u8]) -> Result<(), ()>;
    fn next_wakeup(&self, state: &ToyState) -> Option<Timestamp>;
    fn migrate(&self, state: &mut ToyState, from: Schema, to: Schema);
}

impl<A: ChrApplication<Error = (), State: Send + Sync> + Send + Sync + 'static> AnyApplication for A {
    fn genesis(&self, group: &GroupInit) -> ToyState {
        ToyState(Box::new(ChrApplication::genesis(self, group)))
    }

    fn apply(&self, state: &mut ToyState, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        ChrApplication::apply(self, state.get_mut(), event, ctx)
    }

    fn snapshot(&self, state: &ToyState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        ChrApplication::snapshot(self, state.get(), from, out)
    }

    fn restore(&self, state: &mut ToyState, from: Schema, chunk: &[u8]) -> Result<(), ()> {
        ChrApplication::restore(self, state.get_mut(), from, chunk)
    }

    fn next_wakeup(&self, state: &ToyState) -> Option<Timestamp> {
        ChrApplication::next_wakeup(self, state.get())
    }

    fn migrate(&self, state: &mut ToyState, from: Schema, to: Schema) {
        ChrApplication::migrate(self, state.get_mut(), from, to);
    }
}

impl ChrApplication for Toy {
    const SCHEMA: Schema = Schema(2);
    type State = ToyState;
    type QueryRequest = ();
    type QueryResponse = ();
    type Error = ();

    fn genesis(&self, group: &GroupInit) -> ToyState {
        self.0.genesis(group)
    }

    fn apply(&self, state: &mut ToyState, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        self.0.apply(state, event, ctx)
    }

    fn query(&self, _state: &ToyState, _request: (), _ctx: &mut QueryContext) {}

    fn snapshot(&self, state: &ToyState, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        self.0.snapshot(state, from, out)
    }

    fn restore(&self, state: &mut ToyState, from: Schema, chunk: &[u8]) -> Result<(), ()> {
        self.0.restore(state, from, chunk)
    }

    fn next_wakeup(&self, state: &ToyState) -> Option<Timestamp> {
        self.0.next_wakeup(state)
    }

    fn migrate(&self, state: &mut ToyState, from: Schema, to: Schema) {
        self.0.migrate(state, from, to);
    }
}

trait AnyWorkload: Send + Sync {
    fn fork(&self) -> ToyWorkload;
    fn kinds(&self) -> &[&'static str];
    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes;
    fn took_effect(&mut self, group: &GroupInit, id: SideEffectId, effect: &SideEffect)
    -> Result<(), String>;
    fn skips_after(&self, group: &GroupInit) -> Option<u64>;
    fn activates_at(&self, group: &GroupInit) -> Option<u64>;
    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String>;
    fn converged(&self, group: &GroupInit, state: &ToyState) -> Result<(), String>;
}

#[derive(Clone)]
struct Paired<A, W> {
    application: A,
    workload: W,
}

impl<A: ChrApplication + Send + Sync + 'static, W: Workload<A> + Send + Sync + 'static> AnyWorkload
    for Paired<A, W>
{
    fn fork(&self) -> ToyWorkload {
        ToyWorkload(Box::new(self.clone()))
    }

    fn kinds(&self) -> &[&'static str] {
        self.workload.kinds()
    }

    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
        self.workload.command(group, asking, draw)
    }

    fn took_effect(
        &mut self,
        group: &GroupInit,
        id: SideEffectId,
        effect: &SideEffect,
    ) -> Result<(), String> {
        self.workload.took_effect(group, id, effect)
    }

    fn skips_after(&self, group: &GroupInit) -> Option<u64> {
        self.workload.skips_after(group)
    }

    fn activates_at(&self, group: &GroupInit) -> Option<u64> {
        self.workload.activates_at(group)
    }

    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String> {
        self.workload.answered(group, body, outcome)
    }

    fn converged(&self, group: &GroupInit, state: &ToyState) -> Result<(), String> {
        self.workload.converged(group, &self.application, state.get())
    }
}

impl Clone for ToyWorkload {
    fn clone(&self) -> Self {
        self.0.fork()
    }
}

impl Workload<Toy> for ToyWorkload {
    fn kinds(&self) -> &[&'static str] {
        self.0.kinds()
    }

    fn command(&mut self, group: &GroupInit, asking: Asking, draw: &mut Draw) -> Bytes {
        self.0.command(group, asking, draw)
    }

    fn took_effect(
        &mut self,
        group: &GroupInit,
        id: SideEffectId,
        effect: &SideEffect,
    ) -> Result<(), String> {
        self.0.took_effect(group, id, effect)
    }

    fn skips_after(&self, group: &GroupInit) -> Option<u64> {
        self.0.skips_after(group)
    }

    fn activates_at(&self, group: &GroupInit) -> Option<u64> {
        self.0.activates_at(group)
    }

    fn answered(&mut self, group: &GroupInit, body: &[u8], outcome: &Outcome) -> Result<(), String> {
        self.0.answered(group, body, outcome)
    }

    fn converged(&self, group: &GroupInit, _application: &Toy, state: &ToyState) -> Result<(), String> {
        self.0.converged(group, state)
    }
}
