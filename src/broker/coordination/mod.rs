//! Procedures that call the catalog's coordinator: Kafka groups, and the transactions of all front ends.

mod client;
pub(crate) mod groups;
pub(crate) mod holds;
pub(crate) mod producers;
mod resolution;
pub(crate) mod settings;
mod staging;
pub(crate) mod transactions;

pub(crate) use client::{ask, execute, listeners, summary};
pub(crate) use resolution::{abort_in, resolve_in, resolve_pending, unfinished_among};
