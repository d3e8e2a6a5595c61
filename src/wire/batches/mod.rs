//! Unstable: reads and writes the two messages that carry most events, without an object for each event.
//!
//! Tests compare both directions with the generated code.

mod deliveries;
mod publishes;

use prost::Message;
use prost::bytes::Bytes;
use tonic::Status;

pub use deliveries::{OutgoingEvent, put_run};
pub use publishes::{IncomingBatch, IncomingEvent, Timing};

/// A message that the server decodes or encodes itself. `build.rs` lists these messages.
#[derive(Debug)]
pub struct Encoded(pub Bytes);

impl Encoded {
    /// Decodes the message with its generated code.
    pub fn decode<T: Message + Default>(self) -> Result<T, Status> {
        // The code that gRPC prescribes for a message that cannot be parsed.
        T::decode(self.0).map_err(|error| Status::internal(error.to_string()))
    }
}
