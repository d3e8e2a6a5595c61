//! The frozen states of one replica. [`FreezeRequest`] describes their use.
//!
//! Invariants:
//! * A pause ends within [`FREEZE_PAUSE_MAX`], and a state goes within [`FREEZE_LEASE`] of its last renewal.
//! * A state that is not confirmed goes as soon as the group applies another entry.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::codec;
use crate::consensus::Replica;
use crate::kernel::{
    ChrApplication, Executor, FREEZE_LEASE, FREEZE_PAUSE_MAX, FREEZES_MAX, FreezeAnswer, FreezeId,
    FreezeRequest,
};
use crate::node::io::QueryAnswer;
use crate::types::{Blob, Monotonic, Op, Timestamp};

#[derive(Clone)]
pub(in crate::node) struct Freezes<A: ChrApplication>(Vec<Freeze<A>>);

#[derive(Clone)]
struct Freeze<A: ChrApplication> {
    id: FreezeId,
    time: Option<Timestamp>,
    /// `Some` while the primary prepares no entries.
    pauses_until: Option<Monotonic>,
    expires_at: Monotonic,
    stage: Stage<A>,
}

#[derive(Clone)]
enum Stage<A: ChrApplication> {
    /// The entries up to this op have yet to be applied.
    Draining(Op),
    Taken(Box<Executor<A>>),
    Confirmed(Box<Executor<A>>),
}

impl<A: ChrApplication> Default for Freezes<A> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<A: ChrApplication> Freezes<A> {
    /// Makes the changes that a request asks for on its arrival. `time` is the consensus time.
    pub(in crate::node) fn receive(
        &mut self,
        request: &FreezeRequest,
        replica: &Replica,
        now: Monotonic,
        time: Option<Timestamp>,
    ) {
        match *request {
            FreezeRequest::Take { id, pause } => {
                // A retry must not extend the pause.
                if self.find(id).is_none() && replica.leads() && self.0.len() < FREEZES_MAX {
                    self.0.push(Freeze {
                        id,
                        time,
                        pauses_until: Some(now.after(pause.min(FREEZE_PAUSE_MAX))),
                        expires_at: now.after(FREEZE_LEASE),
                        stage: Stage::Draining(replica.head()),
                    });
                }
            }
            FreezeRequest::Renew(id) => {
                if let Some(freeze) = self.0.iter_mut().find(|freeze| freeze.id == id) {
                    freeze.expires_at = now.after(FREEZE_LEASE);
                }
            }
            FreezeRequest::Release(id) => self.0.retain(|freeze| freeze.id != id),
            FreezeRequest::Locate | FreezeRequest::Confirm(_) | FreezeRequest::Read(..) => {}
        }
    }

    /// Copies the state for those that have waited for it, and drops the copies that it has overtaken.
    pub(in crate::node) fn follow(&mut self, executor: &Executor<A>) {
        self.0.retain_mut(|freeze| match &freeze.stage {
            Stage::Draining(head) => {
                if *head <= executor.applied() {
                    freeze.stage = Stage::Taken(Box::new(executor.clone()));
                }
                true
            }
            // The pause has lapsed, or another primary has gone on. No confirmation can succeed.
            Stage::Taken(frozen) => frozen.applied() == executor.applied(),
            Stage::Confirmed(_) => true,
        });
    }

    /// Confirms a state, once `executor` has reached the read index of the request.
    pub(in crate::node) fn confirm(&mut self, id: FreezeId, executor: &Executor<A>) {
        let Some(freeze) = self.0.iter_mut().find(|freeze| freeze.id == id) else { return };
        freeze.pauses_until = None;
        freeze.stage = match core::mem::replace(&mut freeze.stage, Stage::Draining(Op::GENESIS)) {
            Stage::Taken(frozen) => {
                assert_eq!(frozen.applied(), executor.applied(), "an overtaken state was dropped");
                Stage::Confirmed(frozen)
            }
            other => other,
        };
    }

    /// Ends the pauses and the leases whose time has come.
    pub(in crate::node) fn expire(&mut self, now: Monotonic) {
        self.0.retain_mut(|freeze| {
            freeze.pauses_until.take_if(|until| *until <= now);
            now < freeze.expires_at
        });
    }

    /// Returns the time at which the first pause ends. Until then, the primary prepares no entries.
    pub(in crate::node) fn pauses_until(&self) -> Option<Monotonic> {
        self.0.iter().filter_map(|freeze| freeze.pauses_until).min()
    }

    /// Returns the oldest op that any frozen state refers to.
    pub(in crate::node) fn oldest_referenced_op(&self) -> Option<Op> {
        let states = self.0.iter().filter_map(|freeze| match &freeze.stage {
            Stage::Draining(_) => None,
            Stage::Taken(frozen) | Stage::Confirmed(frozen) => Some(frozen),
        });
        states.flat_map(|frozen| [frozen.oldest_referenced_op(), frozen.oldest_piece()]).flatten().min()
    }

    /// Returns a frozen state that can be read.
    pub(in crate::node) fn state(&self, id: FreezeId) -> Option<&Executor<A>> {
        match &self.find(id)?.stage {
            Stage::Taken(frozen) | Stage::Confirmed(frozen) => Some(frozen),
            Stage::Draining(_) => None,
        }
    }

    /// Returns true if a long poll with this request can be answered now.
    pub(in crate::node) fn is_ready(&self, request: &FreezeRequest) -> bool {
        let FreezeRequest::Take { id, .. } = request else { return true };
        !matches!(self.find(*id), Some(Freeze { stage: Stage::Draining(_), .. }))
    }

    /// Returns the answer to a request that was received, and the op that it reflects.
    pub(in crate::node) fn answer(
        &self,
        request: &FreezeRequest,
        replica: &Replica,
    ) -> Result<(Op, FreezeAnswer), QueryAnswer> {
        let answer = match request {
            FreezeRequest::Locate => FreezeAnswer::Primary(replica.primary()),
            FreezeRequest::Take { id, .. } => match self.find(*id) {
                None if self.0.len() >= FREEZES_MAX => FreezeAnswer::TooMany,
                None | Some(Freeze { stage: Stage::Draining(_), .. }) => FreezeAnswer::Lost,
                Some(freeze) => FreezeAnswer::Frozen(freeze.time),
            },
            FreezeRequest::Confirm(id) => match self.find(*id) {
                Some(Freeze { stage: Stage::Confirmed(_), .. }) => FreezeAnswer::Done,
                _ => FreezeAnswer::Lost,
            },
            FreezeRequest::Read(id, query) => match self.state(*id) {
                Some(frozen) => {
                    let query = codec::decode(query.as_slice()).map_err(|_| QueryAnswer::Malformed)?;
                    let view = frozen.query(query).map_err(|what| QueryAnswer::Panicked { what })?;
                    return Ok((frozen.applied(), FreezeAnswer::View(Blob::from(codec::encode(&view)))));
                }
                None => FreezeAnswer::Lost,
            },
            FreezeRequest::Renew(id) if self.find(*id).is_none() => FreezeAnswer::Lost,
            FreezeRequest::Renew(_) | FreezeRequest::Release(_) => FreezeAnswer::Done,
        };
        Ok((replica.applied(), answer))
    }

    fn find(&self, id: FreezeId) -> Option<&Freeze<A>> {
        self.0.iter().find(|freeze| freeze.id == id)
    }
}
