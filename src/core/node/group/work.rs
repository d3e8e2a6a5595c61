//! Serves workers that pull a group's side effects. Only a primary with a fencing token grants
//! leases and accepts results.

use super::Group;
use crate::kernel::{Caller, ChrApplication, Pace, Recorded};
use crate::node::io::{NodeEffect, NodeEffects, Route, WorkAnswer, WorkerRequest};
use crate::types::{Mark, Marks, Monotonic};

impl<A: ChrApplication> Group<A> {
    /// Handles a worker's request. Returns `None` if the answer must wait until the attempt's
    /// result is recorded in the log.
    pub(in crate::node) fn work(
        &mut self,
        (now, pace): (Monotonic, Pace),
        caller: Caller,
        wish: WorkerRequest,
        marks: &mut dyn Marks,
    ) -> Option<WorkAnswer> {
        // Leases need no application state, and they keep expiring while the group is halted.
        let is_of_a_lease =
            !matches!(wish, WorkerRequest::Claim { .. }) && self.side_effects.token().is_some();
        if let Some(halt) = self.halted.as_ref().filter(|_| !is_of_a_lease) {
            return Some(WorkAnswer::Halted(halt.clone()));
        }
        if !self.replica.leads() {
            let (view, _) = self.replica.views();
            return Some(WorkAnswer::NotPrimary { view, primary: self.replica.primary() });
        }
        if self.side_effects.token().is_none() {
            return Some(WorkAnswer::Busy);
        }
        let done = match wish {
            WorkerRequest::Claim { queue, most, lease } => {
                let of = (self.executor.init(), self.executor.outbox());
                let granted = self.side_effects.claim((now, lease), (&queue, most), of);
                return Some(WorkAnswer::Granted(granted));
            }
            WorkerRequest::Renew { held, lease } => {
                self.side_effects.renew((now, lease), held).map(|()| Some(WorkAnswer::Renewed))
            }
            WorkerRequest::End { held, result } => {
                self.side_effects.end(held, result, caller, pace).map(|()| None)
            }
        };
        done.unwrap_or_else(|why| {
            marks.hit(Mark::LeaseStale);
            Some(WorkAnswer::Stale { why })
        })
    }

    /// Answers the workers whose results are recorded, or may never be.
    pub(super) fn answer_workers(&mut self, effects: &mut NodeEffects) {
        let group = self.id();
        let answers = self.side_effects.take_told().map(|(Caller { route, number }, recorded)| {
            let answer = match recorded {
                Recorded::Yes => WorkAnswer::Recorded,
                Recorded::Unknown => WorkAnswer::Unknown,
            };
            NodeEffect::Worked { route: Route(route), group, number, answer }
        });
        effects.extend(answers);
    }
}
