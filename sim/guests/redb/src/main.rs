//! redb 4.1.0 on simulated files.

#[allow(clippy::useless_conversion, reason = "redb 5 needs the conversions of errors")]
mod adapter;
#[cfg(test)]
mod tests;

use std::io::Error as BackendError;

fn main() -> std::process::ExitCode {
    chronon_testbed::store::main::<adapter::Redb>("redb-guest")
}
