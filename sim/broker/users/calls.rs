//! The connections between users and brokers: it numbers calls, picks their nodes, and shows them to
//! the oracles.

use chronon_broker::api::{CallId, Credential, Item, Request};
use chronon_broker::io::Input;
use chronon_core::collections::sorted::SortedMap;

use super::super::history::History;
use super::super::model::Model;
use super::super::names;
use crate::random::Draw;
use crate::time::{SECOND, WorldTime};

/// The user who made a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Caller {
    Publisher,
    Editor,
    Operator,
    Placer,
    NodeOperator,
    EdgePublisher,
    Load,
    Dedicated,
    Campaign,
    Splitter,
    /// The two users of the topic that is backed up.
    VaultWriter,
    VaultReader,
    BackupUser,
    /// The reader of the later pages of a listing.
    Pager,
    Consumer(usize),
    Officer,
    Tenant,
    Customer,
    Kafka,
    Generator,
    /// A user who does not wait for the result.
    Nobody,
}

/// A call that has not ended.
#[derive(Clone)]
pub(super) struct OpenCall {
    pub caller: Caller,
    pub machine: usize,
    pub request: Request,
    /// The time at which the user cancels the call.
    pub until: WorldTime,
    /// The bytes that the user has been sent and has not read.
    pub unread: usize,
    pub has_items: bool,
    /// The records of a backup.
    pub items: Vec<Item>,
}

/// All open calls.
#[derive(Clone, Default)]
pub(super) struct Calls {
    pub open: SortedMap<CallId, OpenCall>,
    /// The inputs for the brokers, each with the index of its machine.
    pub outbox: Vec<(usize, Input)>,
    /// The machines whose nodes are outside the cluster.
    pub avoided: Vec<usize>,
    /// The machines whose nodes are outside some group, as in an unfinished replacement. It is empty during the faults.
    pub unready: Vec<usize>,
    count: u64,
}

/// The surroundings of one user's action.
pub(super) struct Turn<'a> {
    pub now: WorldTime,
    /// The true time, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
    pub is_healed: bool,
    pub machines: usize,
    pub draw: &'a mut Draw,
    pub calls: &'a mut Calls,
    pub history: &'a mut History,
    pub model: &'a mut Model,
}

impl Caller {
    /// Returns false for the users who have oracles of their own.
    pub(super) fn is_modelled(self) -> bool {
        !matches!(self, Self::Kafka | Self::Load | Self::EdgePublisher | Self::Placer | Self::NodeOperator)
    }
}

impl Calls {
    /// Returns the id of the newest call.
    pub(super) fn last(&self) -> CallId {
        CallId(self.count)
    }

    pub(super) fn select(&self, matches: impl Fn(&OpenCall) -> bool) -> Vec<CallId> {
        self.open.iter().filter(|(_, open)| matches(open)).map(|(call, _)| *call).collect()
    }
}

impl Turn<'_> {
    /// Calls a random node, with the usual timeout.
    pub(super) fn call(&mut self, caller: Caller, request: impl Into<Request>) {
        self.call_for(caller, request.into(), TIMEOUT_NS);
    }

    /// Calls a random node, and cancels the call after `patience_ns`.
    pub(super) fn call_for(&mut self, caller: Caller, request: Request, patience_ns: u64) {
        let first = self.some_machine();
        self.call_at(first, caller, request, patience_ns);
    }

    pub(super) fn some_machine(&mut self) -> usize {
        self.draw.below(self.machines as u64) as usize
    }

    /// Returns `first`, or the next machine that is not avoided.
    pub(super) fn serving_machine(&self, first: usize) -> usize {
        let mut in_turn = (first..self.machines).chain(0..first);
        let Calls { avoided, unready, .. } = &*self.calls;
        in_turn.find(|machine| !avoided.contains(machine) && !unready.contains(machine)).unwrap_or(first)
    }

    /// Like [`Self::call_with`], with the token that becomes the administrator's.
    pub(super) fn call_at(&mut self, first: usize, caller: Caller, request: Request, patience_ns: u64) {
        self.call_with(first, (caller, Credential::Token(names::admin_token())), request, patience_ns);
    }

    /// Calls the node on the machine `first`, or the next one that is not avoided.
    pub(super) fn call_with(
        &mut self,
        first: usize,
        (caller, credential): (Caller, Credential),
        request: Request,
        patience_ns: u64,
    ) {
        self.calls.count += 1;
        let call = CallId(self.calls.count);
        let machine = self.serving_machine(first);
        self.history.cuts.asked(call, &request);
        self.history.anyone_asked(&request);
        match caller {
            Caller::Placer | Caller::NodeOperator => self.history.nodes.asked(&request),
            Caller::Kafka => self.history.kafka.asked(call, &request),
            _ => {}
        }
        if caller.is_modelled() {
            self.model.asked(self.now, call, machine, &credential, &request);
            self.history.trails.asked(self.now, &request);
        }
        self.calls.outbox.push((machine, Input::Call { call, credential, request: request.clone() }));
        let until = self.now.after(patience_ns);
        self.calls.open.insert(
            call,
            OpenCall { caller, machine, request, until, unread: 0, has_items: false, items: Vec::new() },
        );
    }

    /// Returns a time that is on average `mean_ns` from now.
    pub(super) fn in_about(&mut self, mean_ns: u64) -> WorldTime {
        self.now.after(self.draw.below(2 * mean_ns + 1))
    }
}

/// Longer than a broker retries a request.
pub(super) const TIMEOUT_NS: u64 = 10 * SECOND;
