//! The production driver: it carries inputs to the node and effects away from it, and decides nothing.

pub mod allowed;
pub mod bootstrap;
pub mod config;
pub mod disk;
mod guard;
pub mod members;
pub mod metrics;
pub mod net;
pub mod open_files;
pub mod poster;
pub mod runtime;
pub mod status_cell;
pub mod stop;
pub mod wake;
mod webhooks;
