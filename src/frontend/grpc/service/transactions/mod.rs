//! Native transactions. `docs/guides/transactions.md` is their manual.

pub(crate) mod metadata;
mod named;
mod one_call;
pub(crate) mod parts;
