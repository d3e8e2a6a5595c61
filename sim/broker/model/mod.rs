//! The reference model of the API. It judges the calls of the generator and of the scripted users by the committed logs.
//!
//! | Module | Rule |
//! |---|---|
//! | `logs`, `window` | The truth: the states that the logs produce, and those during one call |
//! | `replies` | A reply or item shows a state of its window, and a change that succeeded is in the logs. |
//! | `settings`, `effects` | Each change in the logs has a cause among the `intents`. |
//! | `rights`, `growth`, `refusals` | A call succeeds only with its rights, and each final refusal has a cause. |
//! | `jobs` | The ranges of the options of jobs, and the events that a filter admits |
//! | `posts` | A post has the fields of its endpoint and its event. |
//! | `duties` | Before the first fault, brokers do all work at once. |
//! | `continuity` | An event keeps its delivery key, and fencing tokens rise, also across a restore. |
//! | `chores`, `owed` | After the faults, every change completes and every event finishes. |
//!
//! `Unavailable` and `Overloaded` need no cause under faults. The generator repeats such calls afterwards.
//!
//! A call whose topic is created or deleted meanwhile is excused from some rules, which `waivers` counts.

mod call;
mod chores;
mod continuity;
mod duties;
mod effects;
mod evenness;
mod growth;
mod intents;
mod jobs;
mod ledger;
mod logs;
mod owed;
mod posts;
mod refusals;
mod replies;
mod rights;
mod settings;
mod window;

use std::ops::RangeInclusive;
use std::sync::Arc;

use chronon_broker::api::{BackupRecord, CallId, Credential, Item, Refused, Request, Response, SendWebhook};
use chronon_broker::config::Config;
use chronon_broker::io::{Post, PostOutcome};
use chronon_broker::report::{EndpointChange, Report};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupInit;
use chronon_db::catalog::Endpoint;
use chronon_db::catalog::access::Quota;

use super::fields::{claimed_by, header};
use super::history::Findings;
use super::names::{MIX_RECEIVER, START_MS};
use super::tuning::ACCESS_AGE_MAX;
use crate::config::BrokerSetup;
use crate::oracle::replay::Replayed;
use crate::time::{MILLISECOND, WorldTime};
use call::{Call, Listing, manage_alike, stops};
pub(super) use chores::chores;
use continuity::Continuity;
use duties::{Duties, Survey};
use effects::Effects;
use intents::{Intents, is_peer};
use ledger::Ledger;
use logs::Timeline;
pub(super) use logs::{Logs, Place};
use owed::Owed;
use replies::Judge;
pub(super) use rights::{Need, Scope, needs};
use rights::{Verdict, Viewer};
pub(super) use window::Window;

#[derive(Clone)]
pub(crate) struct Model {
    logs: Logs,
    ledger: Ledger,
    intents: Intents,
    calls: SortedMap<CallId, Call>,
    /// The listing that the next call with a page token continues.
    listing: Option<Listing>,
    webhooks: Vec<SendWebhook>,
    /// The first parts of restores. The next restore of the same topic resumes each.
    unfinished_restores: Vec<Call>,
    continuity: Continuity,
    owed: Owed,
    /// The lead of each machine's wall clock over the true time, in milliseconds.
    clock_leads: Vec<Timeline<i64>>,
    /// The last fixed URL that each machine's broker has confirmed since its start, by topic and endpoint.
    confirmed_urls: Vec<SortedMap<(String, String), String>>,
    is_steady: bool,
    /// Only the generator on a single node has them, in the steady period.
    /// Among several, brokers poll for each other's changes.
    duties: Option<Duties>,
}

impl Model {
    pub(crate) fn new(setup: &BrokerSetup, groups: &[GroupInit], machines: usize) -> Self {
        Self {
            logs: Logs::new(groups),
            ledger: Ledger { calendars: setup.schedules.clone(), ..Ledger::default() },
            intents: Intents::default(),
            calls: SortedMap::new(),
            listing: None,
            webhooks: Vec::new(),
            unfinished_restores: Vec::new(),
            continuity: Continuity::default(),
            owed: Owed::new(setup),
            clock_leads: vec![Timeline::new(0); machines],
            confirmed_urls: vec![SortedMap::new(); machines],
            is_steady: true,
            duties: (machines == 1 && !setup.has_scripted_users()).then(Duties::default),
        }
    }

