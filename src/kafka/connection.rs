//! Serves one connection. A reader queues the future answer of each request, and a writer awaits and
//! writes them in that order.
//!
//! * Produce starts as soon as it is read. SASL completes before the next request is read.
//! * Any other request starts when all earlier ones are answered. Consecutive commits start together.
//! * The end of the connection drops the queue, which cancels its calls.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::ready;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronon_frontend::shared::host::{Client, Socket};
use chronon_server::net::listening::{Activity, Call};
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, ReadHalf, WriteHalf, copy, sink, split};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::apis::{self, Commits};
use crate::errors::Close;
use crate::produce::Lanes;
use crate::sasl::Sasl;
use crate::session::{Lease, Node, Session, Silence, WAKE_TIMEOUT};
use crate::wire::{Checked, FRAME_BYTES_MAX, Request};

/// The frame that answers a request. It is empty for a Produce with `acks=0`.
type Answer = LocalBoxFuture<'static, Result<Vec<u8>, Close>>;
type Queued = (Answer, Rc<Lease>, Call);
type Output = WriteHalf<Box<dyn Socket>>;

struct Reader {
    input: BufReader<ReadHalf<Box<dyn Socket>>>,
    session: Rc<Session>,
    activity: Activity,
    sasl: Sasl,
    lanes: Rc<Lanes>,
    commits: Commits,
    requests: u64,
}

pub(crate) async fn serve(
    node: Rc<Node>,
    Client { socket, address, activity, certificate, visitor }: Client,
) -> Close {
    let session = match Session::new(node, address, certificate, visitor) {
        Ok(session) => Rc::new(session),
        Err(close) => return close,
    };
    let (input, mut output) = split(socket);
    let (queue, queued) = mpsc::channel(AHEAD_MAX);
    let mut reader = Reader {
        input: BufReader::new(input),
        session: Rc::clone(&session),
        activity: activity.clone(),
        sasl: Sasl::Unused,
        lanes: Lanes::new(Rc::clone(&session)),
        commits: Commits::default(),
        requests: 0,
    };
    // A bad request ends only the reading, so that the requests before it get their answers.
    let last = Cell::new(None);
    let read = async {
        let close = tokio::select! {
            biased;
            close = session.closing.wait() => close.clone(),
            Err(close) = reader.run(queue) => close,
            never = apis::renew_leases(&session) => match never {},
        };
        if !matches!(close, Close::Gone(_)) {
            last.set(Some(close.clone()));
            if let Err(error) = copy(&mut reader.input, &mut sink()).await {
                return error.into();
            }
        }
        close
    };
    let close = tokio::select! {
        close = read => close,
        written = write(&session, &mut output, queued) => written.err().or(last.take()).expect("the reader has stopped"),
        Err(close) = expect_admission(&session, &activity) => close,
        Err(close) = expect_request(&session) => close,
        () = session.hangup.notified() => Close::Stalled,
    };
    // Closing with unread data would reset the connection, and the client could lose its last answers.
    let linger = async {
        output.shutdown().await?;
        copy(&mut reader.input, &mut sink()).await
    };
    // The connection ends whether or not that works.
    let _ = timeout(LINGER_TIMEOUT, linger).await;
    close
}

/// Fails if a new connection stays silent or anonymous for too long.
async fn expect_admission(session: &Session, activity: &Activity) -> Result<(), Close> {
    sleep(ADMISSION_TIMEOUT).await;
    if activity.was_used() { session.admit().await } else { Err(Close::Idle) }
}

/// Fails if librdkafka has only greeted the node, and may need the end of this connection to go on.
async fn expect_request(session: &Session) -> Result<(), Close> {
    sleep(WAKE_TIMEOUT).await;
    let is_silent = || session.silence.get() == Silence::AfterGreeting;
    if is_silent() {
        // This notes a change of the coordinator.
        let is_in_doubt = apis::nodes(session).await.is_err();
        if is_silent() && (is_in_doubt || session.node.waits.borrow_mut().may_have_one(Instant::now())) {
            return Err(Close::Idle);
        }
    }
    Ok(())
}

async fn write(
    session: &Session,
    output: &mut Output,
    mut queued: mpsc::Receiver<Queued>,
) -> Result<(), Close> {
    let idle_timeout = || session.silence.get().limit(session.share.borrow().patience());
    while let Some((answer, lease, _busy)) =
        timeout(idle_timeout(), queued.recv()).await.map_err(|_| Close::Idle)?
    {
        let frame = answer.await?;
        // The broker has charged the records of a Fetch. Other answers are charged here.
        let held = session.caller.take_held();
        if held.is_empty() {
            lease.grow(frame.len().saturating_sub(lease.bytes())).await?;
        }
        let send = async {
            output.write_all(&frame).await?;
            output.flush().await
        };
        timeout(FRAME_TIMEOUT, send).await.map_err(|_| Close::Stalled)??;
        session.node.metrics.kafka.sent(frame.len());
    }
    Ok(())
}

