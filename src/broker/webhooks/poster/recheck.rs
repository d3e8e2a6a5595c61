//! Checks a delivery that has waited, just before it is sent.
//!
//! A pause, an expiry, a seek or a lost lease does not reach a grant that a lane already holds. The lane
//! therefore reads its partition again. The attempt keeps its slot and its event meanwhile, so that a
//! slow read cannot starve it. One read serves all attempts that wait for it.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_db::events::GrantId;

use super::delivery::Unsent;
use super::{Endpoints, Event, Key, Lane, Served};
use crate::api::Refused;
use crate::consumer::Check;
use crate::shared::Shared;

impl Endpoints {
    /// Sends an attempt if its grant was known to be valid when it started. Otherwise it waits for a check.
    pub(super) fn send_if_confirmed(&mut self, shared: &mut Shared, served: &mut Served, unsent: Unsent) {
        let attempt = &unsent.attempt;
        let partition = attempt.join.partition.id;
        let lane = served.lane(partition);
        let valid_at = lane.confirmed_at.map(|at| at.max(attempt.waiting.received));
        let is_confirmed = valid_at.is_some_and(|at| attempt.started_at <= at + VALID_FOR);
        if !is_confirmed {
            return lane.unsent.push(unsent);
        }
        // The circuit may have opened, or a rest begun, during the check.
        let is_held = !unsent.has_passed_gate && served.breaker.holds(attempt.kind);
        if !is_held && served.may_send(shared) && served.throttle.try_send(shared.now()) {
            self.send(shared, served, unsent);
        } else {
            self.put_back(served, unsent);
        }
    }

    /// Starts a check if an attempt waits for one.
    pub(super) fn begin_check(&mut self, shared: &mut Shared, key: &Key, lane: &mut Lane) {
        if lane.check.is_none() && !lane.unsent.is_empty() {
            let join = Arc::clone(&lane.join);
            let partition = join.partition.id;
            let key = key.clone();
            let end = move |result| Event::Checked(key.clone(), partition, result);
            // A deposed primary cannot answer a linearizable read from its own old state.
            lane.check = Some(self.tasks.spawn(
                shared,
                move |cx| Check::read(cx, &join, Freshness::Linearizable),
                end,
            ));
        }
    }

    pub(super) fn on_checked(
        &mut self,
        shared: &mut Shared,
        key: &Key,
        partition: i32,
        result: Result<Check, Refused>,
    ) {
        let mut served = self.served.remove(key).expect("a lane's check ends with the lane");
        let lane = served.lane(partition);
        lane.check = None;
        match result {
            Ok(check) if check.is_paused => self.release_waiting(shared, &mut served, partition),
            Ok(check) => {
                let is_open = |grant: GrantId| check.is_open(grant);
                lane.confirmed_at = Some(check.began_at);
                lane.queue.retain(is_open);
                for unsent in std::mem::take(&mut lane.unsent) {
                    if is_open(unsent.attempt.waiting.delivery.grant) {
                        self.send_if_confirmed(shared, &mut served, unsent);
                    } else {
                        self.vacate(Some(&mut served), &unsent.attempt);
                    }
                }
            }
            Err(error) => {
                shared.report_retry("check that an endpoint's waiting deliveries are still open", error);
                lane.waits_until = shared.now() + shared.config.timeouts.reconcile;
                self.abandon_check(shared, &mut served, partition);
            }
        }
        self.served.insert(key.clone(), served);
        self.share_room(shared, key);
    }

    /// Gives all unsent deliveries of a lane back to its partition, which uses no attempt.
    pub(super) fn release_waiting(&mut self, shared: &mut Shared, served: &mut Served, partition: i32) {
        self.abandon_check(shared, served, partition);
        let lane = served.lane(partition);
        for waiting in std::mem::take(&mut lane.queue).iter() {
            self.settler.release(shared, &lane.join.membership, &waiting.delivery);
        }
    }

    /// Frees the slots of the attempts that wait for a check. The next attempt needs a new check, even
    /// if its grant has only just arrived.
    pub(super) fn abandon_check(&mut self, shared: &mut Shared, served: &mut Served, partition: i32) {
        let lane = served.lane(partition);
        lane.confirmed_at = None;
        if let Some(task) = lane.check.take() {
            self.tasks.cancel(shared, task);
        }
        for unsent in std::mem::take(&mut lane.unsent) {
            self.put_back(served, unsent);
        }
    }

    fn put_back(&mut self, served: &mut Served, Unsent { attempt, .. }: Unsent) {
        self.vacate(Some(served), &attempt);
        served.lane(attempt.join.partition.id).queue.push(attempt.waiting);
    }
}

/// A grant or a check is trusted for this time, so an endpoint that keeps up needs no reads.
const VALID_FOR: Duration = Duration::from_millis(100);
