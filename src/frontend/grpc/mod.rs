//! The gRPC API of the event database: its server thread, HTTP/2 transport and services.

pub(crate) mod access;
mod admission;
pub(crate) mod health;
mod server;
pub(crate) mod service;
mod state;
pub(crate) mod timestamps;
pub(crate) mod trace_headers;
pub(crate) mod transport;

pub use server::{Serving, is_wanted, start, start_with};
pub(crate) use state::Gateway;
pub use state::NodeHandle;
