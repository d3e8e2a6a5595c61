//! redb 5.0.1 on simulated files.

extern crate redb5 as redb;

#[path = "../../src/adapter.rs"]
mod adapter;
#[cfg(test)]
mod tests;

use redb::BackendError;

fn main() -> std::process::ExitCode {
    chronon_testbed::store::main::<adapter::Redb>("redb-5")
}
