//! Drives the simulated clients: carries their requests and replies, and reports their operations
//! to the oracles.

use std::fmt;

use chronon_core::kernel::ChrApplication;
use chronon_core::node::{Answer, NodeInput, Reply, Request, Route};

use super::{Item, World};
use crate::config::Asks;
use crate::env::net::{Endpoint, Subject};
use crate::oracle::{Observed, Violation};
use crate::record::trace::Entity;
use crate::words::with_words;
use crate::workload::Workload;
use crate::workload::client::{Note, Session};

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn schedule_session(&mut self, index: usize) {
        let Some(wake_at) = self.sessions[index].wake_at else { return };
        let wake_at = wake_at.max(self.now);
        if self.session_timers[index].is_none_or(|at| wake_at < at) {
            self.session_timers[index] = Some(wake_at);
            self.agenda.put(wake_at, Item::Wake { session: index });
        }
    }

    pub(super) fn session_timer(&mut self, index: usize) {
        if self.session_timers[index] != Some(self.now) {
            return;
        }
        self.session_timers[index] = None;
        if self.sessions[index].wake_at.is_some_and(|at| at <= self.now) {
            self.wake(index);
        }
        self.schedule_session(index);
    }

    fn wake(&mut self, index: usize) {
        let init = &self.config.groups[self.sessions[index].group];
        let workload = &mut self.workload;
        let body = |asking, draw: &mut crate::random::Draw| workload.command(init, asking, draw);
        let session = &mut self.sessions[index];
        let operations = &mut self.operations;
        let outgoing = session.wake(self.now, &self.config.clients, init, operations, body, &mut self.notes);
        let route = session.route();
        let client = Endpoint::Client(session.asks.client);
        self.report_notes(index);
        let Some((node, request)) = outgoing else { return };
        let to = self.machine_of(node);
        let group = request.group;
        let stray = self.sessions[index].stray(self.config.limits.command_bytes_max);
        for request in stray.map(|command| Request { group, command }).into_iter().chain([request]) {
            self.tally.requests += 1;
            let subject = Subject::of_request(&request);
            let request = || Item::Request { session: index, to, route, request: Box::new(request) };
            self.carry((client, Endpoint::Node(node)), subject, request);
        }
    }

    pub(super) fn request_arrives(&mut self, session: usize, to: usize, route: Route, request: Request) {
        let client = Endpoint::Client(self.sessions[session].asks.client);
        if !self.net.is_cut(client, Endpoint::Node(self.nodes[to])) {
            self.step_node(to, NodeInput::Client { route, request });
        }
    }

    /// Sends a node's reply to the client on `route`.
    pub(super) fn reply(&mut self, from: usize, route: Route, reply: Reply) {
        let asks = Session::asks_on(route);
        let node = self.nodes[from];
        let Ok(index) = self.sessions.binary_search_by_key(&asks, |session| session.asks) else {
            let what = format!(
                "expected a reply to go to a client, but the node sent one to unknown route {}",
                route.0
            );
            self.oracles.report(Violation::new("Addressed", what).at(node));
            return;
        };
        let client = Endpoint::Client(asks.client);
        let subject = Subject::of_reply(&reply);
        let reply = || Item::Reply { from, session: index, reply: Box::new(reply) };
        self.carry((Endpoint::Node(node), client), subject, reply);
    }

    pub(super) fn reply_arrives(&mut self, from: usize, index: usize, reply: Reply) {
        let node = self.nodes[from];
        let session = &mut self.sessions[index];
        if self.net.is_cut(Endpoint::Node(node), Endpoint::Client(session.asks.client)) {
            return;
        }
        let Asks { client, group } = session.asks;
        let numbers = [u64::from(group.get()), reply.number.get()];
        let words = self.trace.words().clone();
        let line =
            fmt::from_fn(|f| f.write_str(&with_words(reply.to_string(), words.answer(group, &reply.answer))));
        self.trace.note(self.now, Entity::Client(client), "heard", numbers, line);
        session.hear(self.now, &self.config.clients, node, reply, &mut self.notes);
        self.report_notes(index);
        self.schedule_session(index);
    }

    fn report_notes(&mut self, index: usize) {
        let session = &self.sessions[index];
        let process = session.process();
        let init = &self.config.groups[session.group];
        let group = init.group;
        let waits = &mut self.waits[session.group];
        for note in self.notes.drain(..) {
            let seen = match &note {
                Note::Invoke { operation, command } => {
                    waits.begin(*operation, self.now);
                    Observed::Invoke { operation: *operation, process, group, command }
                }
                Note::Return { operation, command, answer } => {
                    self.tally.committed += 1;
                    waits.answer(*operation, self.now);
                    if let Answer::Committed { outcome, .. } = answer
                        && let Err(what) = self.workload.answered(init, command.body.as_slice(), outcome)
                    {
                        self.oracles.report(Violation::new("Workload", what).of(group));
                    }
                    Observed::Return { operation: *operation, process, group, command, answer }
                }
                Note::Repeated { operation, command, first, answer } => {
                    self.tally.repeated += 1;
                    Observed::Repeated { operation: *operation, process, group, command, first, answer }
                }
                Note::Abandoned { operation } => {
                    self.tally.abandoned += 1;
                    waits.abandon(*operation, self.now);
                    Observed::Abandoned { operation: *operation, process }
                }
            };
            self.oracles.see(self.now, &seen);
        }
    }
}
