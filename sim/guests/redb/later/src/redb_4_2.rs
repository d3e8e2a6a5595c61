//! redb 4.2.0 on simulated files.

extern crate redb4 as redb;

#[allow(clippy::useless_conversion, reason = "redb 5 needs the conversions of errors")]
#[path = "../../src/adapter.rs"]
mod adapter;
#[cfg(test)]
mod tests;

use std::io::Error as BackendError;

fn main() -> std::process::ExitCode {
    chronon_testbed::store::main::<adapter::Redb>("redb-4-2")
}
