//! Accepts the connections of the HTTP, gRPC and Kafka ports, up to a limit.
//!
//! On a full port, a new connection replaces the one that has been idle longest. If all are busy,
//! the new one is closed at once, so that its client can go elsewhere.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::Response;
use http_body_util::BodyExt as _;
use hyper::body::Body;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use super::idle::{IDLE_TIMEOUT, Usage, longest_idle};

/// A listener with a connection limit.
#[derive(Debug)]
pub struct Listening {
    listener: TcpListener,
    what: &'static str,
    max: usize,
    /// One permit for each open socket, and one for a new socket whose predecessor is still
    /// closing.
    sockets: Arc<Semaphore>,
    open: Open,
    accepted: u64,
    warned_of_refusal: Option<Instant>,
    warned_of_eviction: Option<Instant>,
}

/// The open connections by number. Removing an entry drops its sender, which evicts the connection.
type Open = Arc<Mutex<BTreeMap<u64, (Activity, oneshot::Sender<Infallible>)>>>;

/// A connection. Its reads and writes fail once it is evicted.
#[derive(Debug)]
pub struct Accepted {
    stream: TcpStream,
    activity: Activity,
    evicted: oneshot::Receiver<Infallible>,
    number: u64,
    open: Open,
    _socket: OwnedSemaphorePermit,
}

/// The record of a connection's requests, which its server keeps. A clone is the same record.
#[derive(Clone, Debug)]
pub struct Activity(Arc<Mutex<Usage>>);

/// A request that is being answered. Its connection is busy until this is dropped.
#[derive(Debug)]
pub struct Call(Activity);

impl Listening {
    /// Registers the non-blocking `listener` with the current Tokio runtime.
    pub fn new(listener: std::net::TcpListener, what: &'static str, max: usize) -> io::Result<Self> {
        let listener = TcpListener::from_std(listener)?;
        let sockets = Arc::new(Semaphore::new(max.saturating_add(1).min(Semaphore::MAX_PERMITS)));
        let (open, warned_of_refusal, warned_of_eviction) = Default::default();
        Ok(Self { listener, what, max, sockets, open, accepted: 0, warned_of_refusal, warned_of_eviction })
    }

    /// Accepts the next connection. This is cancel safe.
    pub async fn next(&mut self) -> (Accepted, SocketAddr) {
        loop {
            let socket =
                Arc::clone(&self.sockets).acquire_owned().await.expect("nobody closes the semaphore");
            match self.listener.accept().await {
                Ok((stream, address)) if self.make_room() => return (self.admit(stream, socket), address),
                Ok((_, address)) => {
                    self.refuse(&format!("{address}: all {} allowed connections are open and busy", self.max))
                }
                Err(error) => {
                    self.refuse(&error.to_string());
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Evicts a connection if the port is full. Returns false if all are busy.
    fn make_room(&mut self) -> bool {
        let mut open = lock(&self.open);
        if open.len() < self.max {
            return true;
        }
        let usages = open.iter().map(|(number, (activity, _))| (*number, *lock(&activity.0)));
        let Some(number) = longest_idle(usages) else { return false };
        open.remove(&number);
        if is_warning_due(&mut self.warned_of_eviction) {
            tracing::warn!(
                over = self.what,
                max = self.max,
                "connection limit reached; the port is full: idle connections are closed"
            );
        }
        true
    }

    fn admit(&mut self, stream: TcpStream, socket: OwnedSemaphorePermit) -> Accepted {
        // Disable Nagle's algorithm, which delays small responses. This fails only on a connection
        // that is closing.
        let _ = stream.set_nodelay(true);
        self.accepted += 1;
        let (evict, evicted) = oneshot::channel();
        let activity = Activity(Arc::new(Mutex::new(Usage::new(Instant::now()))));
        lock(&self.open).insert(self.accepted, (activity.clone(), evict));
        Accepted {
            stream,
            activity,
            evicted,
            number: self.accepted,
            open: Arc::clone(&self.open),
            _socket: socket,
        }
    }

    /// Returns a stream of connections. Accepting stops when the stream is dropped.
    pub fn incoming(mut self) -> ReceiverStream<io::Result<Accepted>> {
        let (sender, accepted) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let (next, _) = tokio::select! { () = sender.closed() => return, next = self.next() => next };
                if sender.send(Ok(next)).await.is_err() {
                    return;
                }
            }
        });
        ReceiverStream::new(accepted)
    }

    /// Logs a refused connection, with rate limiting.
    fn refuse(&mut self, why: &str) {
        if is_warning_due(&mut self.warned_of_refusal) {
            tracing::warn!(over = self.what, why, "a connection is refused");
        }
    }
}

impl Activity {
    /// Records that a request has arrived.
    pub fn begin(&self) -> Call {
        lock(&self.0).asked(1, Instant::now());
        Call(self.clone())
    }

    pub fn was_used(&self) -> bool {
        lock(&self.0).was_used()
    }

    /// Returns once the connection has been idle for too long.
    pub async fn times_out(&self) {
        loop {
            let now = Instant::now();
            // A busy connection cannot time out sooner than this.
            let deadline = lock(&self.0).deadline().unwrap_or(now + IDLE_TIMEOUT);
            if deadline <= now {
                return;
            }
            sleep_until(deadline.into()).await;
        }
    }
}

impl Call {
    /// Keeps the call open for as long as the response's body lives.
    pub fn until_sent<B: Body>(
        self,
        response: Response<B>,
    ) -> Response<impl Body<Data = B::Data, Error = B::Error>> {
        // The closure is only there to own the call.
        response.map(|body| {
            body.map_err(move |error| {
                let _call = &self;
                error
            })
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        lock(&self.0.0).answered(1, Instant::now());
    }
}

impl Accepted {
    pub fn activity(&self) -> Activity {
        self.activity.clone()
    }

    pub fn peer_address(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }

    /// The socket, unless the connection was evicted. An eviction wakes the task of `context`.
    fn stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        if self.evicted.is_terminated() || Pin::new(&mut self.evicted).poll(context).is_ready() {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the node closed this idle connection because the port reached its connection limit",
            ));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl Drop for Accepted {
    fn drop(&mut self) {
        lock(&self.open).remove(&self.number);
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_read(context, into)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Limits a warning about a full port to one in `WARNING_INTERVAL`.
pub fn is_warning_due(last: &mut Option<Instant>) -> bool {
    let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The pause after an accept error, which an immediate retry would probably hit again.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum interval between warnings about a full port.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
