//! Native transactions. `docs/guides/transactions.md` is their manual.

mod named;
mod one_call;
