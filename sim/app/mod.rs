//! Simulates an [`Application`], given only a command generator and an invariant.
//!
//! `docs/libraries/applications.md` has a complete program.

#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::process::ExitCode;
use std::sync::Arc;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::types::{Blob, GroupInit};
use serde::de::DeserializeOwned;

pub use crate::random::Draw;
pub use chronon_app::*;

use crate::run::Simulation;
use crate::workload::{Asking, Body, StateCheck, Workload};

/// The workload of an [`Application`].
pub struct Testbed<A: Application> {
    application: A,
    events: fn(&mut Draw) -> A::Event,
    queries: Option<fn(&mut Draw) -> A::Query>,
    invariant: Invariant<A::State>,
}

/// A check of the state. The error says what is wrong.
pub type Invariant<State> = fn(&State) -> Result<(), String>;

// A derived `Clone` would require it of the event and state types too.
impl<A: Application> Clone for Testbed<A> {
    fn clone(&self) -> Self {
        Self { application: self.application.clone(), ..*self }
    }
}

impl<A: Application> Testbed<A> {
    /// Creates a workload whose clients send what `events` draws. The simulator checks `invariant`
    /// after every event.
    pub fn new(application: A, events: fn(&mut Draw) -> A::Event, invariant: Invariant<A::State>) -> Self {
        Self { application, events, queries: None, invariant }
    }

    /// Adds readers, which send what `queries` draws.
    #[must_use]
    pub fn with_queries(self, queries: fn(&mut Draw) -> A::Query) -> Self {
        Self { queries: Some(queries), ..self }
    }

    /// Returns the simulation, to run seeds in a test.
    pub fn simulation(self) -> Simulation<Replicated<A>, Self> {
        Simulation::new(Replicated(self.application.clone()), self)
    }

    /// Runs the simulator's commands with the arguments of this process. `program` is the command
    /// that starts it, for help and replay lines.
    pub fn main(self, program: &'static str) -> ExitCode
    where
        A: Sync,
    {
        crate::cli::main_of(program, std::env::args_os().skip(1), Replicated(self.application.clone()), self)
    }
}

impl<A: Application> Workload<Replicated<A>> for Testbed<A> {
    fn kinds(&self) -> &[&'static str] {
        &["app"]
    }

    fn command(&mut self, _group: &GroupInit, _asking: Asking, draw: &mut Draw) -> Bytes {
        encode(&(self.events)(draw)).into()
    }

    fn question(&self, _group: &GroupInit, draw: &mut Draw) -> Option<Blob> {
        let query = Blob::from(encode(&self.queries?(draw)));
        Some(codec::encode(&query).into())
    }

    fn invariant(&self, _group: &GroupInit) -> Option<StateCheck<Replica<A::State>>> {
        let invariant = self.invariant;
        Some(Arc::new(move |replica| invariant(replica.state())))
    }

    fn describe(_kind: &str, body: Body<'_>) -> Option<String> {
        match body {
            Body::Command(bytes) => debug::<A::Event>(bytes),
            Body::Reply([]) => Some("ok".to_owned()),
            Body::Reply(bytes) => debug::<A::Answer>(bytes),
            Body::Rejection(bytes) => codec::decode(bytes).ok(),
            Body::Query(bytes) => debug::<A::Query>(codec::decode::<Blob>(bytes).ok()?.as_slice()),
            Body::Answer(bytes) => match codec::decode::<Result<Blob, String>>(bytes).ok()? {
                Ok(answer) => debug::<A::Answer>(answer.as_slice()),
                Err(why) => Some(why),
            },
        }
    }
}

/// Returns `None` for other bytes, which some simulated clients send on purpose.
fn debug<T: Debug + DeserializeOwned>(bytes: &[u8]) -> Option<String> {
    decode::<T>(bytes).ok().map(|value| format!("{value:?}"))
}
