//! Pipelined requests on a bidirectional gRPC stream.
//!
//! If the stream breaks, unanswered requests are sent again on a new one. Every request must
//! therefore be safe to repeat.

use std::collections::BTreeMap;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::connection::{Gateways, PAUSE};
use super::credentials::login::Relogin;
use super::error::{EventsError, is_transient};

/// A gRPC call with a stream of requests and a stream of responses.
pub(super) trait Exchange: Send + 'static {
    type Question: Clone + Send + Sync + 'static;
    type Answer: Send + Sync + 'static;

    /// Opens the stream.
    fn open(
        channel: Channel,
        questions: ReceiverStream<Self::Question>,
    ) -> impl Future<Output = Result<Streaming<Self::Answer>, Status>> + Send;

    /// Stores a correlation id in the request.
    fn number(question: &mut Self::Question, number: u64);

    /// Returns the correlation id of a response. `None` means that it answers the oldest request.
    fn number_of(answer: &Self::Answer) -> Option<u64>;
}

/// The sending side of a stream. The stream lives until all clones are dropped and all requests are
/// answered.
#[derive(Debug)]
pub(super) struct Requester<E: Exchange> {
    queue: mpsc::Sender<Waiting<E>>,
    gateways: Gateways,
}

impl<E: Exchange> Clone for Requester<E> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), gateways: self.gateways.clone() }
    }
}

#[derive(Debug)]
struct Waiting<E: Exchange> {
    question: E::Question,
    reply: oneshot::Sender<Result<E::Answer, EventsError>>,
}

/// A pending response.
#[derive(Debug)]
pub(super) struct PendingResponse<T> {
    answer: oneshot::Receiver<Result<T, EventsError>>,
    gateways: Gateways,
}

impl<E: Exchange> Requester<E> {
    pub(super) fn new(gateways: &Gateways) -> Self {
        let (queue, questions) = mpsc::channel(IN_FLIGHT_MAX);
        tokio::spawn(run(gateways.clone(), questions));
        Self { queue, gateways: gateways.clone() }
    }

    /// Queues a request, waiting if the queue is full.
    pub(super) async fn ask(&self, question: E::Question) -> PendingResponse<E::Answer> {
        let (reply, answer) = oneshot::channel();
        // If the stream's task has ended, the reply channel closes and `wait` reports it.
        let _nobody_takes_it = self.queue.send(Waiting { question, reply }).await;
        PendingResponse { answer, gateways: self.gateways.clone() }
    }
}

impl<T> PendingResponse<T> {
    pub(super) async fn wait(self) -> Result<T, EventsError> {
        let after = self.gateways.patience();
        let late = |last: &str| EventsError::TimedOut { after, last: last.to_owned() };
        let answer = timeout(after, self.answer).await.map_err(|_| late("no node answered"))?;
        answer.map_err(|_| late("the stream to the node ended before the answer came"))?
    }
}

async fn run<E: Exchange>(gateways: Gateways, mut queue: mpsc::Receiver<Waiting<E>>) {
    let mut unanswered: BTreeMap<u64, Waiting<E>> = BTreeMap::new();
    let mut last = 0;
    let mut relogin = gateways.relogin();
    loop {
        if unanswered.is_empty() {
            relogin.reset();
            match queue.recv().await {
                Some(waiting) => drop(take(waiting, &mut last, &mut unanswered)),
                None => return,
            }
        }
        unanswered.retain(|_, waiting| !waiting.reply.is_closed());
        let connected = gateways.connect().await;
        let ended = match &connected {
            Ok(connected) => {
                stream(connected.channel.clone(), &mut queue, &mut last, &mut unanswered, &mut relogin).await
            }
            Err(_) => Err(None),
        };
        let Err(why) = ended else { return };
        let permanent_failure = match &why {
            Some(status) if !is_transient(status) => match relogin.recover(status).await {
                Ok(()) => continue,
                Err(error) => Some(error),
            },
            _ => gateways.refusal(),
        };
        match permanent_failure {
            Some(error) => {
                for waiting in std::mem::take(&mut unanswered).into_values() {
                    let _nobody_waits = waiting.reply.send(Err(error.clone()));
                }
            }
            None => {
                relogin.reset();
                tracing::debug!(?why, "reopening the stream");
                connected.iter().for_each(|connected| gateways.turn(connected));
                sleep(PAUSE).await;
            }
        }
    }
}

/// Runs one stream until it breaks, or until no more requests can come.
async fn stream<E: Exchange>(
    channel: Channel,
    queue: &mut mpsc::Receiver<Waiting<E>>,
    last: &mut u64,
    unanswered: &mut BTreeMap<u64, Waiting<E>>,
    relogin: &mut Relogin<'_>,
) -> Result<(), Option<Status>> {
    let (sender, questions) = mpsc::channel(IN_FLIGHT_MAX);
    for waiting in unanswered.values() {
        sender.send(waiting.question.clone()).await.map_err(|_| None)?;
    }
    let mut answers = E::open(channel, ReceiverStream::new(questions)).await.map_err(Some)?;
    relogin.accepted();
    let mut is_open = true;
    while is_open || !unanswered.is_empty() {
        tokio::select! {
            waiting = queue.recv(), if is_open && unanswered.len() < IN_FLIGHT_MAX => match waiting {
                Some(waiting) => {
                    let question = take(waiting, last, unanswered);
                    sender.send(question).await.map_err(|_| None)?;
                }
                None => is_open = false,
            },
            answer = answers.message() => {
                let answer = answer.map_err(Some)?.ok_or(None)?;
                let number = E::number_of(&answer).or_else(|| unanswered.keys().next().copied());
                if let Some(waiting) = number.and_then(|number| unanswered.remove(&number)) {
                    let _nobody_waits = waiting.reply.send(Ok(answer));
                }
            }
        }
    }
    Ok(())
}

/// Numbers a request and records it as unanswered. Returns the copy to send.
fn take<E: Exchange>(
    mut waiting: Waiting<E>,
    last: &mut u64,
    into: &mut BTreeMap<u64, Waiting<E>>,
) -> E::Question {
    *last += 1;
    E::number(&mut waiting.question, *last);
    let question = waiting.question.clone();
    into.insert(*last, waiting);
    question
}

/// The maximum number of unanswered requests. Further senders wait.
const IN_FLIGHT_MAX: usize = 1024;