    pub(super) fn logs(&self) -> &Logs {
        &self.logs
    }

    pub(super) fn is_steady(&self) -> bool {
        self.is_steady
    }

    pub(crate) fn end_steady_period(&mut self) {
        self.is_steady = false;
        self.duties = None;
    }

    pub(super) fn healed(&mut self, wall_ms: i64) {
        self.owed.healed_ms = wall_ms;
    }

    /// Returns the number of planned occurrences whose instants precede the end of the faults.
    pub(crate) fn occurred_before_healing(&self) -> usize {
        self.owed.count_early_occurrences(&self.ledger)
    }

    /// Records that the node has refused a command for one of its limits, which may delay any open call.
    pub(crate) fn note_busy_node(&mut self) {
        self.duties.take_if(|_| !self.calls.is_empty());
    }

    /// Checks that no work has waited for long, during the steady period.
    pub(super) fn survey(&mut self, now: WorldTime, findings: &mut Findings) {
        if self.duties.as_ref().is_some_and(|duties| duties.is_survey_due(now)) {
            self.intents.expire(now);
            let clocks =
                (0..self.clock_leads.len()).map(|machine| *self.wall_range(now, machine, now).start());
            let wall_ms = clocks.min().expect("a run has a machine");
            let since = WorldTime::from_nanos(now.as_nanos().saturating_sub(duties::RECENT_NS));
            let recent = Window { logs: &self.logs, since };
            let survey =
                Survey { logs: &self.logs, ledger: &self.ledger, calls: &self.calls, wall_ms, recent };
            self.duties.iter_mut().for_each(|duties| duties.survey(now, &survey, findings));
        }
    }

