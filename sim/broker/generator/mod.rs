//! The generator: a user who draws every call of the API at random, during the faults.
//!
//! It changes its own few topics, on which native calls, Kafka's calls, schedules, endpoints and backups
//! meet, and it reads the topics of all users. Each call goes to any node, with any credential. The draws
//! name every field of a call, so a new field does not compile until it is drawn. `model` judges the results.
//!
//! After the faults, it makes the calls without which an event could not finish. It also repeats the last call
//! of each kind that has asked for a retry, until that gets a final answer.

mod access;
mod cluster;
mod consumers;
mod events;
mod jobs;
mod kafka;
mod least_rights;
mod memory;
mod mix;
mod residents;
mod scene;
mod schedules;
mod table;
mod topics;
mod transitions;
mod webhooks;

use std::collections::VecDeque;
use std::sync::Arc;

use chronon_broker::api::{CallId, Credential, Item, Refused, Request, Response, Settle};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::NodeId;
use chronon_db::events::Disposition;

use super::fields::settlement;
use super::model::{Logs, chores};
use super::names::{MIX_TOPICS, admin_token};
use crate::config::GeneratorSetup;
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};
use memory::Memory;
pub(crate) use mix::kinds_of;
use mix::theme_of;
use residents::{Resident, residents_of};
use scene::Scene;
pub(crate) use table::KINDS;
use table::{Kind, kind_of, named};
use transitions::Transitions;

#[derive(Clone)]
pub(crate) struct Generator {
    every_ns: u64,
    /// The calls of this run.
    kinds: Vec<&'static Kind>,
    /// The calls that make up half of the draws, so that one feature goes deep.
    theme: &'static [&'static str],
    /// The calls of the seed's features, which make up a quarter of the draws.
    favoured: Vec<&'static Kind>,
    /// The calls that are drawn, and then left out.
    without: Vec<String>,
    nodes: Vec<NodeId>,
    has_officer: bool,
    memory: Memory,
    focus: &'static str,
    /// The source of its draws, from its first tick on. They do not depend on the steps of other users, so
    /// a run without some calls keeps the others.
    randomness: Option<Randomness>,
    /// The number of draws of calls so far.
    draw_count: u64,
    /// The identities that it has derived from calls.
    identity_count: u64,
    /// The time of the next call.
    calls_at: WorldTime,
    /// The time from which a run that favours backups works towards another restore.
    restores_at: WorldTime,
    open: SortedMap<CallId, Planned>,
    /// The calls that repeat one whose outcome is unknown.
    retries: VecDeque<Planned>,
    /// The last call of each kind that has asked for a retry, with its refusal.
    unanswered: SortedMap<&'static str, (Planned, Refused)>,
    transitions: Transitions,
    residents: Vec<Resident>,
}

/// A call that the generator wants to make.
#[derive(Clone)]
pub(super) struct Planned {
    pub request: Request,
    pub credential: Credential,
    pub machine: usize,
    /// The time after which it cancels the call.
    pub patience_ns: u64,
    /// The topic that it was drawn for.
    focus: &'static str,
    /// The pages of its listing so far.
    page_count: u32,
    /// The draws about its results.
    draw: Draw,
    /// The index of the resident who makes it. Such a call is not repeated, and does not count as open.
    resident: Option<usize>,
    /// Until this time, its items are read only at ticks.
    slow_until: WorldTime,
    /// The call that follows its success.
    sequel: Option<Box<Self>>,
}

/// The circumstances of one reaction.
pub(super) struct Moment<'a> {
    pub now: WorldTime,
    pub wall_ms: i64,
    pub is_healed: bool,
    pub is_steady: bool,
    pub draw: &'a mut Draw,
    pub logs: &'a Logs,
}

impl Planned {
    fn by_admin(request: Request, machine: usize, focus: &'static str, draw: Draw) -> Self {
        Self {
            request,
            credential: Credential::Token(admin_token()),
            machine,
            patience_ns: PATIENCE_NS,
            focus,
            page_count: 0,
            draw,
            resident: None,
            slow_until: WorldTime::ZERO,
            sequel: None,
        }
    }
}

