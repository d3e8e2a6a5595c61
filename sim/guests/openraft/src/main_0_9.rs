//! Runs openraft 0.9, unmodified, in Chronon's testbed. See `docs/simulator/async-rust.md`.

extern crate openraft_0_9 as openraft;

mod clock;
mod codec;
mod invariants;
mod node;
mod rpc;
mod store;
#[path = "v0_9/traits.rs"]
mod traits;
#[path = "v0_9/types.rs"]
mod types;

chronon_testbed::seed_getrandom!();

fn main() -> std::process::ExitCode {
    chronon_testbed::process::main::<chronon_testbed::runtime::Executor<node::Node>>("openraft-0-9")
}

#[cfg(not(tokio_unstable))]
compile_error!(
    "runs repeat only with `--cfg tokio_unstable`; run cargo in sim/guests/openraft, without RUSTFLAGS"
);
