//! The stored forms of the model. An application's own `format` module encodes its commands.

pub(crate) mod fields;
mod schemas;
pub(crate) mod tags;