impl Generator {
    pub(super) fn new(setup: &GeneratorSetup, nodes: &[NodeId], has_officer: bool) -> Self {
        Self {
            every_ns: setup.every_ns,
            kinds: kinds_of(setup),
            theme: theme_of(setup),
            favoured: setup.favours.iter().map(|name| named(name)).collect(),
            without: setup.without.clone(),
            randomness: None,
            draw_count: 0,
            identity_count: 0,
            nodes: nodes.to_vec(),
            has_officer,
            memory: Memory { has_jobs: setup.jobs, has_habits: setup.habits, ..Memory::default() },
            focus: MIX_TOPICS[0],
            calls_at: WorldTime::ZERO,
            restores_at: WorldTime::ZERO,
            open: SortedMap::new(),
            retries: VecDeque::new(),
            unanswered: SortedMap::new(),
            transitions: Transitions::default(),
            residents: residents_of(setup),
        }
    }

    pub(super) fn tick(&mut self, mut moment: Moment<'_>) -> Vec<Planned> {
        // The model knows only the newest schema. The scripted users cover the time before it.
        if !moment.logs.is_activated() {
            return Vec::new();
        }
        if self.favoured.iter().any(|kind| kind.name == "Backup") && moment.now >= self.restores_at {
            // The first restore may have ended before any fault.
            self.memory.has_restored = false;
            self.restores_at = moment.now.after(RESTORE_EVERY_NS);
        }
        let mut calls = self.draw_calls(&mut moment);
        calls.extend(self.call_for_residents(&mut moment));
        calls
    }

    fn draw_calls(&mut self, moment: &mut Moment<'_>) -> Vec<Planned> {
        let is_urgent = match self.memory.sequels.front() {
            // A topic must come back before all brokers have learned of its deletion.
            Some(("CreateTopic" | "CreateLog", _)) => true,
            // A restore must fit between two faults.
            Some(("Backup" | "DeleteTopic" | "Restore", _)) => self.memory.seeks_restore(),
            _ => false,
        };
        let is_due = moment.now >= self.calls_at;
        if moment.is_healed {
            return if is_due || !self.memory.held.is_empty() { self.sweep(moment) } else { Vec::new() };
        }
        let mut calls =
            if is_due || is_urgent && self.open.len() < OPEN_MAX { self.burst(moment) } else { Vec::new() };
        // Users act at ticks, which may be further apart than the bursts.
        while moment.is_steady && moment.now >= self.calls_at && self.open.len() + calls.len() < OPEN_MAX {
            calls.extend(self.burst(moment));
        }
        self.aim_at_transitions(moment, &mut calls);
        calls
    }

    /// Draws the calls for the topics that are amid a change, or just past one.
    fn aim_at_transitions(&mut self, moment: &Moment<'_>, calls: &mut Vec<Planned>) {
        let Some(randomness) = self.randomness else { return };
        let is_being_created = |topic: &str| {
            let mut planned = self.open.values().chain(calls.iter());
            planned.any(|call| {
                call.focus == topic && matches!(call.request, Request::CreateTopic(_) | Request::CreateLog(_))
            })
        };
        for (topic, names) in self.transitions.targets(moment.logs, is_being_created) {
            let mut draw =
                randomness.draw(Purpose::Workload, moment.now.as_nanos(), &[2, calls.len() as u64]);
            let kind = named(draw.pick::<&str>(names));
            if self.open.len() + calls.len() < 2 * OPEN_MAX
                && !self.is_restoring(topic)
                && self.kinds.iter().any(|enabled| enabled.name == kind.name)
                && let Some(mut planned) = self.draw(kind, topic, moment, draw)
            {
                // The calls before and after a change meet only at the same broker.
                if kind.name == "Publish" && planned.draw.below(4) > 0
                    || kind.name == "Fetch" && planned.draw.coin()
                {
                    planned.machine = 0;
                }
                calls.push(planned);
            }
        }
    }

    fn burst(&mut self, moment: &mut Moment<'_>) -> Vec<Planned> {
        if self.randomness.is_none() {
            self.calls_at = moment.now;
        }
        let randomness = *self.randomness.get_or_insert_with(|| Randomness::new(moment.draw.word(), 0));
        let mut draw = randomness.draw(Purpose::Workload, self.draw_count, &[]);
        let every_ns = if moment.is_steady { self.every_ns / STEADY_SPEEDUP } else { self.every_ns };
        self.calls_at = self.calls_at.after(draw.below(2 * every_ns + 1));
        if draw.below(6) == 0 || self.is_restoring(self.focus) {
            self.focus = *draw.pick(&MIX_TOPICS);
        }
        let mut calls: Vec<Planned> = self.retries.drain(..).collect();
        let count = *draw.pick(&[1, 1, 1, 2, 3]);
        if count > 1 && draw.coin() {
            let rivals = *draw.pick(&RIVALS);
            (0..count).for_each(|_| self.memory.follow_ups.push_front(*draw.pick(rivals)));
        }
        for _ in 0..count {
            self.draw_count += 1;
            let mut draw = randomness.draw(Purpose::Workload, self.draw_count, &[1]);
            if self.open.len() + calls.len() < OPEN_MAX
                && let Some(kind) = self.next_kind(moment.logs, &mut draw)
            {
                let planned = self.draw(kind, self.focus, moment, draw);
                calls.extend(planned.map(|planned| self.with_least_rights(planned, moment.logs)));
            }
        }
        calls
    }

