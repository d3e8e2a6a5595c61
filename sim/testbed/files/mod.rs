//! Simulated files for blocking code.
#![expect(dead_code, reason = "nothing aims faults at calls yet")]

mod call;
mod handles;
mod machine;
pub(crate) mod model;

pub use handles::{File, Fs};
