//! The open calls of the calm phase.

use chronon_broker::api::{CallId, Credential, Refused, Request, Response};
use chronon_broker::io::Input;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;

use super::super::history::Findings;
use super::super::names::admin_token;
use super::label::Label;
use crate::random::Draw;
use crate::time::WorldTime;

#[derive(Clone)]
pub(super) struct Line {
    pub open: SortedMap<CallId, OpenCall>,
    pub outbox: Vec<(usize, Input)>,
    pub last_refusal: String,
    pub machines: Vec<usize>,
    last_call: CallId,
}

#[derive(Clone)]
pub(super) struct OpenCall {
    pub tenant: usize,
    pub machine: usize,
    pub aim: Aim,
    pub request: Request,
    pub asked_at: WorldTime,
}

/// The reason for a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Aim {
    /// A step of a set-up, which is repeated until it succeeds.
    Prepare,
    /// To publish an event that is due after this delay.
    Send {
        label: Label,
        lane: Lane,
        delay_ms: u64,
    },
    /// To use up a quota.
    Spend,
    /// To subscribe, claim or fetch.
    Receive,
    Settle(GroupId),
    /// The act in the middle of a trial that its trouble calls for.
    Intervene,
    /// Any other call, which only has to succeed.
    Check,
}

/// An ordering key, and the partition that it leads to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Lane {
    pub key: usize,
    pub position: u32,
    pub group: GroupId,
}

/// The surroundings of one user's action.
pub(super) struct Turn<'a> {
    pub now: WorldTime,
    pub line: &'a mut Line,
    pub draw: &'a mut Draw,
    pub findings: &'a mut Findings,
}

impl Line {
    pub(super) fn new(machines: Vec<usize>, last_call: CallId) -> Self {
        let last_refusal = "a call gets no answer".to_owned();
        Self { open: SortedMap::new(), outbox: Vec::new(), last_refusal, machines, last_call }
    }

    /// Reads the bytes of an item or a reply at once.
    pub(super) fn consume(&mut self, call: CallId, bytes: usize) -> &OpenCall {
        let open = &self.open[&call];
        if bytes > 0 {
            self.outbox.push((open.machine, Input::Consumed { call, bytes }));
        }
        open
    }

    pub(super) fn end(&mut self, call: CallId, result: &Result<Response, Refused>, bytes: usize) -> OpenCall {
        self.consume(call, bytes);
        let open = self.open.remove(&call).expect("the call is open");
        if let Err(refusal) = result {
            self.last_refusal = format!("{} keeps failing: {refusal}", open.request.name());
        }
        open
    }

    pub(super) fn cancel(&mut self, call: CallId) -> OpenCall {
        let open = self.open.remove(&call).expect("the call is open");
        self.outbox.push((open.machine, Input::Cancel { call }));
        open
    }

    pub(super) fn cancel_all(&mut self) {
        for call in Vec::from_iter(self.open.keys().copied()) {
            self.cancel(call);
        }
    }

    /// Returns the oldest open call of a tenant that `matches`.
    pub(super) fn find(&self, tenant: usize, matches: impl Fn(&OpenCall) -> bool) -> Option<CallId> {
        self.open.iter().find(|(_, open)| open.tenant == tenant && matches(open)).map(|(call, _)| *call)
    }

    pub(super) fn has(&self, tenant: usize, aim: Aim) -> bool {
        self.find(tenant, |open| open.aim == aim).is_some()
    }
}

impl Turn<'_> {
    pub(super) fn some_machine(&mut self) -> usize {
        *self.draw.pick(&self.line.machines)
    }

    /// Calls as the administrator.
    pub(super) fn call(&mut self, tenant: usize, machine: usize, aim: Aim, request: impl Into<Request>) {
        self.call_with(Credential::Token(admin_token()), tenant, machine, aim, request.into());
    }

    pub(super) fn call_with(
        &mut self,
        credential: Credential,
        tenant: usize,
        machine: usize,
        aim: Aim,
        request: Request,
    ) {
        let call = CallId(self.line.last_call.0 + 1);
        self.line.last_call = call;
        self.line.outbox.push((machine, Input::Call { call, credential, request: request.clone() }));
        self.line.open.insert(call, OpenCall { tenant, machine, aim, request, asked_at: self.now });
    }
}
