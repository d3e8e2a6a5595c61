//! The adapter from [`Application`] to the kernel's [`ChrApplication`].
//!
//! A snapshot slice is one byte, which is 1 in the last slice, and then a part of the application's
//! snapshot.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use chronon_core::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use chronon_core::types::{Blob, GroupInit, Timestamp};

use crate::{Application, decode, encode};

/// An [`Application`] that a node can serve and the simulator can run.
///
/// A command is an encoded event. Its reply is an encoded answer, or empty if there is none.
#[derive(Clone, Debug)]
pub struct Replicated<A>(pub A);

/// One replica's state. Clones share it.
pub struct Replica<S> {
    version: Arc<Version<S>>,
    /// The slices of a snapshot that is being restored.
    received: Vec<u8>,
}

struct Version<S> {
    state: S,
    /// Kept, so that the state is encoded once and not for each slice.
    snapshot: OnceLock<Vec<u8>>,
}

impl<S> Replica<S> {
    fn new(state: S) -> Self {
        Self { version: Arc::new(Version { state, snapshot: OnceLock::new() }), received: Vec::new() }
    }

    /// Returns the application's state.
    pub fn state(&self) -> &S {
        &self.version.state
    }
}

impl<S> Clone for Replica<S> {
    fn clone(&self) -> Self {
        Self { version: Arc::clone(&self.version), received: self.received.clone() }
    }
}

impl<A: Application> ChrApplication for Replicated<A> {
    const SCHEMA: Schema = Schema::FIRST;
    type State = Replica<A::State>;
    type QueryRequest = Blob;
    type QueryResponse = Result<Blob, String>;
    type Error = String;

    fn genesis(&self, _group: &GroupInit) -> Self::State {
        Replica::new(self.0.genesis())
    }

    fn apply(
        &self,
        replica: &mut Self::State,
        event: Event<'_>,
        ctx: &mut ApplyContext<'_>,
    ) -> Result<Bytes, String> {
        let event = match event {
            Event::Command(body) => decode(body)?,
            Event::Wakeup => match self.0.timer(replica.state()) {
                Some((due, event)) if due <= ctx.timestamp() => event,
                _ => return Ok(Bytes::new()),
            },
            Event::SideEffect { .. } => return Ok(Bytes::new()),
        };
        let reply = self.0.reply(&event);
        let (state, side_effects) = self.0.apply(replica.state(), event, ctx)?;
        let reply = reply.map_or_else(Vec::new, |query| encode(&self.0.query(&state, query)));
        for side_effect in side_effects {
            ctx.emit(side_effect);
        }
        *replica = Replica::new(state);
        Ok(reply.into())
    }

    fn query(&self, replica: &Self::State, request: Blob, _ctx: &mut QueryContext) -> Self::QueryResponse {
        Ok(encode(&self.0.query(replica.state(), decode(request.as_slice())?)).into())
    }

    fn snapshot(&self, replica: &Self::State, from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        let whole = replica.version.snapshot.get_or_init(|| self.0.snapshot(replica.state()));
        let index: usize = from.get().unwrap_or_default();
        let is_last = (index + 1) * SLICE_BYTES >= whole.len();
        out.push(u8::from(is_last));
        out.extend_from_slice(whole.chunks(SLICE_BYTES).nth(index).unwrap_or_default());
        (!is_last).then(|| Cursor::after(&(index + 1)))
    }

    fn restore(&self, replica: &mut Self::State, _from: Schema, chunk: &[u8]) -> Result<(), String> {
        let [is_last @ (0 | 1), part @ ..] = chunk else {
            return Err("not a slice of this application's snapshot".to_owned());
        };
        replica.received.extend_from_slice(part);
        if *is_last == 1 {
            *replica = Replica::new(self.0.restore(&replica.received)?);
        }
        Ok(())
    }

    fn next_wakeup(&self, replica: &Self::State) -> Option<Timestamp> {
        self.0.timer(replica.state()).map(|(due, _)| due)
    }
}

pub(crate) const SLICE_BYTES: usize = 64 << 10;
