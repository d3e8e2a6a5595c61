//! Runs openraft 0.10, unmodified, in Chronon's testbed. See `docs/simulator/async-rust.md`.

extern crate openraft_0_10 as openraft;

mod clock;
mod codec;
mod invariants;
mod node;
mod rpc;
mod store;
#[path = "v0_10/traits.rs"]
mod traits;
#[path = "v0_10/types.rs"]
mod types;

chronon_testbed::seed_getrandom!();

fn main() -> std::process::ExitCode {
    chronon_testbed::process::main::<chronon_testbed::runtime::Executor<node::Node>>("openraft-0-10")
}
