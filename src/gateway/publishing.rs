//! Publishes events to partitions. Events that arrive while earlier commands are in flight are
//! batched into the next command.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use chronon_core::events::{BATCH_MAX, EventsAnswer, EventsCommand, NAME_BYTES_MAX, NewEvent, Published};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};

use super::batches::Batches;
use super::topics::{Partition, Refused, Topics};

/// The batch queues of all partitions that have been published to.
#[derive(Debug)]
pub struct Publishing {
    pub topics: Arc<Topics>,
    queues: Mutex<BTreeMap<i32, mpsc::Sender<Waiting>>>,
    /// The memory budget for unacknowledged events, in KiB.
    room: Semaphore,
}

/// The behaviour of a publish when the memory budget is exhausted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WhenFull {
    /// Wait. A stream passes the backpressure on to its publisher.
    Wait,
    /// Reject the event. Concurrent unary calls have no backpressure.
    Refuse,
}

#[derive(Debug)]
struct Waiting {
    event: NewEvent,
    reply: oneshot::Sender<Result<Published, Refused>>,
}

impl Publishing {
    pub fn new(topics: Arc<Topics>) -> Self {
        Self { topics, queues: Mutex::default(), room: Semaphore::new(ROOM_KIB) }
    }

    /// Publishes an event, batched with concurrent ones.
    pub async fn publish(
        &self,
        partition: &Partition,
        event: NewEvent,
        when_full: WhenFull,
    ) -> Result<Published, Refused> {
        let _room = self.room_for(size(&event), when_full).await?;
        let (reply, answer) = oneshot::channel();
        let gone = |_| Refused::Unavailable("this node is shutting down; retry on another node".to_owned());
        let batch_queue = self.batch_queue(partition);
        batch_queue.send(Waiting { event, reply }).await.map_err(|_| gone(()))?;
        answer.await.map_err(|_| gone(()))?
    }

    /// Publishes events in their order, in as few commands as hold them. Each command is atomic.
    pub async fn publish_all(
        &self,
        partition: &Partition,
        events: Vec<NewEvent>,
    ) -> Result<Vec<Published>, Refused> {
        let _room = self.room_for(events.iter().map(size).sum(), WhenFull::Refuse).await?;
        let mut results = Vec::with_capacity(events.len());
        for events in commands(events) {
            match publish(&self.topics, partition, events).await {
                Ok(published) => results.extend(published),
                Err(error) if results.is_empty() => return Err(error),
                // Any other error would tell the client that nothing was stored.
                Err(error) => {
                    return Err(Refused::Unavailable(format!(
                        "only a part of the batch was stored; publish it again with the same message ids: \
                         {error}"
                    )));
                }
            }
        }
        Ok(results)
    }

    /// Reserves `bytes` of the memory budget until the permit is dropped.
    pub async fn room_for(&self, bytes: usize, when_full: WhenFull) -> Result<SemaphorePermit<'_>, Refused> {
        let kib = u32::try_from(bytes.div_ceil(1024).min(ROOM_KIB)).unwrap_or(u32::MAX);
        let room = match when_full {
            WhenFull::Wait => self.room.acquire_many(kib).await.ok(),
            WhenFull::Refuse => self.room.try_acquire_many(kib).ok(),
        };
        room.ok_or_else(|| {
            Refused::Overloaded(format!(
                "this node has reached its limit of {} MiB of unacknowledged events; publish again later",
                ROOM_KIB >> 10
            ))
        })
    }

    fn batch_queue(&self, partition: &Partition) -> mpsc::Sender<Waiting> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let batch_queue = queues.entry(partition.id).or_insert_with(|| {
            let (sender, batches) = Batches::new(|waiting: &Waiting| size(&waiting.event));
            tokio::spawn(run(Arc::clone(&self.topics), partition.clone(), batches));
            sender
        });
        batch_queue.clone()
    }
}

/// Sends a batch of queued events whenever a session is free.
async fn run(topics: Arc<Topics>, partition: Partition, mut batches: Batches<Waiting>) {
    while batches.wait().await {
        topics.cluster.await_session(partition.group).await;
        let waiting = batches.take();
        let (topics, partition) = (Arc::clone(&topics), partition.clone());
        tokio::spawn(async move {
            let (events, reply): (Vec<_>, Vec<_>) =
                waiting.into_iter().map(|waiting| (waiting.event, waiting.reply)).unzip();
            match publish(&topics, &partition, events).await {
                Ok(results) => {
                    for (reply, result) in reply.into_iter().zip(results) {
                        let _nobody_waits = reply.send(Ok(result));
                    }
                }
                Err(error) => {
                    for reply in reply {
                        let _nobody_waits = reply.send(Err(error.clone()));
                    }
                }
            }
        });
    }
}

