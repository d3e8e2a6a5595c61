//! The system calls that differ between Linux and other Unix systems.
//!
//! `linux.rs` and `portable.rs` offer the same items, and the rest of the crate uses whichever suits
//! the target. The portable form also compiles on Linux, so that the tests run both. Only the
//! io_uring backend has Linux calls of its own.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(test)]
mod tests;
mod uninit;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;
pub(crate) use uninit::read_appending;