    /// At times puts a call before `planned` that makes an identity just for it.
    fn with_least_rights(&mut self, mut planned: Planned, logs: &Logs) -> Planned {
        let is_chosen =
            logs.catalog().access.is_enabled() && !self.memory.seeks_restore() && planned.draw.below(6) == 0;
        if is_chosen
            && let Some(call) =
                least_rights::identity_for(&mut planned.request, self.identity_count, logs, &mut planned.draw)
        {
            self.identity_count += 1;
            planned.credential = Credential::Certificate(Arc::new(call.name.clone()));
            let first = Planned::by_admin(call.into(), planned.machine, planned.focus, planned.draw.clone());
            return Planned { sequel: Some(Box::new(planned)), ..first };
        }
        planned
    }

    /// Records that a planned call has gone to a machine.
    pub(super) fn called(&mut self, call: CallId, machine: usize, planned: Planned) {
        let is_subscription = matches!(planned.request, Request::Subscribe(_) | Request::SubscribeTopics(_));
        match planned.resident {
            Some(index) if is_subscription => self.residents[index].subscribed(call),
            Some(_) => {}
            None => {
                self.memory.subscriptions.extend(is_subscription.then_some((call, machine)));
                self.open.insert(call, planned);
            }
        }
    }

    /// Returns true if the user of a call does not read its items at once.
    pub(super) fn lags(&self, now: WorldTime, call: CallId) -> bool {
        self.open.get(&call).is_some_and(|planned| now < planned.slow_until)
            || self.residents.iter().any(|resident| resident.holds(call) && !resident.reads())
    }

    pub(super) fn receive(&mut self, call: CallId, item: &Item) {
        let Item::Deliveries(deliveries) = item else { return };
        match self.residents.iter_mut().find(|resident| resident.holds(call)) {
            Some(resident) => resident.receive(deliveries),
            None => {
                self.memory.hold(deliveries, &mut self.open.get_mut(&call).expect("the call is open").draw)
            }
        }
    }

    /// Takes the end of a call. Returns its sequel or the call for its next page, which must follow at once.
    pub(super) fn ended(
        &mut self,
        now: WorldTime,
        call: CallId,
        items: Vec<Item>,
        result: &Result<Response, Refused>,
    ) -> Option<Planned> {
        if let Some(resident) = self.residents.iter_mut().find(|resident| resident.holds(call)) {
            resident.leave(now);
        }
        let mut planned = self.open.remove(&call)?;
        self.memory.subscriptions.retain(|(open, _)| *open != call);
        let response = match result {
            Ok(response) => response,
            Err(refusal) => {
                let is_repeatable = planned.page_count == 0 && !is_endless(&planned.request);
                if matches!(refusal, Refused::Unavailable(_))
                    && is_repeatable
                    && planned.patience_ns < HEALED_PATIENCE_NS
                    && planned.draw.coin()
                {
                    planned.machine = planned.draw.below(self.nodes.len() as u64) as usize;
                    self.retries.push_back(planned);
                } else if is_repeatable && must_pass(&planned.request, refusal) {
                    self.unanswered.insert(planned.request.name(), (planned, refusal.clone()));
                }
                return None;
            }
        };
        self.memory.learn((&planned.request, planned.focus), items, response, &mut planned.draw);
        if let Some(sequel) = planned.sequel {
            return Some(*sequel);
        }
        let (page, next) = match (&mut planned.request, response) {
            (Request::ListScheduled(call), Response::ListScheduled(reply)) => (&mut call.page, &reply.next),
            (Request::ListDue(call), Response::ListDue(reply)) => (&mut call.page, &reply.next),
            (Request::ListEvents(call), Response::ListEvents(reply)) => (&mut call.page, &reply.next),
            (Request::ListDead(call), Response::ListDead(reply)) => (&mut call.page, &reply.next),
            (Request::SearchEvents(call), Response::SearchEvents(reply)) => {
                (&mut call.listing.page, &reply.next)
            }
            _ => return None,
        };
        page.clone_from(next);
        planned.page_count += 1;
        (!next.is_empty() && planned.page_count < PAGES_MAX).then_some(planned)
    }