impl Reader {
    async fn run(&mut self, queue: mpsc::Sender<Queued>) -> Result<Infallible, Close> {
        loop {
            let slot = queue.reserve().await.map_err(|_| Close::Stalled)?;
            self.session.memory.has_room().await;
            let size = self.read_size().await?;
            let lease = Rc::new(self.session.memory.lease());
            let frame =
                timeout(FRAME_TIMEOUT, self.read_frame(size, &lease)).await.map_err(|_| Close::Idle)??;
            let busy = self.activity.begin();
            slot.send((self.begin(frame, &lease).await?, lease, busy));
            if let Some(close) = self.sasl.failure() {
                return Err(close);
            }
        }
    }

    async fn read_size(&mut self) -> Result<usize, Close> {
        let size = self.input.read_u32().await?;
        if let [0x16, 3, ..] = size.to_be_bytes() {
            return Err(Close::Malformed(
                "the client uses TLS; set `kafka_certificate` and `kafka_key`".to_owned(),
            ));
        }
        let too_large =
            || Close::TooLarge(format!("a request has at most {FRAME_BYTES_MAX} bytes, not {size}"));
        let size =
            usize::try_from(size).ok().filter(|size| *size <= FRAME_BYTES_MAX).ok_or_else(too_large)?;
        self.requests += 1;
        if size > ANONYMOUS_BYTES_MAX || self.requests > ANONYMOUS_REQUESTS_MAX {
            self.session.admit().await?;
        }
        Ok(size)
    }

    /// The buffer grows as bytes arrive, so a size alone takes little memory.
    async fn read_frame(&mut self, size: usize, lease: &Lease) -> Result<Bytes, Close> {
        let mut frame = Vec::new();
        while frame.len() < size {
            let missing = size - frame.len();
            if frame.len() == frame.capacity() {
                let more = (3 * frame.len()).max(FIRST_BUFFER_BYTES).min(missing);
                lease.grow(more).await?;
                frame.reserve_exact(more);
            }
            if (&mut self.input).take(missing as u64).read_buf(&mut frame).await? == 0 {
                return Err(Close::Gone("the client has left in the middle of a request".to_owned()));
            }
        }
        Ok(frame.into())
    }

    async fn begin(&mut self, frame: Bytes, lease: &Rc<Lease>) -> Result<Answer, Close> {
        let session = Rc::clone(&self.session);
        if self.sasl.expects_bare_message() {
            return Ok(Box::pin(ready(Ok(self.sasl.bare_message(&session, &frame).await?))));
        }
        let checked = Checked::new(&frame)?;
        let api = checked.head.api;
        session.node.metrics.kafka.received(api.name, frame.len());
        let is_greeting =
            matches!(api.key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if !is_greeting {
            session.silence.update(Silence::asked);
        }
        if !is_greeting || checked.decoded_bytes() > ANONYMOUS_BYTES_MAX {
            session.admit().await?;
        }
        // A client waits for the answer to these, so its later requests are younger than the handshake.
        if self.requests == 1 && (is_greeting || api.key == ApiKey::Metadata) {
            session.shake_hands().await;
        }
        lease.grow(checked.decoded_bytes()).await?;
        let (head, request) = checked.decode()?;
        if api.key != ApiKey::OffsetCommit {
            self.commits = Commits::default();
        }
        let frame = match request {
            Request::OffsetCommit(request) => {
                return Ok(Box::pin(self.commits.push(session, head, *request)));
            }
            Request::SaslHandshake(request) => {
                head.answer(&self.sasl.handshake(&session, head.version, &request))
            }
            Request::SaslAuthenticate(request) => {
                head.answer(&self.sasl.authenticate(&session, &request).await?)
            }
            Request::Produce(request) => return Ok(Box::pin(self.lanes.begin(head, *request, lease).await?)),
            other => {
                return Ok(Box::pin(async move {
                    match session.closing.get() {
                        Some(close) => Err(close.clone()),
                        None => Box::pin(apis::answer(&session, &head, other)).await,
                    }
                }));
            }
        };
        Ok(Box::pin(ready(Ok(frame?))))
    }
}

/// The requests of a connection that wait for their answers.
const AHEAD_MAX: usize = 1024;
const FIRST_BUFFER_BYTES: usize = 64 << 10;
/// The limits of a client that has not authenticated, while access control is on.
const ANONYMOUS_BYTES_MAX: usize = 40 << 10;
const ANONYMOUS_REQUESTS_MAX: u64 = 8;
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(20);
/// The time to receive or send one frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
