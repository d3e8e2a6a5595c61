//! A seeded executor for async Rust, with timers, files and TCP. It needs the feature `tokio`.
//!
//! Implement [`Service`]. [`Executor`] turns it into a [`Process`](crate::process::Process), with the
//! same faults, checks and commands. `docs/simulator/async-rust.md` is the guide.
//!
//! The functions and handles of this module belong to the node whose task is running. They panic
//! anywhere else, and a handle must not pass to another node.

mod entropy;
mod executor;
mod fs;
mod net;
mod node;
mod scheduler;
mod service;
mod sockets;
mod task;
mod time;

pub use entropy::random;
#[doc(hidden)]
pub use entropy::{fill_random, read_clock};
pub use executor::Executor;
pub use fs::{File, Fs};
pub use net::{TcpListener, TcpStream};
pub use service::{Host, ServeError, Service};
pub use sockets::Segment;
pub use task::{Aborted, JoinHandle, note, spawn, yield_now};
pub use time::{Elapsed, Instant, Sleep, Timeout, sleep, sleep_until, system_time, timeout, timeout_at};

#[cfg(test)]
mod tests;
