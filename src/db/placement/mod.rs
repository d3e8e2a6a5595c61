//! Placement: assigns each consensus group to a few of the cluster's nodes.
//!
//! The catalog replicates the [`Map`]. [`plan`] computes the moves that balance it, and the
//! [`Controller`] turns the map and the nodes' reports into the next steps. All three are pure.
//! `docs/internals/broker.md` explains the design.

mod commands;
mod controller;
mod error;
mod layout;
mod map;
mod planner;
#[cfg(test)]
mod tests;

pub use commands::{Change, NodeReport, PlacementCommand};
pub use controller::{Action, Controller, Observation};
pub use error::PlacementError;
pub use map::{
    GroupEntry, Map, MapQuery, MapView, Members, Move, NodeEntry, NodeState, Reason, Settings, Usage,
};
pub use planner::{Conditions, plan};