    /// Describes a call that still lacks a final answer.
    pub(super) fn unfinished(&self) -> Option<String> {
        let refused = self
            .unanswered
            .values()
            .map(|(planned, refusal)| format!("{refusal:?} answers {:?}", planned.request));
        refused
            .chain(self.open.values().map(|planned| format!("nothing answers {:?}", planned.request)))
            .next()
    }

    fn draw(
        &mut self,
        kind: &Kind,
        focus: &'static str,
        moment: &Moment<'_>,
        mut draw: Draw,
    ) -> Option<Planned> {
        let mut scene = Scene {
            draw: &mut draw,
            wall_ms: moment.wall_ms,
            logs: moment.logs,
            memory: &mut self.memory,
            focus,
            nodes: &self.nodes,
            has_officer: self.has_officer,
            is_steady: moment.is_steady,
        };
        let request = (kind.draw)(&mut scene)?;
        let is_creation = matches!(request, Request::CreateTopic(_) | Request::CreateLog(_));
        // A new topic would take the name from the restore.
        if is_creation
            && scene.memory.seeks_restore()
            && scene.memory.backups.contains_key(focus)
            && !scene.one_in(4)
        {
            return None;
        }
        assert_eq!(kind_of(&request).name, kind.name, "a row draws its own call");
        // A restore is the last of three calls, any of which another credential would stop.
        let leads_to_restore = scene.memory.seeks_restore()
            && matches!(request, Request::Backup(_) | Request::DeleteTopic(_) | Request::Restore(_));
        let credential =
            if leads_to_restore { Credential::Token(admin_token()) } else { access::credential(&mut scene) };
        let patience_ns = match scene.draw.below(12) {
            _ if is_endless(&request) => scene.draw.below(3 * SECOND),
            0 => scene.draw.below(30 * MILLISECOND),
            _ => PATIENCE_NS,
        };
        // Only the node of a subscription knows it.
        let subscription =
            self.memory.subscriptions.last().filter(|_| matches!(request, Request::SetCredits(_)));
        let any_machine = draw.below(self.nodes.len() as u64) as usize;
        let machine = subscription.map_or(any_machine, |(_, machine)| *machine);
        let is_left_out = self.without.iter().any(|name| name == kind.name);
        let may_be_slow =
            matches!(&request, Request::Backup(call) if call.topics != [focus] || !leads_to_restore);
        let is_slow = self.memory.has_habits && may_be_slow && draw.coin();
        let slow_until = moment.now.after(if is_slow { draw.below(SLOW_READ_NS_MAX) } else { 0 });
        let planned = Planned::by_admin(request, machine, focus, draw);
        (!is_left_out).then_some(Planned { credential, patience_ns, slow_until, ..planned })
    }

    fn next_kind(&mut self, logs: &Logs, draw: &mut Draw) -> Option<&'static Kind> {
        self.memory.follow_ups.truncate(FOLLOW_UPS_MAX);
        self.memory.sequels.truncate(FOLLOW_UPS_MAX);
        while let Some((name, focus)) = self.memory.sequels.pop_front() {
            if let Some(kind) = self.kinds.iter().find(|kind| kind.name == name) {
                self.focus = focus;
                return Some(kind);
            }
        }
        let is_absent = !logs.catalog().topics.contains_key(self.focus) && !self.is_restoring(self.focus);
        let suggestion = match draw.below(4) {
            0 => None,
            _ if self.memory.follow_ups.is_empty() && is_absent => {
                Some(if self.memory.backups.contains_key(self.focus) { "Restore" } else { "CreateTopic" })
            }
            _ => self.memory.follow_ups.pop_front(),
        };
        if let Some(kind) = suggestion.map(named)
            && self.kinds.iter().any(|enabled| enabled.name == kind.name)
        {
            return Some(kind);
        }
        if !self.favoured.is_empty() && draw.below(4) == 0 {
            return Some(*draw.pick(&self.favoured));
        }
        if !self.theme.is_empty() && draw.coin() {
            return Some(named(draw.pick::<&str>(self.theme)));
        }
        let mut point = draw.below(self.kinds.iter().map(|kind| kind.weight).sum::<u64>().max(1));
        for kind in &self.kinds {
            if point < kind.weight {
                return Some(kind);
            }
            point -= kind.weight;
        }
        None
    }

    fn is_restoring(&self, topic: &str) -> bool {
        self.open
            .values()
            .any(|planned| planned.focus == topic && matches!(planned.request, Request::Restore(_)))
    }

    /// Acknowledges what it holds, or else does the next round of chores.
    fn sweep(&mut self, moment: &mut Moment<'_>) -> Vec<Planned> {
        if !self.open.is_empty() {
            return Vec::new();
        }
        let mut requests: Vec<Request> = Vec::new();
        for delivered in self.memory.held.drain(..) {
            let settlement = settlement(&delivered, Disposition::Ack);
            match requests.last_mut() {
                Some(Request::Settle(last)) if last.membership == *delivered.membership => {
                    last.settlements.push(settlement)
                }
                _ => requests.push(
                    Settle {
                        membership: (*delivered.membership).clone(),
                        settlements: vec![settlement],
                        reports: Vec::new(),
                    }
                    .into(),
                ),
            }
        }
        if requests.is_empty() {
            requests = chores(moment.logs);
            requests.retain(|chore| !self.residents.iter().any(|resident| resident.replaces(chore)));
            self.calls_at = moment.now.after(SWEEP_EVERY_NS);
        } else {
            // An ordered group yields one event a round, so a pause would leave a long backlog unfinished.
            self.calls_at = moment.now;
        }
        let plan = |request| {
            let machine = moment.draw.below(self.nodes.len() as u64) as usize;
            Planned::by_admin(request, machine, self.focus, moment.draw.clone())
        };
        let mut calls: Vec<Planned> = requests.into_iter().map(plan).collect();
        for (planned, _) in std::iter::from_fn(|| Some(self.unanswered.pop_first()?.1)).take(OPEN_MAX) {
            let machine = moment.draw.below(self.nodes.len() as u64) as usize;
            calls.push(Planned { machine, patience_ns: HEALED_PATIENCE_NS, ..planned });
        }
        calls
    }
}

