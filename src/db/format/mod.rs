//! The stored forms of the model. An application's own `format` module encodes its commands.
//!
//! The *folded form* of versions 0.1.0 and 0.2.0 stores some data in a field that has another meaning. Decoders
//! unfold it once, so the running state has only the model. In the *tagged form* of schema 3, that data has fields of
//! its own.
//!
//! | Model | Folded form |
//! |---|---|
//! | `Published::KeyMoved` | `Refusal::NameTooLong` with a fixed text |
//! | `Refusal::IdInTransaction` | `Refusal::TooManyIds` with the limit `u64::MAX` |
//! | `Refusal::TooManyStaged` | `Refusal::TooManyPending` with the limit `u64::MAX` |
//! | `Retention::Log` | A `kept_max` of 2^53 - 1 |
//! | `PartitionName` | `TOPIC`, or `TOPIC\0partition-POSITION` |
//! | `EndpointSecrets` | The signing secrets, then `header:NAME:VALUE` for each header |
//! | `OptionalFields` | The meta keys `\0chronon-headers`, `\0chronon-schedule` and `\0chronon-record`; no origin |
//! | `BackedUpEvent::kafka_offset`, in backup format 1 | The meta key `\0chronon-offset` |
//!
//! Every schema accepts a folded command, and answers it in that form, because old entries replay and a broker of
//! version 0.3.0 may send one. This version writes only tagged commands. Queries are not stored, and keep
//! the folded form.

pub(crate) mod fields;
mod schemas;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
