//! Forwards events from one topic to another exactly once, regardless of retries.
//!
//! The target partition remembers which events it has received from each source. It forgets an
//! event once the source reports that it is settled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronon_core::catalog::Endpoint;
use chronon_core::events::{
    Due, EventsAnswer, EventsCommand, Forwarded, GrantId, MESSAGE_ID_BYTES_MAX, NewEvent, Published, Source,
};
use tokio::sync::{mpsc, oneshot};

use super::batches::Batches;
use super::consuming::Delivered;
use super::publishing::{Publishing, WhenFull, routing_key, size};
use super::topics::{Partition, Refused, Topics};

/// The forwarder for one consumer group of one partition.
#[derive(Debug)]
pub(super) struct Forwarding {
    topics: Arc<Topics>,
    publishing: Arc<Publishing>,
    from: Partition,
    group: String,
    /// The target topic.
    topic: String,
    /// The position below which the source group has no open deliveries.
    settled: Arc<Mutex<GrantId>>,
    /// One batch queue per partition of the target topic.
    queues: Mutex<BTreeMap<i32, mpsc::Sender<Waiting>>>,
}

#[derive(Debug)]
struct Waiting {
    forwarded: Forwarded,
    reply: oneshot::Sender<Result<Option<Published>, Refused>>,
}

impl Forwarding {
    /// Returns `None` if the endpoint's target is not a topic.
    pub(super) fn new(publishing: &Arc<Publishing>, from: &Partition, endpoint: &Endpoint) -> Option<Self> {
        let topic = endpoint.topic()?.to_owned();
        let (topics, publishing) = (Arc::clone(&publishing.topics), Arc::clone(publishing));
        let (from, group) = (from.clone(), endpoint.group());
        let (settled, queues) = (Arc::default(), Mutex::default());
        Some(Self { topics, publishing, from, group, topic, settled, queues })
    }

    /// Records that no delivery below `in_hand` was open as of its op.
    pub(super) fn advance(&self, in_hand: GrantId) {
        let mut settled = lock(&self.settled);
        *settled = in_hand.max(*settled);
    }

    /// Publishes a delivery to the target topic. Returns `None` if it was forwarded before.
    pub(super) async fn forward(&self, delivered: &Delivered) -> Result<Option<Published>, Refused> {
        let target = self.topics.get(&self.topic).await?;
        let event = renamed(delivered)?;
        let _room = self.publishing.room_for(size(&event), WhenFull::Wait).await?;
        let batch_queue = self.batch_queue(&self.topics.partition_of(&target, routing_key(&event)));
        let (reply, answer) = oneshot::channel();
        let gone = |_| Refused::Unavailable("the gateway stops".to_owned());
        let forwarded = Forwarded { grant: delivered.delivery.grant, event };
        batch_queue.send(Waiting { forwarded, reply }).await.map_err(|_| gone(()))?;
        answer.await.map_err(|_| gone(()))?
    }

    fn batch_queue(&self, to: &Partition) -> mpsc::Sender<Waiting> {
        let mut queues = lock(&self.queues);
        let batch_queue = queues.entry(to.id).or_insert_with(|| {
            let (sender, batches) = Batches::new(|waiting: &Waiting| size(&waiting.forwarded.event));
            let source = Source { partition: self.from.id.unsigned_abs(), group: self.group.clone() };
            let said = (source, Arc::clone(&self.settled));
            tokio::spawn(run(Arc::clone(&self.topics), said, to.clone(), batches));
            sender
        });
        batch_queue.clone()
    }
}

/// Sends queued events in batches, one command at a time.
async fn run(
    topics: Arc<Topics>,
    (source, settled): (Source, Arc<Mutex<GrantId>>),
    to: Partition,
    mut batches: Batches<Waiting>,
) {
    while batches.wait().await {
        let (events, reply): (Vec<_>, Vec<_>) =
            batches.take().into_iter().map(|waiting| (waiting.forwarded, waiting.reply)).unzip();
        let (topic, source, settled) = (to.topic.name.clone(), source.clone(), *lock(&settled));
        let forward = EventsCommand::Forward { topic, source, settled, events };
        match topics.command(&to, &forward).await {
            Ok((_, EventsAnswer::Forwarded(results))) if results.len() == reply.len() => {
                for (reply, result) in reply.into_iter().zip(results) {
                    let _nobody_waits = reply.send(Ok(result));
                }
            }
            Ok((_, other)) => {
                let why = format!("{} events were answered with {other:?}", reply.len());
                refuse(reply, &Refused::Unavailable(why));
            }
            // The error concerns the whole batch, so retry instead of dead-lettering each event.
            Err(Refused::Invalid(why)) if reply.len() > 1 => refuse(reply, &Refused::Unavailable(why)),
            Err(error) => refuse(reply, &error),
        }
    }
}

fn refuse(waiting: Vec<oneshot::Sender<Result<Option<Published>, Refused>>>, error: &Refused) {
    for reply in waiting {
        let _nobody_waits = reply.send(Err(error.clone()));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the event to forward: due immediately, with a message id derived from its position in
/// the source.
fn renamed(delivered: &Delivered) -> Result<NewEvent, Refused> {
    let Delivered { partition, delivery, accepted, event, .. } = delivered;
    let mut event = NewEvent { allow_duplicate: false, due: Due::In(0), ..event.clone() };
    let place = format!("{}:{}:{:x}", partition.id, delivery.offset, accepted.as_nanos());
    let named = format!("{place}:{}", event.name.message_id);
    // The position alone is unique.
    let fits = named.len() <= MESSAGE_ID_BYTES_MAX as usize;
    event.name.message_id = if fits { named } else { place };
    let hops = event.meta.iter().position(|(key, _)| key == HOPS);
    let hop = hops.and_then(|place| event.meta[place].1.parse::<u32>().ok()).unwrap_or_default() + 1;
    if hop > HOPS_MAX {
        return Err(Refused::Invalid(format!("it went from topic to topic {HOPS_MAX} times")));
    }
    match hops {
        Some(place) => event.meta[place].1 = hop.to_string(),
        None => event.meta.push((HOPS.to_owned(), hop.to_string())),
    }
    Ok(event)
}

/// The meta key that counts how often an event has been forwarded.
const HOPS: &str = "chronon-hops";
const HOPS_MAX: u32 = 16;
