//! Reads, writes and documents scenario files, from one statement of each key.
//!
//! A simulator states its keys in a function that binds each to a field:
//!
//! ```text
//! table.key("delay", span(0..=HOUR), &mut net.delay_ns, "typical one-way network latency");
//! ```
//!
//! [`read`] runs that function to fill the fields, and collects the mistakes of the whole file. [`describe`] runs it to
//! learn their values, from which come a saved file, the list of keys and the JSON Schema.

mod description;
mod document;
mod form;
mod mistake;
mod table;
#[cfg(test)]
mod tests;

pub use description::{Description, Key, ListedKey, ListedTable};
pub use document::{Entry, Item, Node, parse};
pub use form::{Form, flag, moment, number, repetitions, seed, share, signed_span, span, text, word};
pub use mistake::{Mistake, Mistakes};
pub use table::{Kind, Renamed, Table, describe, read};
