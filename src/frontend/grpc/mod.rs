//! The gRPC API of the event database: its server thread and services.

mod admission;
mod health;
mod packing;
mod pages;
mod server;
mod service;

pub use crate::shared::{KeySet, NodeHandle, Serving};
pub use server::{is_wanted, start, start_with};