    /// Records that a user has cancelled a call, which need not be among those of the model.
    pub(super) fn abandoned(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.is_abandoned = true;
        }
    }

    /// Returns true if anybody has given an access command.
    pub(crate) fn uses_access_control(&self) -> bool {
        self.logs.catalog().access.revision() > 0
    }

    /// Checks a committed entry of one of the brokers' groups.
    pub(crate) fn logged(
        &mut self,
        now: WorldTime,
        init: &GroupInit,
        replayed: &Replayed,
        findings: &mut Findings,
    ) {
        let oldest = self.calls.values().map(|call| call.window_start(now)).min();
        self.logs.forget_before(oldest.unwrap_or(now));
        let before = Arc::clone(self.logs.catalog());
        self.logs.note(now, init, replayed);
        let after = self.logs.catalog();
        if !Arc::ptr_eq(&before, after) {
            let default_count = self.logs.default_partitions();
            settings::Change { intents: &self.intents, findings, before: &before, after, default_count }
                .check();
            settings::check_new_groups(
                Window { logs: &self.logs, since: oldest.unwrap_or(now) },
                &before,
                findings,
            );
            self.ledger.note_new_children(&self.logs, &before);
            chores::check_split_limits(&self.logs, &before, (&self.ledger, &self.intents), findings);
        }
        if init.group != self.logs.catalog_group {
            let entry_ms = (replayed.entry.header().timestamp().as_nanos() / MILLISECOND) as i64;
            self.ledger.entry_times.insert((init.group, entry_ms));
            let clocks = (0..self.clock_leads.len())
                .map(|machine| *self.wall_range(now, machine, WorldTime::ZERO).end());
            let mut effects = Effects {
                now,
                wall_ms_max: clocks.fold(entry_ms, i64::max),
                group: init.group,
                window: Window { logs: &self.logs, since: now },
                intents: &mut self.intents,
                ledger: &mut self.ledger,
                findings,
                jobs: Vec::new(),
            };
            replayed.executed.iter().for_each(|command| effects.check(command));
            effects.note_notices();
        }
    }

    /// Records the start of a machine's broker.
    pub(crate) fn started(&mut self, machine: usize, config: &Config) {
        self.logs.numbers_from_zero = config.policy.numbers_from_zero;
        self.confirmed_urls[machine].clear();
    }

    /// Records a broker's reading of its wall clock.
    pub(crate) fn clock_read(&mut self, now: WorldTime, machine: usize, lead_ms: i64) {
        let leads = &mut self.clock_leads[machine];
        if (lead_ms - leads.last()).abs() >= CLOCK_STEP_MS {
            leads.push(now, lead_ms);
        }
    }

    pub(super) fn asked(
        &mut self,
        now: WorldTime,
        id: CallId,
        machine: usize,
        credential: &Credential,
        request: &Request,
    ) {
        let mut credits_max = 0;
        match request {
            Request::Subscribe(call) => credits_max = call.credits,
            Request::SubscribeTopics(call) => credits_max = call.credits,
            Request::ScheduleWebhook(call) => {
                self.webhooks.push(SendWebhook { webhook: call.clone(), ..SendWebhook::default() })
            }
            Request::SendWebhook(call) => self.webhooks.push(call.clone()),
            Request::RevokeToken(call) => _ = self.logs.doomed_tokens.insert(call.id),
            Request::SetCredits(call) => {
                if let Some(subscription) = self.calls.get_mut(&call.subscription) {
                    subscription.credits_max = subscription.credits_max.max(call.credits);
                }
            }
            _ => {}
        }
        let listing = self.listing.take().filter(|_| replies::continues_a_listing(request));
        for open in self.calls.values_mut() {
            open.has_rival |= refusals::disturbs(request, &open.request);
            open.may_be_stopped |= open.machine == machine && stops(request, &open.request);
            open.has_peer |= is_peer(&open.request, request);
            open.has_other_manager |= manage_alike(&open.request, request);
            open.may_be_uneven |= evenness::may_unbalance(request, &open.request);
        }
        let is_resumed = |first: &mut Call| refusals::restore_alike(request, &first.request);
        let resumed = self.unfinished_restores.extract_if(.., is_resumed).last();
        for unfinished in &mut self.unfinished_restores {
            unfinished.has_rival |= refusals::disturbs(request, &unfinished.request);
        }
        let call = Call {
            is_resumed: resumed.is_some(),
            has_rival: self.intents.any(|earlier| refusals::disturbs(earlier, request))
                || resumed.is_some_and(|first| first.has_rival),
            has_peer: self.intents.any(|earlier| is_peer(request, earlier)),
            has_other_manager: self.intents.any(|earlier| manage_alike(request, earlier)),
            shares_group: false,
            may_be_uneven: self.intents.any(|earlier| evenness::may_unbalance(earlier, request)),
            is_abandoned: false,
            may_be_stopped: self.intents.any(|earlier| stops(earlier, request)),
            id,
            request: request.clone(),
            credential: credential.clone(),
            machine,
            asked_at: now,
            items: Vec::new(),
            delivery_count: 0,
            credits_max,
            listing: listing.unwrap_or(Listing { began_at: now, rows: Vec::new() }),
        };
        self.calls.insert(id, call);
        self.intents.add(id, request);
        if let Request::Restore(restore) = request {
            self.ledger.note_restored_ids(restore);
        }
        for open in self.calls.values_mut() {
            if let Some((_, group)) = evenness::whole_group(&open.request) {
                open.shares_group |= self.intents.contend_for(group);
            }
        }
    }

    /// Checks an item of a stream.
    pub(super) fn streamed(&mut self, now: WorldTime, id: CallId, item: &Item, findings: &mut Findings) {
        let mut call = self.calls.remove(&id).expect("the call is open");
        // A broker judges its streams again, and a finite one only when it begins.
        let is_endless = matches!(item, Item::Deliveries(_));
        let viewers = self.viewers(now, &call, if is_endless { now } else { call.asked_at }, findings);
        self.judge(now, &call, viewers, findings).item(item);
        self.duties.iter_mut().for_each(|duties| duties.streamed(id, item));
        self.continuity.streamed(now, &call, item, (&self.logs, &self.ledger), findings);
        match item {
            Item::Deliveries(deliveries) => call.delivery_count += deliveries.len() as u64,
            Item::Replayed(_)
            | Item::Synced { .. }
            | Item::Redriven(_)
            | Item::Cancelling(_)
            | Item::Backfilling { .. } => call.items.push(item.clone()),
            Item::Record(record)
                if matches!(**record, BackupRecord::Access(_) | BackupRecord::Transaction(_)) =>
            {
                call.items.push(item.clone());
            }
            Item::Opened
            | Item::Unavailable(_)
            | Item::Fate(_)
            | Item::MembershipStep(_)
            | Item::Record(_) => {}
        }
        self.calls.insert(id, call);
    }

    /// Checks the end of a call.
    pub(super) fn answered(
        &mut self,
        now: WorldTime,
        id: CallId,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        let call = self.calls.remove(&id).expect("the call is open");
        self.continuity.delivered(now, claimed_by(result), &self.ledger, findings);
        if let Some(duties) = &mut self.duties {
            duties.answered(&call, result, &self.logs, findings);
        }
        if self.is_steady() {
            evenness::check(&call, Window { logs: &self.logs, since: call.asked_at }, findings);
        }
        self.listing = match result {
            Ok(response) => {
                let viewers = self.viewers(now, &call, call.asked_at, findings);
                let window = Window { logs: &self.logs, since: call.asked_at };
                let is_permitted = matches!(response, Response::GrowLog(Err(_)))
                    || growth::is_permitted(&call.request, &viewers, window);
                findings.check("RightsHold", is_permitted, || {
                    format!("expected {viewers:?} to found no group, but a broker served {:?}", call.request)
                });
                self.judge(now, &call, viewers, findings).reply(response)
            }
            Err(refusal) => {
                self.check_refusal(now, &call, refusal, findings);
                self.judge(now, &call, Vec::new(), findings).interruption();
                None
            }
        };
        self.intents.end(now, id, &call.request, result);
        if let Request::SetEndpoint(change) = &call.request
            && result.is_ok()
            && change.target.starts_with(MIX_RECEIVER)
        {
            self.confirmed_urls[call.machine]
                .insert((change.topic.clone(), change.name.clone()), change.target.clone());
        }
        if matches!(&call.request, Request::Restore(restore) if !restore.is_last) {
            self.unfinished_restores.push(call);
        }
    }

    pub(crate) fn posted(
        &mut self,
        machine: usize,
        post: &Post,
        outcome: &PostOutcome,
        findings: &mut Findings,
    ) {
        let (topic, endpoint) = posts::check(post, &self.webhooks, (&self.logs, &self.ledger), findings);
        posts::check_key(post, &topic, &mut self.ledger, findings);
        if let Some(url) = self.confirmed_urls[machine].get(&(topic.clone(), endpoint.clone())) {
            posts::check_not_before(post, url, &self.logs.all_versions(&topic), findings);
        }
        posts::note_attempt(post, outcome, &mut self.ledger);
        match outcome {
            PostOutcome::Accepted { .. } => {
                _ = self.ledger.posted.insert((topic, endpoint, post.body.to_vec()))
            }
            PostOutcome::Rejected { status: 410, .. } => _ = self.ledger.gone.insert((topic, endpoint)),
            PostOutcome::Rejected { .. } | PostOutcome::Failed { .. } => {}
        }
    }

    pub(super) fn reported(&self, report: &Report, findings: &mut Findings) {
        if let Report::Endpoint { topic, endpoint, change: EndpointChange::Paused { .. } } = report {
            posts::check_paused(topic, endpoint, (&self.logs, &self.ledger), findings);
        }
    }

    pub(super) fn is_from_restored_topic(&self, post: &Post) -> bool {
        let topic = header(post, "Chronon-Topic").unwrap_or_default();
        self.logs.catalog().topic(topic).is_none_or(|entry| entry.token_base > 0)
    }

    pub(super) fn unchanged_endpoint(&self, post: &Post) -> Option<&Endpoint> {
        posts::unchanged_endpoint(post, &self.logs)
    }

    /// Checks that all work is done, except for the events that are due after `due_ms_max`.
    pub(super) fn owed(&self, due_ms_max: i64, findings: &mut Findings) {
        self.owed.check(&self.logs, &self.ledger, due_ms_max, findings);
        let chores = chores(&self.logs);
        findings.check("UsersServed", chores.is_empty(), || {
            format!("expected the brokers to serve {:?}, but the call keeps failing", chores[0])
        });
    }

    fn judge<'a>(
        &'a self,
        now: WorldTime,
        call: &'a Call,
        viewers: Vec<Viewer>,
        findings: &'a mut Findings,
    ) -> Judge<'a> {
        Judge {
            call,
            window: Window { logs: &self.logs, since: call.window_start(now) },
            ledger: &self.ledger,
            intents: &self.intents,
            wall_ms: self.wall_range(now, call.machine, call.asked_at),
            latest_wall_ms: (0..self.clock_leads.len())
                .map(|machine| *self.wall_range(now, machine, call.asked_at).end())
                .max()
                .expect("a run has a machine"),
            viewers,
            is_steady: self.is_steady(),
            findings,
        }
    }

    /// Returns the callers as whom a broker may have admitted the call at `time` or later, and requires one.
    fn viewers(&self, now: WorldTime, call: &Call, time: WorldTime, findings: &mut Findings) -> Vec<Viewer> {
        let age_ns = ACCESS_AGE_MAX.as_nanos() as u64 + ACCESS_SLACK_NS;
        let verdicts =
            self.verdicts(now, call, WorldTime::from_nanos(time.as_nanos().saturating_sub(age_ns)));
        let admitted = |verdict: &Verdict| {
            if let Verdict::Admitted(viewer) = verdict { Some(viewer.clone()) } else { None }
        };
        let viewers: Vec<Viewer> = verdicts.iter().filter_map(admitted).collect();
        findings.check("RightsNeeded", !viewers.is_empty(), || {
            format!(
                "expected {verdicts:?} for {:?} with {:?}, but a broker served it",
                call.request, call.credential
            )
        });
        viewers
    }

    /// Returns the verdicts of all access states from `time` on, by the earliest and the latest clock.
    fn verdicts(&self, now: WorldTime, call: &Call, time: WorldTime) -> Vec<Verdict> {
        // The holder of a certificate must be able to repair a cluster, so a copy of any age may judge it.
        let is_certified = matches!(&call.request, Request::Administer(call) if call.is_certified);
        let time = if is_certified { WorldTime::ZERO } else { time };
        let wall_ms = self.wall_range(now, call.machine, time);
        let mut verdicts = Vec::new();
        for catalog in (Window { logs: &self.logs, since: time }).catalogs() {
            for at_ms in [*wall_ms.start(), wall_ms.start().midpoint(*wall_ms.end()), *wall_ms.end()] {
                let verdict =
                    rights::verdict((&call.credential, &call.request), &catalog.access, at_ms, &self.logs);
                if !verdicts.contains(&verdict) {
                    verdicts.push(verdict);
                }
            }
        }
        verdicts
    }

    /// Returns the bounds of a machine's wall clock from `time` on.
    fn wall_range(&self, now: WorldTime, machine: usize, time: WorldTime) -> RangeInclusive<i64> {
        let true_ms = |time: WorldTime| START_MS + (time.as_nanos() / MILLISECOND) as i64;
        let leads = || self.clock_leads[machine].since(time).copied();
        let earliest_ms = true_ms(time) + leads().min().unwrap_or_default() - CLOCK_STEP_MS;
        let latest_ms = true_ms(now) + leads().max().unwrap_or_default() + CLOCK_STEP_MS;
        earliest_ms..=latest_ms
    }

    fn check_refusal(&self, now: WorldTime, call: &Call, refusal: &Refused, findings: &mut Findings) {
        let request = &call.request;
        let window = Window { logs: &self.logs, since: call.asked_at };
        let verdicts = || self.verdicts(now, call, call.asked_at);
        let viewers = || self.viewers(now, call, call.asked_at, &mut Findings::default());
        let is_caused = match refusal {
            // No run fills the reserve of administrators. Only the text names the limit.
            Refused::Overloaded(why) if why.contains("open calls") || why.contains("watchers") => !viewers()
                .iter()
                .all(|viewer| viewer.0.as_ref().is_some_and(|(_, identity)| identity.is_admin)),
            // This refusal says that nothing was stored.
            Refused::Overloaded(_)
                if matches!(request, Request::Publish(_) | Request::PublishBatch(_))
                    && self.intents.has_stored(call.id) =>
            {
                false
            }
            Refused::Unavailable(_) if self.is_steady() => return,
            Refused::Unavailable(_) | Refused::Overloaded(_) => {
                return findings.waive("RefusalCaused: the refusal asks for a retry");
            }
            Refused::Unauthenticated(_) => verdicts().contains(&Verdict::Unauthenticated),
            Refused::Denied(_) => {
                verdicts().contains(&Verdict::Denied)
                    || self.may_lack_further_right(now, call)
                    || growth::may_be_denied(request, &viewers(), window)
            }
            Refused::OverQuota { .. } => self.has_quota(now, call),
            Refused::NotFound(_) | Refused::Invalid(_) if call.has_rival => true,
            Refused::NotFound(_) => {
                refusals::lacks_its_topic(request, window)
                    || refusals::lacks_its_object(request, window, &self.ledger)
            }
            Refused::Invalid(_) => {
                let is_future = matches!(request, Request::Backfill(backfill)
                    if backfill.to_ms > *self.wall_range(now, call.machine, call.asked_at).start());
                let is_going = window
                    .catalogs()
                    .any(|catalog| catalog.topics.values().any(|entry| entry.topic.is_going));
                refusals::is_malformed(request)
                    || is_future
                    || is_going && refusals::lacks_its_topic(request, window)
                    || refusals::conflicts(request, window)
                    || growth::has_quota(request, &viewers(), window)
                    || matches!(request, Request::Backfill(_)) && self.has_quota(now, call)
            }
            Refused::NotAMember => match request {
                Request::Settle(settle) => refusals::lacks_member(window, &settle.membership),
                // The model does not know the member id that a broker has chosen.
                Request::Subscribe(_)
                | Request::SubscribeTopics(_)
                | Request::Claim(_)
                | Request::ClaimTopics(_)
                | Request::ClaimRecords(_) => true,
                _ => false,
            },
            Refused::Replaced => match request {
                Request::Subscribe(subscribe) => !subscribe.subscription_id.is_empty(),
                Request::SubscribeTopics(subscribe) => !subscribe.subscription_id.is_empty(),
                _ => false,
            },
        };
        let is_about_rights = matches!(refusal, Refused::Unauthenticated(_) | Refused::Denied(_));
        let invariant = if is_about_rights { "RightsSuffice" } else { "RefusalCaused" };
        findings.check(invariant, is_caused, || {
            format!("expected a cause for {refusal:?}, but {request:?} with {:?} had none", call.credential)
        });
    }

    /// Returns true for a caller whom the owner of a transaction, or the topics of a Kafka group, may shut out.
    fn may_lack_further_right(&self, now: WorldTime, call: &Call) -> bool {
        let has_further_check = rights::needs(&call.request)
            .iter()
            .any(|need| matches!(need, rights::Need::KafkaGroup(..) | rights::Need::Worker))
            || matches!(call.request, Request::DescribeKafkaGroup(_));
        let viewers = self.viewers(now, call, call.asked_at, &mut Findings::default());
        has_further_check && viewers.iter().any(|viewer| !viewer.is_unrestricted())
    }

    fn has_quota(&self, now: WorldTime, call: &Call) -> bool {
        let viewers = self.viewers(now, call, call.asked_at, &mut Findings::default());
        let mut identities = viewers.iter().filter_map(|viewer| viewer.0.as_ref());
        identities.any(|(_, identity)| identity.quota != Quota::default())
    }
}

/// The precision with which the model follows a wall clock.
const CLOCK_STEP_MS: i64 = 5;
/// Allows for the drift of a monotonic clock, and for a broker's timer.
const ACCESS_SLACK_NS: u64 = 100 * MILLISECOND;
