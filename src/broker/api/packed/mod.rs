//! Events that calls and items carry in the encoding of the log.

mod batch;
mod delivered;

pub use batch::EventBatch;
pub(crate) use batch::TopicRun;
pub use delivered::DeliveredEvent;
