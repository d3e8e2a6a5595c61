//! Linearizability of histories, from anywhere.
//!
//! [`History`] puts operations together from what processes asked and heard, or reads them from JSON Lines; [`check`]
//! judges it by a model's name; [`judge`] judges typed operations of one object by any [`Model`], a user's own too.
//!
//! An operation that was answered took effect between its invocation and its answer. One that failed did not take
//! effect at all, except that a `cas` refused for a mismatch is an answer and binds. One that nobody heard of again may
//! take effect at any later moment, or never. A search that reaches its limits says so: it never passes for a proof.

mod diagram;
mod display;
mod evidence;
pub mod generate;
mod history;
mod json;
mod judge;
mod model;
mod models;
mod named;
mod search;
mod value;

pub use diagram::{picture, tell};
pub use display::Shown;
pub use evidence::Evidence;
pub use history::{End, Event, EventKind, History, HistoryError, Operation, ReadError};
pub use judge::{Judged, judge, proves};
pub use model::{Bounds, Limit, Limits, Model, Quick, Timed, Wants, Ways, Work};
pub use models::bank::{Bank, Books};
pub use models::bank_op::{Account, BankOp};
pub use models::log::Log;
pub use models::mutex::{Mutex, MutexOp};
pub use models::operations::{LogOp, QueueOp, RegisterOp, TextOp, UNSET};
pub use models::queue::Queue;
pub use models::register::Register;
pub use models::text::Text;
pub use named::{CheckError, MODELS, Verdict, Violation, check};
pub use value::Value;

#[cfg(test)]
mod tests;