/// Returns true for a stream that may stay open until its user cancels it.
fn is_endless(request: &Request) -> bool {
    use Request as R;
    matches!(
        request,
        R::Subscribe(_)
            | R::SubscribeTopics(_)
            | R::WatchEvent(_)
            | R::Tail(_)
            | R::WatchCredential(_)
            | R::Administer(_)
    )
}

/// Returns true for a refusal whose cause ends with the faults.
fn must_pass(request: &Request, refusal: &Refused) -> bool {
    use Request as R;
    match request {
        // These may name a node that never answers.
        R::TransferLeader(_) | R::ChangeNodes(_) | R::ChangePlacement(_) => false,
        // Like `EnableAccess`, it asks the operator to remove a node that may be gone for good.
        R::Restore(_) if refusal.to_string().contains("start or remove it") => false,
        // Other users may hold all long polls.
        R::Claim(_) | R::ClaimTopics(_) | R::ClaimRecords(_) | R::Fetch(_) | R::AwaitOutcome(_) => {
            matches!(refusal, Refused::Unavailable(_))
        }
        _ => matches!(refusal, Refused::Unavailable(_) | Refused::Overloaded(_)),
    }
}

/// Calls that change the same object. A burst often takes all of its calls from one set, so that they race.
const RIVALS: [&[&str]; 7] = [
    &["AlterTopic", "AlterTopic", "PauseTopic", "ConfigureLog", "SetEndpoint"],
    &["SetEndpoint", "SetEndpoint", "RemoveEndpoint", "DeleteGroup", "SplitTopic"],
    &["SplitTopic", "GrowLog", "PublishBatch", "ReplaceEvent", "Transact", "CreateGroup", "SetSchedule"],
    &["DeleteTopic", "CreateTopic", "PublishBatch", "Subscribe", "Transact", "Backup", "Produce"],
    &["Publish", "ReplaceEvent", "CancelEvents", "RescheduleEvents", "Transact"],
    &["CreateGroup", "AlterGroup", "SeekGroup", "DeleteGroup", "Claim", "Settle", "ResolveDead"],
    &["SetSchedule", "UpdateSchedule", "UpdateSchedule", "PauseSchedule", "DeleteSchedule", "Backfill"],
];
const STEADY_SPEEDUP: u64 = 4;
const OPEN_MAX: usize = 10;
const PAGES_MAX: u32 = 12;
const FOLLOW_UPS_MAX: usize = 12;
/// Longer than a broker retries a request.
const PATIENCE_NS: u64 = 10 * SECOND;
/// Long enough for a backup or a restore.
const HEALED_PATIENCE_NS: u64 = 40 * SECOND;
const RESTORE_EVERY_NS: u64 = 4 * SECOND;
const SLOW_READ_NS_MAX: u64 = 2 * SECOND;
const SWEEP_EVERY_NS: u64 = 300 * MILLISECOND;
