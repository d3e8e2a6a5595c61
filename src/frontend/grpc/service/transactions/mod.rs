//! Native transactions. `docs/guides/publish.md` is their manual.

mod named;
mod one_call;
