//! Ends a call with DEADLINE_EXCEEDED once its `grpc-timeout` has passed.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::{HeaderMap, Response};
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::Status;
use tonic::body::Body;

/// The deadline of a call that arrives now. A malformed header sets none.
pub(super) fn of(headers: &HeaderMap) -> Option<Instant> {
    Instant::now().checked_add(parse(headers.get("grpc-timeout")?.to_str().ok()?)?)
}

/// Bounds the wait for the response, and then its stream of messages.
pub(super) async fn enforce(
    deadline: Option<Instant>,
    response: impl Future<Output = Response<Body>>,
) -> Response<Body> {
    let Some(deadline) = deadline else { return response.await };
    let Ok(response) = timeout_at(deadline, response).await else { return exceeded().into_http() };
    response.map(|body| Body::new(Bounded { body, deadline: Box::pin(sleep_until(deadline)) }))
}

/// Reads up to eight digits and a unit, as gRPC over HTTP/2 defines them.
fn parse(timeout: &str) -> Option<Duration> {
    let (digits, unit) = timeout.split_at_checked(timeout.len().checked_sub(1)?)?;
    let count: u64 = Some(digits).filter(|digits| digits.len() <= 8)?.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

fn exceeded() -> Status {
    Status::deadline_exceeded("the call's deadline has passed; retry with a longer deadline")
}

/// A response body that ends at a deadline. tonic's frames hold whole messages, so none is cut.
struct Bounded {
    body: Body,
    deadline: Pin<Box<Sleep>>,
}

impl HttpBody for Bounded {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.body.is_end_stream() || self.deadline.as_mut().poll(context).is_pending() {
            return Pin::new(&mut self.body).poll_frame(context);
        }
        self.body = Body::empty();
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(exceeded().add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, parse};

    #[test]
    fn a_timeout_is_up_to_eight_digits_and_a_unit() {
        let valid = [("2H", 7_200_000_000_000), ("3M", 180_000_000_000), ("1S", 1_000_000_000)];
        for (text, nanos) in
            valid.into_iter().chain([("5m", 5_000_000), ("7u", 7000), ("99999999n", 99_999_999)])
        {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "S", "5", "5s", "-5S", "123456789S", "5é"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
