//! The front ends' side of the broker: typed calls, their streams, and the memory that they hold.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use chronon_broker::api::{
    Administer, Call, CallId, ConnectionId, Coverage, Credential, Item, Publish, Receipt, Refused, Request,
    Response,
};
use chronon_broker::drain::ServingState;
use chronon_broker::io::Input;
use chronon_db::catalog::access::AccessState;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::bursts::Results;
use crate::net::rights::{Judge, Verdicts};

/// A front end's access to the broker.
#[derive(Clone, Debug)]
pub struct BrokerHandle {
    driver: Outbox,
    /// The next id for a call or a connection.
    next_id: Arc<AtomicU64>,
    is_unrestricted: Arc<AtomicBool>,
    access: watch::Receiver<Arc<AccessState>>,
    serving: watch::Receiver<ServingState>,
    drained: watch::Receiver<bool>,
}

/// The client request on whose behalf a front end calls the broker.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The memory of the responses that the transport has not taken yet.
    held: Arc<Mutex<Vec<Held>>>,
    /// The partitions that its replies have left out. `None` if it takes only whole replies.
    left_out: Option<Arc<Mutex<BTreeSet<i32>>>>,
    coverage: Coverage,
    hangup: Arc<Notify>,
}

/// A client's connection, as quotas count it. Dropping it tells the broker that it has closed.
#[derive(Debug)]
pub struct Connection {
    id: ConnectionId,
    driver: Outbox,
}

/// Bytes of the broker's memory budget. They return to it when this is dropped, which a front end
/// does once it has written them.
#[derive(Debug)]
pub struct Held {
    call: CallId,
    bytes: usize,
    driver: Outbox,
}

/// A call that has been sent. Dropping it cancels the call.
#[derive(Debug)]
pub struct Pending<C> {
    open: OpenCall,
    end: oneshot::Receiver<End>,
    /// True if the reply may leave out partitions.
    takes_parts: bool,
    call: PhantomData<fn() -> C>,
}

/// The items of a streaming call. Dropping it cancels the call.
#[derive(Debug)]
pub struct Items {
    open: OpenCall,
    outputs: mpsc::UnboundedReceiver<Output>,
}

/// Publishes that have been sent together. They go on if this is dropped.
#[derive(Debug)]
pub struct Burst {
    results: mpsc::UnboundedReceiver<Results>,
    unanswered: usize,
}

#[derive(Debug)]
struct OpenCall {
    call: CallId,
    caller: Option<Caller>,
    /// `None` once the call has ended.
    driver: Option<Outbox>,
}

/// A message to the driver. The broker's limits bound their number.
#[derive(Debug)]
pub(super) enum Message {
    Call {
        call: CallId,
        credential: Credential,
        request: Request,
        sink: Sink,
        hangup: Option<Arc<Notify>>,
    },
    Burst {
        first: CallId,
        credential: Credential,
        publishes: Vec<Publish>,
        sink: mpsc::UnboundedSender<Results>,
    },
    CheckMonitor {
        credential: Credential,
        verdict: oneshot::Sender<Result<(), Refused>>,
    },
    Input(Input),
}

/// The receiver of a call's effects.
#[derive(Debug)]
pub(super) enum Sink {
    Unary(oneshot::Sender<End>),
    Stream(mpsc::UnboundedSender<Output>),
}

pub(super) type Outbox = mpsc::UnboundedSender<Message>;
/// A reply, its memory, and the partitions that it leaves out.
type End = (Result<Response, Refused>, Option<Held>, Vec<i32>);
/// An item, or with `None`, the successful end of a stream.
type Output = (Result<Option<Item>, Refused>, Option<Held>);

impl BrokerHandle {
    pub(super) fn new(
        driver: Outbox,
        is_unrestricted: Arc<AtomicBool>,
        access: watch::Receiver<Arc<AccessState>>,
        serving: watch::Receiver<ServingState>,
        drained: watch::Receiver<bool>,
    ) -> Self {
        Self { driver, next_id: Arc::default(), is_unrestricted, access, serving, drained }
    }

    /// Sends a call. The broker takes calls in the order in which they were sent.
    pub fn begin<C: Call>(&self, credential: Credential, caller: Option<Caller>, call: C) -> Pending<C> {
        let request = call.into();
        let (sink, end) = oneshot::channel();
        let takes_parts = caller.as_ref().is_some_and(|caller| caller.takes_parts_of(&request));
        let open = self.send(credential, caller, request, Sink::Unary(sink));
        Pending { open, end, takes_parts, call: PhantomData }
    }

    /// Like [`Self::begin`] for each publish in turn.
    pub fn publish_burst(&self, credential: Credential, publishes: Vec<Publish>) -> Burst {
        let unanswered = publishes.len();
        let first = CallId(self.next_id.fetch_add(unanswered as u64, Ordering::Relaxed));
        let (sink, results) = mpsc::unbounded_channel();
        // If the driver has stopped, the sink is dropped, and the burst fails.
        let _ = self.driver.send(Message::Burst { first, credential, publishes, sink });
        Burst { results, unanswered }
    }

