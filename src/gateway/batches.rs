//! A bounded queue that yields its items in batches. Items that arrive while the receiver waits for
//! an earlier command are combined into the next one.

use tokio::sync::mpsc;

/// The receiving end of a batching queue.
#[derive(Debug)]
pub(super) struct Batches<T> {
    queue: mpsc::Receiver<T>,
    /// The item that did not fit into the previous batch.
    held: Option<T>,
    bytes: fn(&T) -> usize,
}

impl<T> Batches<T> {
    /// Creates both ends of a queue. `bytes` returns an item's size in a command.
    pub(super) fn new(bytes: fn(&T) -> usize) -> (mpsc::Sender<T>, Self) {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        (sender, Self { queue, held: None, bytes })
    }

    /// Waits for an item. Returns false if the queue is closed and empty.
    pub(super) async fn wait(&mut self) -> bool {
        if self.held.is_none() {
            self.held = self.queue.recv().await;
        }
        self.held.is_some()
    }

    /// Closes the queue. Items already in it can still be taken.
    pub(super) fn close(&mut self) {
        self.queue.close();
    }

    /// Takes as many queued items as fit into one command.
    pub(super) fn take(&mut self) -> Vec<T> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < ITEMS_MAX
            && let Some(next) = self.held.take().or_else(|| self.queue.try_recv().ok())
        {
            bytes += (self.bytes)(&next);
            if bytes > BYTES_MAX && !batch.is_empty() {
                self.held = Some(next);
                break;
            }
            batch.push(next);
        }
        batch
    }
}

/// Capacity of the queue. Senders wait while it is full.
const QUEUE_MAX: usize = 4096;
/// Maximum number of items in a batch.
const ITEMS_MAX: usize = 1024;
/// Maximum size of a batch. A single item may be larger.
const BYTES_MAX: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Batches};

    #[tokio::test]
    async fn a_batch_ends_before_it_is_too_long_and_nothing_is_left_behind() {
        let (queue, mut batches) = Batches::<usize>::new(|bytes| *bytes);
        for bytes in [BYTES_MAX + 1, 1, BYTES_MAX - 1, 2] {
            queue.send(bytes).await.expect("the receiver is open");
        }
        drop(queue);
        let mut taken = Vec::new();
        while batches.wait().await {
            taken.push(batches.take());
        }
        assert_eq!(taken, [vec![BYTES_MAX + 1], vec![1, BYTES_MAX - 1], vec![2]]);
    }
}
