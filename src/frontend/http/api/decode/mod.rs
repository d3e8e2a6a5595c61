//! Decodes the three parts of a request. An error names the field or parameter at fault.

pub(super) mod json;
pub(super) mod path;
pub(super) mod query;
#[cfg(test)]
mod tests;
