//! Adds the headers `authorization` and `chronon-allow-partial` to every request of an HTTP/2 connection.
//!
//! [`Events`](crate::events::Events) hands out tonic's `Channel`, which takes no interceptor. They are
//! therefore added below it: each header block that the client sends gets more frames.
//!
//! ```text
//! HEADERS (END_HEADERS)  ->  HEADERS, CONTINUATION (END_HEADERS) with the headers
//! ```
//!
//! Each field is a literal that is never indexed (RFC 7541, 6.2.3), so the compression state of both
//! sides is unchanged. Header frames are not flow-controlled, and a gRPC client sends no trailers.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

use super::login::Login;
use super::token::Token;
use chronon_wire::proto::ALLOW_PARTIAL;

/// The headers that a connection adds.
#[derive(Clone, Debug)]
pub(in crate::events) struct AddedHeaders {
    pub login: Option<Arc<Login>>,
    pub allows_partial: bool,
}

/// The write half of a connection. Without a header to add, it passes all bytes on unchanged.
pub(in crate::events) struct BearerWriter<W> {
    inner: W,
    headers: AddedHeaders,
    rewriter: Rewriter,
    /// Rewritten bytes, of which `inner` has taken the first `written`.
    output: Vec<u8>,
    written: usize,
}

struct Rewriter {
    /// The part of the next frame header that has arrived.
    header: Vec<u8>,
    /// The bytes left of the connection preface or of the current frame's payload.
    remaining: usize,
    /// The stream whose header block ends with the current frame.
    ending: Option<[u8; 4]>,
}

impl AddedHeaders {
    fn is_empty(&self) -> bool {
        self.login.is_none() && !self.allows_partial
    }

    fn encode(&self) -> Vec<u8> {
        let mut fields = self.login.as_ref().map(|login| field(&login.token())).unwrap_or_default();
        if self.allows_partial {
            fields.push(NEW_NAME);
            put_string(ALLOW_PARTIAL, &mut fields);
            put_string("true", &mut fields);
        }
        fields
    }
}

impl<W: AsyncWrite + Unpin> BearerWriter<W> {
    pub(in crate::events) fn new(inner: W, headers: AddedHeaders) -> Self {
        Self { inner, headers, rewriter: Rewriter::new(), output: Vec::new(), written: 0 }
    }

    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            match ready!(Pin::new(&mut self.inner).poll_write(context, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.output.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for BearerWriter<W> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.output.len() >= OUTPUT_BYTES {
            ready!(this.poll_drain(context))?;
        }
        if this.headers.is_empty() {
            return Pin::new(&mut this.inner).poll_write(context, bytes);
        }
        let taken = &bytes[..bytes.len().min(OUTPUT_BYTES)];
        this.rewriter.rewrite(taken, || this.headers.encode(), &mut this.output);
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.headers.is_empty() {
            return Pin::new(&mut self.inner).poll_write_vectored(context, pieces);
        }
        self.poll_write(context, pieces.iter().find(|piece| !piece.is_empty()).map_or(&[], |piece| piece))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

impl Rewriter {
    fn new() -> Self {
        Self { header: Vec::new(), remaining: PREFACE_BYTES, ending: None }
    }

    /// Rewrites the next bytes of the connection, which may end anywhere in a frame.
    fn rewrite(&mut self, mut input: &[u8], fields: impl Fn() -> Vec<u8>, output: &mut Vec<u8>) {
        while !input.is_empty() {
            let wanted = if self.remaining > 0 { self.remaining } else { HEADER_BYTES - self.header.len() };
            let (part, rest) = input.split_at(wanted.min(input.len()));
            input = rest;
            if self.remaining > 0 {
                output.extend_from_slice(part);
                self.remaining -= part.len();
            } else {
                self.header.extend_from_slice(part);
                self.begin_frame(output);
            }
            if let Some(stream) = self.ending.take_if(|_| self.remaining == 0) {
                end_header_block(stream, &fields(), output);
            }
        }
    }

    /// Passes the frame header on, once it is complete.
    fn begin_frame(&mut self, output: &mut Vec<u8>) {
        let [high, middle, low, kind, ref mut flags, a, b, c, d] = self.header[..] else { return };
        if matches!(kind, HEADERS | CONTINUATION) && *flags & END_HEADERS != 0 {
            *flags &= !END_HEADERS;
            self.ending = Some([a, b, c, d]);
        }
        self.remaining = u32::from_be_bytes([0, high, middle, low]) as usize;
        output.append(&mut self.header);
    }
}

/// Encodes the field `authorization`.
fn field(token: &Token) -> Vec<u8> {
    let mut field = AUTHORIZATION.to_vec();
    put_string(&format!("Bearer {}", token.expose()), &mut field);
    field
}

fn put_string(text: &str, output: &mut Vec<u8>) {
    // The length is an integer with a prefix of 7 bits (RFC 7541, 5.1).
    output.push(text.len().min(0x7f) as u8);
    if let Some(mut rest) = text.len().checked_sub(0x7f) {
        while rest >= 0x80 {
            output.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        output.push(rest as u8);
    }
    output.extend_from_slice(text.as_bytes());
}

fn end_header_block(stream: [u8; 4], field: &[u8], output: &mut Vec<u8>) {
    let mut fragments = field.chunks(FRAME_BYTES_MAX).peekable();
    while let Some(fragment) = fragments.next() {
        let flags = if fragments.peek().is_none() { END_HEADERS } else { 0 };
        output.extend_from_slice(&(fragment.len() as u32).to_be_bytes()[1..]);
        output.extend_from_slice(&[CONTINUATION, flags]);
        output.extend_from_slice(&stream);
        output.extend_from_slice(fragment);
    }
}

/// The longest frame that every HTTP/2 server takes.
const FRAME_BYTES_MAX: usize = 16 << 10;
const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;
/// A literal that is never indexed, with the name at index 23 of the static table.
const AUTHORIZATION: [u8; 2] = [0x1f, 23 - 15];
/// A literal that is never indexed, with a name of its own.
const NEW_NAME: u8 = 0x10;
/// The amount that is taken in one write, and that is buffered until the next flush.
const OUTPUT_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::{PREFACE_BYTES, Rewriter, Token, field};

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 5], payload].concat()
    }

    #[test]
    fn only_the_end_of_a_header_block_gains_a_frame_wherever_writes_split() {
        let preface = vec![1; PREFACE_BYTES];
        let added = frame(9, 4, b"\x1f\x08\x08Bearer x");
        // The payload of this DATA frame looks like a HEADERS frame.
        let data = frame(0, 4, &frame(1, 4, b"no"));
        let input = [&*preface, &frame(1, 5, b"ab"), &data, &frame(1, 0, b"c"), &frame(9, 4, b"")].concat();
        let expected =
            [&*preface, &frame(1, 1, b"ab"), &added, &data, &frame(1, 0, b"c"), &frame(9, 0, b""), &added]
                .concat();
        for size in 1..=input.len() {
            let token = Token::new("x").unwrap();
            let mut rewriter = Rewriter::new();
            let mut output = Vec::new();
            input.chunks(size).for_each(|part| rewriter.rewrite(part, || field(&token), &mut output));
            assert_eq!(output, expected, "writes of {size} bytes");
        }
    }

    #[test]
    fn a_long_value_has_a_length_of_several_bytes() {
        for (length, encoded) in [(126, &[126][..]), (127, &[127, 0]), (1337, &[127, 0xba, 9])] {
            let field = field(&Token::new(&"x".repeat(length - 7)).unwrap());
            assert_eq!(&field[2..field.len() - length], encoded);
        }
    }
}
