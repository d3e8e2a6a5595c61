//! Smoke tests: every subcommand of `chronon` and `chronon-sim` runs, with text and with JSON
//! output.
//!
//! Each program has a script, which is a table of steps. A coverage test walks the program's
//! `--help` tree and fails when a subcommand has no step, so a new subcommand needs one new line in
//! a script. Steps marked `.long()` run only with `CHRONON_FULL=1`.

mod chronon;
mod coverage;
mod script;
mod simulator;

pub(super) use simulator::run_simulator;
