//! Functions of earlier versions that a node no longer calls.

mod endpoints;
mod readers;
#[cfg(test)]
mod tests;
