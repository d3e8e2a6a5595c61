//! What goes into commands together: whatever came while there was no room for one more command.

use tokio::sync::mpsc;

/// The end of a queue.
#[derive(Debug)]
pub(super) struct Batches<T> {
    queue: mpsc::Receiver<T>,
    /// What had no room in the last batch.
    held: Option<T>,
    bytes: fn(&T) -> usize,
}

impl<T> Batches<T> {
    /// Both ends of a queue; `bytes` tells how much of a command something takes.
    pub(super) fn new(bytes: fn(&T) -> usize) -> (mpsc::Sender<T>, Self) {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        (sender, Self { queue, held: None, bytes })
    }

    /// Waits until there is something; not when nothing will ever come.
    pub(super) async fn wait(&mut self) -> bool {
        if self.held.is_none() {
            self.held = self.queue.recv().await;
        }
        self.held.is_some()
    }

    /// Nothing more is taken in; what waits is still to be had.
    pub(super) fn close(&mut self) {
        self.queue.close();
    }

    /// Takes what waits, as much as one command holds.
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

/// What waits for a command, at most: whoever has more waits.
const QUEUE_MAX: usize = 4096;
/// Of one command.
const ITEMS_MAX: usize = 1024;
/// Bytes of one command, unless something alone is longer.
const BYTES_MAX: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Batches};

    #[tokio::test]
    async fn a_batch_ends_before_it_is_too_long_and_nothing_is_left_behind() {
        let (queue, mut batches) = Batches::<usize>::new(|bytes| *bytes);
        for bytes in [BYTES_MAX + 1, 1, BYTES_MAX - 1, 2] {
            queue.send(bytes).await.expect("somebody listens");
        }
        drop(queue);
        let mut taken = Vec::new();
        while batches.wait().await {
            taken.push(batches.take());
        }
        assert_eq!(taken, [vec![BYTES_MAX + 1], vec![1, BYTES_MAX - 1], vec![2]]);
    }
}
