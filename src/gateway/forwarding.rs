//! From topic to topic: each event once for ever, whatever is tried again.
//!
//! The other topic's partition knows which events have come from where, and forgets one when it hears that the source is done with it.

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

/// What a consumer group of one partition forwards.
#[derive(Debug)]
pub(super) struct Forwarding {
    topics: Arc<Topics>,
    publishing: Arc<Publishing>,
    from: Partition,
    group: String,
    /// The other topic.
    topic: String,
    /// How far the group is.
    settled: Arc<Mutex<GrantId>>,
    /// The ways into partitions of the other topic.
    ways: Mutex<BTreeMap<i32, mpsc::Sender<Waiting>>>,
}

#[derive(Debug)]
struct Waiting {
    forwarded: Forwarded,
    told: oneshot::Sender<Result<Option<Published>, Refused>>,
}

impl Forwarding {
    /// None when the endpoint is no topic.
    pub(super) fn new(publishing: &Arc<Publishing>, from: &Partition, endpoint: &Endpoint) -> Option<Self> {
        let topic = endpoint.topic()?.to_owned();
        let (topics, publishing) = (Arc::clone(&publishing.topics), Arc::clone(publishing));
        let (from, group) = (from.clone(), endpoint.group());
        let (settled, ways) = (Arc::default(), Mutex::default());
        Some(Self { topics, publishing, from, group, topic, settled, ways })
    }

    /// Nothing below this place is in hand, as of its op.
    pub(super) fn hear(&self, in_hand: GrantId) {
        let mut settled = lock(&self.settled);
        *settled = in_hand.max(*settled);
    }

    /// Publishes what was delivered to the other topic; none when it is there already.
    pub(super) async fn forward(&self, delivered: &Delivered) -> Result<Option<Published>, Refused> {
        let target = self.topics.get(&self.topic).await?;
        let event = renamed(delivered)?;
        let _room = self.publishing.room_for(size(&event), WhenFull::Wait).await?;
        let way = self.way(&self.topics.partition_of(&target, routing_key(&event)));
        let (told, answer) = oneshot::channel();
        let gone = |_| Refused::Unavailable("the gateway stops".to_owned());
        let forwarded = Forwarded { grant: delivered.delivery.grant, event };
        way.send(Waiting { forwarded, told }).await.map_err(|_| gone(()))?;
        answer.await.map_err(|_| gone(()))?
    }

    fn way(&self, to: &Partition) -> mpsc::Sender<Waiting> {
        let mut ways = lock(&self.ways);
        let way = ways.entry(to.id).or_insert_with(|| {
            let (sender, batches) = Batches::new(|waiting: &Waiting| size(&waiting.forwarded.event));
            let source = Source { partition: self.from.id.unsigned_abs(), group: self.group.clone() };
            let said = (source, Arc::clone(&self.settled));
            tokio::spawn(run(Arc::clone(&self.topics), said, to.clone(), batches));
            sender
        });
        way.clone()
    }
}

/// Takes what waits as soon as the last command was answered.
async fn run(
    topics: Arc<Topics>,
    (source, settled): (Source, Arc<Mutex<GrantId>>),
    to: Partition,
    mut batches: Batches<Waiting>,
) {
    while batches.wait().await {
        let (events, told): (Vec<_>, Vec<_>) =
            batches.take().into_iter().map(|waiting| (waiting.forwarded, waiting.told)).unzip();
        let (topic, source, settled) = (to.topic.name.clone(), source.clone(), *lock(&settled));
        let forward = EventsCommand::Forward { topic, source, settled, events };
        match topics.command(&to, &forward).await {
            Ok((_, EventsAnswer::Forwarded(results))) if results.len() == told.len() => {
                for (told, result) in told.into_iter().zip(results) {
                    let _nobody_waits = told.send(Ok(result));
                }
            }
            Ok((_, other)) => {
                let why = format!("{} events were answered with {other:?}", told.len());
                refuse(told, &Refused::Unavailable(why));
            }
            // None of several is to be given up for what is wrong with all of them together.
            Err(Refused::Invalid(why)) if told.len() > 1 => refuse(told, &Refused::Unavailable(why)),
            Err(error) => refuse(told, &error),
        }
    }
}

fn refuse(waiting: Vec<oneshot::Sender<Result<Option<Published>, Refused>>>, error: &Refused) {
    for told in waiting {
        let _nobody_waits = told.send(Err(error.clone()));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The event as the other topic is to have it: due at once, under a name that follows from where it stands.
fn renamed(delivered: &Delivered) -> Result<NewEvent, Refused> {
    let Delivered { partition, delivery, accepted, event, .. } = delivered;
    let mut event = NewEvent { allow_duplicate: false, due: Due::In(0), ..event.clone() };
    let place = format!("{}:{}:{:x}", partition.id, delivery.offset, accepted.as_nanos());
    let named = format!("{place}:{}", event.name.message_id);
    // Where it stands is enough to tell it from all others.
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

/// Meta of an event: from how many topics it came by endpoints.
const HOPS: &str = "chronon-hops";
const HOPS_MAX: u32 = 16;
