//! Splits a request body into gRPC messages, and passes on only complete messages that are within
//! the limits.

use std::io::Read as _;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body as HttpBody, Frame};
use tokio::task::yield_now;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tower::BoxError;

use super::counts::{Method, Schema};
use crate::shared::budget::Charge;
use chronon_server::net::idle::IDLE_TIMEOUT;
use chronon_wire::limits::REQUEST_BYTES_MAX;

/// The request messages of one call.
#[derive(Debug)]
pub(super) struct Messages {
    schema: Arc<Schema>,
    /// `None` for reflection, whose requests have no lists, and for unknown paths.
    method: Option<Method>,
    is_gzip: bool,
    charge: Arc<Charge>,
    /// Received bytes that have not been looked at.
    received: Bytes,
    /// The beginning of a message that spans several HTTP/2 frames.
    partial: BytesMut,
    has_message: bool,
}

impl Messages {
    pub(super) fn new(schema: Arc<Schema>, path: &str, is_gzip: bool, charge: Arc<Charge>) -> Self {
        let method = schema.method(path);
        let received = Bytes::new();
        let partial = BytesMut::new();
        Self { schema, method, is_gzip, charge, received, partial, has_message: false }
    }

    /// Returns `body` with its messages decompressed. It fails at the first that breaks a limit.
    pub(super) fn check<B>(self, body: B) -> Body
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
    {
        let messages = stream::try_unfold((self, body), |(mut messages, mut body)| async move {
            let next = messages.next(&mut body).await?;
            Ok::<_, Status>(next.map(|message| (Frame::data(message), (messages, body))))
        });
        Body::new(StreamBody::new(futures_util::StreamExt::fuse(messages)))
    }

    async fn next<B>(&mut self, body: &mut B) -> Result<Option<Bytes>, Status>
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin,
    {
        let is_streamed = self.method.is_none_or(|method| method.is_streamed);
        loop {
            if let Some(message) = self.cut()? {
                if message[0] != 0 {
                    // Inflating is slow, and all calls share one thread.
                    yield_now().await;
                }
                return self.admit(message).map(Some);
            }
            // The only message of a call stays charged until the call is answered.
            if is_streamed || !self.has_message || !self.partial.is_empty() {
                self.charge.set(self.partial.len())?;
            }
            let frame = if is_streamed && self.partial.is_empty() {
                body.frame().await
            } else {
                timeout(IDLE_TIMEOUT, body.frame()).await.map_err(|_| {
                    Status::deadline_exceeded(format!(
                        "the request is incomplete after {IDLE_TIMEOUT:?} of silence from the client; \
                         send it again"
                    ))
                })?
            };
            match frame {
                // gRPC clients send no trailers.
                Some(Ok(frame)) => self.received = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Err(Status::from_error(error.into())),
                None if self.partial.is_empty() => return Ok(None),
                None => {
                    return Err(Status::internal(
                        "the request ends within a message: the client closed the stream before it had sent \
                     the whole gRPC message",
                    ));
                }
            }
        }
    }

    /// Takes the next whole message with its prefix. One that lies within a frame is not copied.
    fn cut(&mut self) -> Result<Option<Bytes>, Status> {
        if self.partial.is_empty()
            && let Some(length) = length(&self.received)?.filter(|length| *length <= self.received.len())
        {
            return Ok(Some(self.received.split_to(length)));
        }
        loop {
            let length = length(&self.partial)?;
            if length == Some(self.partial.len()) {
                return Ok(Some(std::mem::take(&mut self.partial).freeze()));
            }
            if self.received.is_empty() {
                return Ok(None);
            }
            let missing = length.unwrap_or(PREFIX_BYTES) - self.partial.len();
            // Growth copies, but a length alone must not take much memory.
            self.partial.reserve(missing.min(4 * self.received.len()));
            self.partial.extend_from_slice(&self.received.split_to(missing.min(self.received.len())));
        }
    }