async fn publish(
    topics: &Topics,
    partition: &Partition,
    events: Vec<NewEvent>,
) -> Result<Vec<Published>, Refused> {
    let count = events.len();
    let command = EventsCommand::Publish { topic: partition.topic.name.clone(), events };
    match topics.command(partition, &command).await? {
        (_, EventsAnswer::Published(results)) if results.len() == count => Ok(results),
        (_, other) => Err(Refused::Unavailable(format!("unexpected answer to a publish: {other:?}"))),
    }
}

/// Splits events into runs that each fit into one command.
fn commands(events: Vec<NewEvent>) -> Vec<Vec<NewEvent>> {
    let (mut commands, mut bytes) = (Vec::<Vec<NewEvent>>::new(), 0);
    for event in events {
        let size = size(&event);
        match commands.last_mut() {
            Some(last) if (last.len() as u64) < BATCH_MAX && bytes + size <= COMMAND_EVENTS_BYTES_MAX => {
                bytes += size;
                last.push(event);
            }
            _ => {
                bytes = size;
                commands.push(vec![event]);
            }
        }
    }
    commands
}

/// Returns the key that determines an event's partition.
pub fn routing_key(event: &NewEvent) -> &str {
    let NewEvent { ordering_key, name, .. } = event;
    [ordering_key, &name.partition_key].into_iter().find(|key| !key.is_empty()).unwrap_or(&name.message_id)
}

/// Returns the encoded size of an event in a command.
pub fn size(event: &NewEvent) -> usize {
    let meta: usize = event.meta.iter().map(|(key, value)| key.len() + value.len() + 16).sum();
    let names = event.name.message_id.len() + event.name.partition_key.len() + event.ordering_key.len();
    let fixed = if event.expires.is_some() { 66 } else { 54 };
    event.payload.as_slice().len() + names + meta + fixed
}

/// The memory budget for unacknowledged events.
const ROOM_KIB: usize = 128 << 10;
/// The bytes that a node accepts in a command, less its kind, its topic and the count of its
/// events.
const COMMAND_EVENTS_BYTES_MAX: usize = (5 << 20) - (4 + 8 + NAME_BYTES_MAX as usize + 8);

#[cfg(test)]
mod tests {
    use chronon_core::codec;
    use chronon_core::consensus::Limits;
    use chronon_core::events::{Due, EventName, Expires};

    use super::{COMMAND_EVENTS_BYTES_MAX, EventsCommand, NAME_BYTES_MAX, NewEvent, commands, size};

    fn event(payload: usize) -> NewEvent {
        NewEvent {
            name: EventName { partition_key: "key".to_owned(), message_id: "id".to_owned() },
            ordering_key: "ordering".to_owned(),
            due: Due::In(0),
            expires: None,
            payload: vec![0; payload].into(),
            meta: vec![("a".to_owned(), "bc".to_owned())],
            allow_duplicate: false,
        }
    }

    #[test]
    fn the_fullest_command_is_as_long_as_a_node_allows() {
        let expiring = NewEvent { expires: Some(Expires::After(1)), ..event(1) };
        let rest = COMMAND_EVENTS_BYTES_MAX - size(&expiring) - size(&event(0));
        assert_eq!(commands(vec![expiring.clone(), event(rest + 1)]).len(), 2);
        let [events] = commands(vec![expiring, event(rest)]).try_into().unwrap();
        let command = EventsCommand::Publish { topic: "t".repeat(NAME_BYTES_MAX as usize), events };
        assert_eq!(codec::encode(&command).len(), Limits::default().command_bytes_max as usize);
    }

    #[test]
    fn a_batch_is_split_by_bytes_and_by_count() {
        let lengths = |events| commands(events).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(lengths(vec![event(1 << 20); 9]), [4, 4, 1]);
        assert_eq!(lengths(vec![event(1); 5000]), [4096, 904]);
    }
}
