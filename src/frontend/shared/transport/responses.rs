//! Ties the broker's memory budget to the bytes of responses. An event stays charged until the
//! connection has written it, however long the client takes to read.

use bytes::Bytes;
use http_body_util::BodyExt as _;
use tonic::body::Body;

use chronon_server::broker::{Caller, Held};

tokio::task_local! {
    /// The request that the current task is answering.
    pub(super) static CALLER: Caller;
}

/// A part of a response with the memory that it is charged.
struct Charged {
    bytes: Bytes,
    _held: Vec<Held>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns the current request, unless this is a background task of a stream.
pub(crate) fn caller() -> Option<Caller> {
    CALLER.try_with(Caller::clone).ok()
}

/// Attaches to each frame the memory that the caller has received since the previous one.
pub(super) fn charged(body: Body, caller: Caller) -> Body {
    Body::new(body.map_frame(move |frame| {
        frame.map_data(|bytes| match caller.take_held() {
            held if held.is_empty() => bytes,
            held => Bytes::from_owner(Charged { bytes, _held: held }),
        })
    }))
}