    /// Sends a streaming call.
    pub fn stream(&self, credential: Credential, caller: Option<Caller>, call: impl Call) -> Items {
        let (sink, outputs) = mpsc::unbounded_channel();
        Items { open: self.send(credential, caller, call.into(), Sink::Stream(sink)), outputs }
    }

    /// Returns true if the broker knows that access control is off. It checks each call in any case.
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.load(Ordering::Relaxed)
    }

    /// Checks the right to read the node's metrics and status. It needs no quorum.
    ///
    /// # Errors
    /// The broker refuses the credential, or has stopped.
    pub async fn check_monitor(&self, credential: Credential) -> Result<(), Refused> {
        let (verdict, answer) = oneshot::channel();
        self.driver.send(Message::CheckMonitor { credential, verdict }).map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    /// Returns the broker's copy of the access state. It may be old, so it must never grant a right.
    pub fn access(&self) -> Arc<AccessState> {
        Arc::clone(&self.access.borrow())
    }

    /// Waits until that copy satisfies `is_so`, which is for ever if the broker has stopped.
    pub async fn until_access(&self, is_so: impl Fn(&AccessState) -> bool) {
        let has_stopped = self.access.clone().wait_for(|state| is_so(state)).await.is_err();
        if has_stopped {
            std::future::pending::<()>().await;
        }
    }

    /// Names a new connection.
    pub fn connection(&self) -> Connection {
        Connection {
            id: ConnectionId(self.next_id.fetch_add(1, Ordering::Relaxed)),
            driver: self.driver.clone(),
        }
    }

    /// Returns the current serving state.
    pub fn state(&self) -> watch::Ref<'_, ServingState> {
        self.serving.borrow()
    }

    /// Waits until the serving state satisfies `is_so`, and returns its reason for clients.
    pub async fn until(&self, is_so: impl Fn(&ServingState) -> bool) -> String {
        let reason = self.serving.clone().wait_for(is_so).await.ok().and_then(|state| state.reason());
        reason.unwrap_or_else(|| stopped().to_string())
    }

    /// Starts the shutdown, and waits until all consumers have left their groups.
    pub async fn drain(&self) {
        feed(&self.driver, Input::Drain);
        // An error means that the driver has stopped, so there is nothing left to wait for.
        let _ = self.drained.clone().wait_for(|is_drained| *is_drained).await;
    }

    fn send(&self, credential: Credential, caller: Option<Caller>, request: Request, sink: Sink) -> OpenCall {
        let call = CallId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let hangup = caller.as_ref().map(|caller| Arc::clone(&caller.hangup));
        // If the driver has stopped, the sink is dropped, and the call fails.
        let _ = self.driver.send(Message::Call { call, credential, request, sink, hangup });
        OpenCall { call, caller, driver: Some(self.driver.clone()) }
    }
}

impl Judge for BrokerHandle {
    fn is_enabled(&self) -> bool {
        self.access.borrow().is_enabled()
    }

    fn ask(&self, credential: Credential, call: Administer) -> Box<dyn Verdicts> {
        Box::new(self.stream(credential, None, call))
    }

    fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.load(Ordering::Relaxed)
    }
}

impl Verdicts for Items {
    fn poll(&mut self) -> Option<Result<(), String>> {
        match self.outputs.try_recv() {
            Ok((Ok(Some(_)), _)) => Some(Ok(())),
            Ok((Err(refused), _)) => Some(Err(refused.to_string())),
            Ok((Ok(None), _)) | Err(TryRecvError::Disconnected) => Some(Err(stopped().to_string())),
            Err(TryRecvError::Empty) => None,
        }
    }
}

impl Caller {
    /// Creates the caller for one request. The broker notifies `hangup` to have its connection closed.
    pub fn new(hangup: Arc<Notify>) -> Self {
        Self { held: Arc::default(), left_out: None, coverage: Coverage::Whole, hangup }
    }

    /// Lets a reply about one event leave out the partitions that are down. The front end must pass
    /// [`Self::left_out`] on.
    #[must_use]
    pub fn taking_parts(self) -> Self {
        Self { left_out: Some(Arc::default()), coverage: Coverage::Safe, ..self }
    }

    /// Like [`Self::taking_parts`] for every reply, for a client that has asked for partial answers.
    #[must_use]
    pub fn asking_for_parts(self) -> Self {
        Self { coverage: Coverage::Partial, ..self.taking_parts() }
    }

