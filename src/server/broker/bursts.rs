//! Bursts: single publishes that reach the driver in one message, and whose receipts return in a few.
//!
//! The broker still admits and answers each event by itself, so no event waits for another partition.

use std::collections::BTreeMap;

use chronon_broker::api::{CallId, Refused, Response};
use tokio::sync::mpsc;

/// Results, each with the index of its call in the burst.
pub(super) type Results = Vec<(usize, Result<Response, Refused>)>;

/// The bursts that have unanswered calls.
#[derive(Debug, Default)]
pub(super) struct Bursts {
    /// By the first of the burst's consecutive call ids.
    open: BTreeMap<CallId, OpenBurst>,
    /// The bursts that have results to send.
    ready: Vec<CallId>,
}

#[derive(Debug)]
struct OpenBurst {
    count: usize,
    unanswered: usize,
    results: Results,
    sink: mpsc::UnboundedSender<Results>,
}

impl Bursts {
    pub(super) fn open(&mut self, first: CallId, count: usize, sink: mpsc::UnboundedSender<Results>) {
        if count > 0 {
            self.open.insert(first, OpenBurst { count, unanswered: count, results: Vec::new(), sink });
        }
    }

    /// Keeps the result of a burst's call. Returns the result of any other call.
    pub(super) fn take(
        &mut self,
        call: CallId,
        result: Result<Response, Refused>,
    ) -> Option<Result<Response, Refused>> {
        let Some((first, burst)) = self.open.range_mut(..=call).next_back() else { return Some(result) };
        let index = usize::try_from(call.0 - first.0).unwrap_or(usize::MAX);
        if index >= burst.count {
            return Some(result);
        }
        if burst.results.is_empty() {
            self.ready.push(*first);
        }
        burst.unanswered -= 1;
        burst.results.push((index, result));
        None
    }

    /// Sends the results of this round.
    pub(super) fn flush(&mut self) {
        for first in self.ready.drain(..) {
            let burst = self.open.get_mut(&first).expect("a burst is open until its last results are sent");
            let _nobody_listens = burst.sink.send(std::mem::take(&mut burst.results));
            if burst.unanswered == 0 {
                self.open.remove(&first);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Bursts, CallId, Refused, mpsc};

    #[test]
    fn a_burst_gets_only_its_own_results_and_ends_with_the_last() {
        let mut bursts = Bursts::default();
        let (sink, mut results) = mpsc::unbounded_channel();
        bursts.open(CallId(10), 3, sink);
        bursts.open(CallId(10), 0, mpsc::unbounded_channel().0);
        for (calls, indexes) in [(vec![9, 12, 13, 10], vec![2, 0]), (vec![11], vec![1])] {
            for call in calls {
                let is_kept = bursts.take(CallId(call), Err(Refused::NotAMember)).is_none();
                assert_eq!(is_kept, (10..13).contains(&call));
            }
            bursts.flush();
            assert!(results.try_recv().unwrap().iter().map(|(index, _)| *index).eq(indexes));
        }
        assert!(results.is_closed());
    }
}
