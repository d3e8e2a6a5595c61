//! A replicated application as one pure function over serde types.
//!
//! Implement [`Application`]. `chronon_sim::app` simulates it, and [`Replicated`] turns it into the
//! [`ChrApplication`](chronon_core::kernel::ChrApplication) that a node serves.
//! `docs/libraries/applications.md` has a complete program.
//!
//! Each event copies the state and each snapshot encodes it at once, so this suits states of up to
//! a few megabytes. For larger ones, for schemas, or to learn the outcome of a side effect,
//! implement `ChrApplication` itself.

mod encoding;
mod replicated;
#[cfg(test)]
mod tests;

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use chronon_core::kernel::{ApplyContext, Retry, SideEffect};
pub use chronon_core::types::{Nanos, Timestamp};
pub use encoding::{decode, encode};
pub use replicated::{Replica, Replicated};

/// The result of [`Application::apply`]: the new state and its side effects, or the reason why the
/// event is rejected.
pub type Applied<State> = Result<(State, Vec<SideEffect>), String>;

/// A deterministic state machine that Chronon replicates.
///
/// Every method must give the same result on every replica. Take the time from
/// [`ApplyContext::timestamp`] and randomness from [`ApplyContext::random`]. Keep collections in a
/// `BTreeMap` or `BTreeSet`, because the order of a `HashMap` differs between processes.
pub trait Application: Clone {
    /// The replicated state.
    type State: Serialize + DeserializeOwned + 'static;
    /// A client's command or a timer. Reports show its `Debug` text.
    type Event: Debug + Serialize + DeserializeOwned;
    /// The argument of [`Self::query`].
    type Query: Debug + Serialize + DeserializeOwned;
    /// The result of [`Self::query`] and of [`Self::reply`].
    type Answer: Debug + Serialize + DeserializeOwned;

    /// Returns the initial state.
    fn genesis(&self) -> Self::State;

    /// Applies a committed event, on every replica and in log order.
    ///
    /// # Errors
    /// The reason for a rejection, which the client receives. The state stays as it is.
    fn apply(&self, state: &Self::State, event: Self::Event, ctx: &ApplyContext<'_>) -> Applied<Self::State>;

    /// Reads the state on one replica, without a log entry.
    fn query(&self, state: &Self::State, query: Self::Query) -> Self::Answer;

    /// Returns the query that answers the client of `event`. It runs on the state right after the
    /// event. By default the client learns only that the event succeeded.
    fn reply(&self, event: &Self::Event) -> Option<Self::Query> {
        let _ = event;
        None
    }

    /// Returns the next timer: the cluster applies this event at this time. Applying it must succeed
    /// and remove the timer, or it fires again at once.
    fn timer(&self, state: &Self::State) -> Option<(Timestamp, Self::Event)> {
        let _ = state;
        None
    }

    /// Serializes the state. Equal states must give equal bytes. The default is [`encode`].
    fn snapshot(&self, state: &Self::State) -> Vec<u8> {
        encode(state)
    }

    /// Reads what [`Self::snapshot`] wrote. The default is [`decode`].
    ///
    /// # Errors
    /// The reason why `snapshot` is not a state.
    fn restore(&self, snapshot: &[u8]) -> Result<Self::State, String> {
        decode(snapshot)
    }
}
