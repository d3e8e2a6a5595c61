//! Connects the generator to the brokers, and shows its calls to the reference model.

use chronon_broker::api::{CallId, Item, Refused, Request, Response};
use chronon_broker::io::{Post, PostOutcome};
use chronon_core::types::{GroupInit, NodeId};

use super::super::generator::{Generator, Moment, Planned};
use super::super::history::{Findings, History, Trails};
use super::super::model::Model;
use super::calls::{Caller, Turn};
use crate::config::BrokerSetup;
use crate::time::WorldTime;

#[derive(Clone)]
pub(crate) struct Generated {
    generator: Generator,
    pub model: Model,
    trails: Trails,
}

impl Generated {
    /// Returns `None` if the run has no generator. `groups` are those of the brokers.
    pub(crate) fn new(setup: &BrokerSetup, groups: &[GroupInit], nodes: &[NodeId]) -> Option<Self> {
        let generator = Generator::new(setup.generator.as_ref()?, nodes, setup.access);
        Some(Self { generator, model: Model::new(groups, nodes.len()), trails: Trails::default() })
    }

    pub(crate) fn owed(&self, findings: &mut Findings) {
        self.model.owed(findings);
        let unfinished = self.generator.unfinished();
        findings.check("UsersServed", unfinished.is_none(), || {
            format!(
                "expected each call to get a final answer after the faults, but {:.600}",
                unfinished.unwrap_or_default()
            )
        });
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        self.model.survey(turn.now, &mut turn.history.findings);
        let moment = Moment {
            now: turn.now,
            wall_ms: turn.wall_ms,
            is_healed: turn.is_healed,
            is_steady: self.model.is_steady(),
            draw: turn.draw,
            logs: self.model.logs(),
        };
        self.generator.tick(moment).into_iter().for_each(|planned| self.call(planned, turn));
    }

    pub(super) fn receive(&mut self, call: CallId, item: &Item, turn: &mut Turn<'_>) {
        self.model.streamed(turn.now, call, item, &mut turn.history.findings);
        if let Item::Deliveries(deliveries) = item {
            self.trails.delivered(turn.now, deliveries, &mut turn.history.journeys);
        }
        self.generator.receive(call, item);
    }

    pub(super) fn lags(&self, now: WorldTime, call: CallId) -> bool {
        self.generator.lags(now, call)
    }

    pub(super) fn posted(
        &mut self,
        (now, machine): (WorldTime, usize),
        post: &Post,
        outcome: &PostOutcome,
        history: &mut History,
    ) {
        self.model.posted(machine, post, outcome, &mut history.findings);
        Trails::posted(now, post, outcome, &mut history.journeys);
    }

    pub(super) fn ended(
        &mut self,
        (call, request): (CallId, &Request),
        items: Vec<Item>,
        result: &Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        self.model.answered(turn.now, call, result, &mut turn.history.findings);
        self.trails.answered(turn.now, request, result, &mut turn.history.journeys);
        if let Some(next_page) = self.generator.ended(turn.now, call, items, result) {
            self.call(next_page, turn);
        }
    }

    fn call(&mut self, planned: Planned, turn: &mut Turn<'_>) {
        let machine = turn.serving_machine(planned.machine);
        let caller = (Caller::Generator, planned.credential.clone());
        turn.call_with(machine, caller, planned.request.clone(), planned.patience_ns);
        let call = turn.calls.last();
        self.model.asked(turn.now, call, machine, &planned.credential, &planned.request);
        Trails::asked(turn.now, &planned.request, &mut turn.history.journeys);
        self.generator.called(call, machine, planned);
    }
}