    fn admit(&mut self, message: Bytes) -> Result<Bytes, Status> {
        let message = match message[0] {
            0 => message,
            1 if self.is_gzip => inflate(&message[PREFIX_BYTES..])?,
            flag => {
                let why =
                    format!("a message has the compression flag {flag}, which grpc-encoding does not allow");
                return Err(Status::internal(why));
            }
        };
        let count = |method| self.schema.count(method, &message[PREFIX_BYTES..]);
        let elements = self.method.map_or(Ok(0), count)?;
        self.charge.set(message.len() + elements * ELEMENT_BYTES)?;
        self.has_message = true;
        Ok(message)
    }
}

/// The length of the message that `bytes` begin with, prefix included, once the prefix is there.
fn length(bytes: &[u8]) -> Result<Option<usize>, Status> {
    let Some([_flag, length @ ..]) = bytes.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > REQUEST_BYTES_MAX {
        return Err(too_long(&format!("has {length} bytes")));
    }
    Ok(Some(PREFIX_BYTES + length))
}

/// Decompresses a message, and gives it the prefix of an uncompressed one.
fn inflate(compressed: &[u8]) -> Result<Bytes, Status> {
    let mut message = vec![0; PREFIX_BYTES];
    let read = MultiGzDecoder::new(compressed).take(REQUEST_BYTES_MAX as u64 + 1).read_to_end(&mut message);
    let length = read.map_err(|error| Status::internal(format!("the request is not valid gzip: {error}")))?;
    let length = u32::try_from(length).ok().filter(|_| length <= REQUEST_BYTES_MAX);
    let length = length.ok_or_else(|| too_long("is too long after decompression"))?;
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(message.into())
}

/// OUT_OF_RANGE and not RESOURCE_EXHAUSTED, which clients take for overload and retry.
fn too_long(how: &str) -> Status {
    Status::out_of_range(format!(
        "the request {how}; the limit is {REQUEST_BYTES_MAX} bytes: send less at once"
    ))
}

/// A flag for compression, and the message's length.
const PREFIX_BYTES: usize = 5;
/// An estimate of the memory that a decoded element takes beside its bytes.
const ELEMENT_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use tonic::Code;

    use super::*;
    use crate::shared::budget::Budget;
    use chronon_wire::proto::DESCRIPTORS;

    fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
        [&[flag][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    /// Sends `bytes` in frames of `size`. Returns the bytes that pass, and the error that ends
    /// them.
    async fn pass(bytes: &[u8], size: usize) -> (Vec<u8>, Option<Code>) {
        let frame = |chunk| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)));
        let body = StreamBody::new(stream::iter(bytes.chunks(size).map(frame).collect::<Vec<_>>()));
        let schema = Schema::new(&[DESCRIPTORS]).unwrap();
        let charge = Budget::new(usize::MAX).open();
        let messages = Messages::new(Arc::new(schema), "/cronos_db.EventService/Ack", true, Arc::new(charge));
        let mut body = messages.check(body);
        let mut passed = Vec::new();
        while let Some(frame) = body.frame().await {
            match frame {
                Ok(frame) => passed.extend(frame.into_data().unwrap()),
                Err(status) => return (passed, Some(status.code())),
            }
        }
        (passed, None)
    }

    #[tokio::test]
    async fn messages_pass_decompressed_wherever_the_frames_end() {
        let sent = [framed(0, b"one"), framed(0, b""), framed(1, &gzip(b"three")), framed(0, b"")].concat();
        let plain = [framed(0, b"one"), framed(0, b""), framed(0, b"three"), framed(0, b"")].concat();
        for size in 1..=sent.len() {
            assert_eq!(pass(&sent, size).await, (plain.clone(), None), "frames of {size}");
        }
    }

    #[tokio::test]
    async fn a_bad_message_ends_the_body_after_those_before_it() {
        let bomb = gzip(&vec![0; 1 << 20]).repeat(17);
        let cases = [
            (vec![0, 1, 0, 0, 1], Code::OutOfRange),
            (framed(1, &bomb), Code::OutOfRange),
            (framed(1, b"not gzip"), Code::Internal),
            (framed(2, b""), Code::Internal),
            (vec![0, 0, 0, 0, 9, 1], Code::Internal),
        ];
        for (bad, code) in cases {
            let good = framed(0, b"good");
            assert_eq!(pass(&[&good[..], &bad].concat(), 4096).await, (good, Some(code)));
        }
    }
}
