//! Unstable: the layer under all front ends. It imports none of them.

pub(crate) mod access;
pub(crate) mod budget;
pub(crate) mod convert;
pub(crate) mod dead_letters;
pub(crate) mod delivery_ids;
pub(crate) mod fates;
pub mod host;
pub(crate) mod job_options;
pub(crate) mod kafka_groups;
pub(crate) mod outage;
pub(crate) mod pages;
pub(crate) mod settings;
mod state;
pub(crate) mod timestamps;
pub mod tls;
pub(crate) mod trace_headers;
pub(crate) mod transactions;
pub(crate) mod transport;

pub use access::KeySet;
/// The rules for events, with which the command line checks an import before it connects.
pub use chronon_broker::validate;
pub(crate) use state::Gateway;
pub use state::{NodeHandle, Serving};