    fn takes_parts_of(&self, request: &Request) -> bool {
        // The broker answers these in an outage only if the partitions that are up settle the matter. Any other
        // reply could be mistaken for a whole one.
        let is_about_one_event = matches!(
            request,
            Request::AwaitOutcome(_)
                | Request::CancelEvents(_)
                | Request::CancelUnfinished(_)
                | Request::DescribeEvents(_)
                | Request::GetScheduled(_)
                | Request::InspectEvent(_)
                | Request::ReplaceEvent(_)
                | Request::RescheduleEvents(_)
                | Request::ScheduleWebhook(_)
                | Request::SendWebhook(_)
        );
        self.coverage == Coverage::Partial || (self.coverage == Coverage::Safe && is_about_one_event)
    }

    /// Returns the client's wish for an outage.
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Returns the partitions that the replies so far have left out, in ascending order.
    pub fn left_out(&self) -> Vec<i32> {
        self.left_out
            .iter()
            .flat_map(|ids| ids.lock().unwrap_or_else(PoisonError::into_inner).clone())
            .collect()
    }

    /// Takes the memory of the responses so far, which the transport is about to write.
    pub fn take_held(&self) -> Vec<Held> {
        std::mem::take(&mut self.held.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Connection {
    pub fn id(&self) -> ConnectionId {
        self.id
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        feed(&self.driver, Input::Disconnected(self.id));
    }
}

impl Held {
    pub(super) fn new(call: CallId, bytes: usize, driver: Outbox) -> Self {
        Self { call, bytes, driver }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        feed(&self.driver, Input::Consumed { call: self.call, bytes: self.bytes });
    }
}

impl<C: Call> Pending<C> {
    /// Waits for the reply.
    ///
    /// # Errors
    /// The broker has refused the call, or has stopped.
    pub async fn reply(mut self) -> Result<C::Reply, Refused> {
        let (result, held, left_out) = (&mut self.end).await.map_err(|_| stopped())?;
        self.open.driver = None;
        self.open.keep(held);
        if !left_out.is_empty() {
            let known = self.open.caller.as_ref().and_then(|caller| caller.left_out.as_ref());
            match known {
                Some(known) if self.takes_parts => {
                    known.lock().unwrap_or_else(PoisonError::into_inner).extend(left_out)
                }
                _ => return Err(Refused::partitions_down(&left_out)),
            }
        }
        Ok(C::reply(result?).expect("the broker answers a call with the response of its name"))
    }
}

impl Burst {
    pub fn is_answered(&self) -> bool {
        self.unanswered == 0
    }

    /// Waits for the next receipts, each with the index of its publish.
    ///
    /// # Errors
    /// The broker has stopped.
    pub async fn receipts(
        &mut self,
    ) -> Result<impl Iterator<Item = (usize, Result<Receipt, Refused>)> + use<>, Refused> {
        let results = self.results.recv().await.ok_or_else(stopped)?;
        self.unanswered -= results.len();
        let receipt =
            |response| Publish::reply(response).expect("the broker answers a publish with a receipt");
        Ok(results.into_iter().map(move |(index, result)| (index, result.map(receipt))))
    }
}

impl Items {
    pub fn call(&self) -> CallId {
        self.open.call
    }

    /// Waits for the next item. Returns `None` after the last one or an error.
    pub async fn next(&mut self) -> Option<Result<Item, Refused>> {
        self.open.driver.as_ref()?;
        let (output, held) = self.outputs.recv().await.unwrap_or_else(|| (Err(stopped()), None));
        self.open.keep(held);
        if !matches!(output, Ok(Some(_))) {
            self.open.driver = None;
        }
        output.transpose()
    }
}

impl OpenCall {
    fn keep(&self, held: Option<Held>) {
        if let (Some(held), Some(caller)) = (held, &self.caller) {
            caller.held.lock().unwrap_or_else(PoisonError::into_inner).push(held);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.driver.iter().for_each(|driver| feed(driver, Input::Cancel { call: self.call }));
    }
}

/// A send fails only if the client has gone, and the broker is about to learn of that.
impl Sink {
    pub(super) fn item(&self, item: Item, held: Option<Held>) {
        if let Self::Stream(outputs) = self {
            let _ = outputs.send((Ok(Some(item)), held));
        }
    }

    /// A stream has sent its head long ago, so only an error can name the partitions.
    pub(super) fn end_in_part(self, response: Response, held: Option<Held>, left_out: Vec<i32>) {
        match self {
            Self::Unary(end) => drop(end.send((Ok(response), held, left_out))),
            Self::Stream(_) => self.end(Err(Refused::partitions_down(&left_out)), held),
        }
    }

    pub(super) fn end(self, result: Result<Response, Refused>, held: Option<Held>) {
        match self {
            Self::Unary(end) => drop(end.send((result, held, Vec::new()))),
            Self::Stream(outputs) => drop(outputs.send((result.map(|_| None), held))),
        }
    }
}

/// Queues an input, unless the driver has stopped.
pub(super) fn feed(driver: &Outbox, input: Input) {
    let _ = driver.send(Message::Input(input));
}

fn stopped() -> Refused {
    Refused::Unavailable("this node is shutting down; retry on another node".to_owned())
}
