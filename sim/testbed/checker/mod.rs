//! Checkers for histories recorded from any system.
//!
//! [`History`] pairs invocations with responses, or parses them from JSON, EDN or a Jepsen log.
//! [`check`] checks a history against a built-in model chosen by name. [`judge`] checks the typed
//! operations of one object against any [`Model`], including a custom one. Both decide
//! linearizability. [`anomalies`] checks transactions, sets, counters and generated ids.
//!
//! A successful operation took effect between its invocation and its response. A failed one had no
//! effect, but a `cas` that failed with a mismatch still constrains the value. An unanswered one
//! may take effect at any later time, or never. A search that reaches its limits reports that it
//! gave up, and never counts as a pass.

pub mod anomalies;
pub(crate) mod diagram;
mod display;
mod evidence;
pub(crate) mod formats;
pub mod generate;
mod history;
mod judge;
mod model;
mod models;
mod named;
mod search;
mod value;

pub use diagram::{picture, tell};
pub use display::Shown;
pub use evidence::Evidence;
pub(crate) use history::NO_SUCH_KEY;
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
pub(crate) use named::check_model;
pub(crate) use named::check_register;
pub use named::{CheckError, MODELS, Verdict, Violation, check};
pub use value::Value;

#[cfg(test)]
mod tests;
