//! Builds the data of the HTML report: JSON metadata and numeric columns.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;
use chronon_testbed::page::bands::{Band, BandKind};
use chronon_testbed::page::columns::Column;
use chronon_testbed::page::render::STORY_MAX;
use serde_json::{Value, json};

use super::recorder::Record;
use crate::broker::history::Journeys;
use crate::config::Setup;
use crate::faults::plan::kind::Fault;
use crate::oracle::promise_of;
use crate::record::chronicle::{Chronicle, Hit};
use crate::report::explain::{NoReturn, Told, setup};
use crate::report::fault_text::describe;
use crate::report::hits::HitText;
use crate::run::{Cause, NO_PROGRESS, Report};
use crate::world::Failure;

/// The report's data, other than the column values and step texts.
pub(super) struct Facts<'a> {
    pub(super) name: &'a str,
    pub(super) replay: &'a str,
    pub(super) config: &'a Setup,
    pub(super) report: &'a Report,
    pub(super) no_return: Option<&'a NoReturn>,
    pub(super) record: &'a Record,
    /// Number of node steps before the first one in the report.
    pub(super) left_out: u64,
    pub(super) story: &'a [Told],
    pub(super) journeys: &'a Journeys,
    pub(super) chronicle: &'a Chronicle,
    pub(super) columns: Vec<Column>,
}

impl Facts<'_> {
    pub(super) fn to_json(&self) -> Value {
        let Self { config, report, record, .. } = self;
        let nodes = config.nodes.iter().map(|node| json!({ "name": format!("node {node}"), "node": true }));
        let clients =
            config.client_ids().into_iter().map(|client| json!({ "name": format!("client {client}") }));
        let configured = config.groups.iter().map(|init| (init, config.consensus.of(init.group)));
        let founded = self.chronicle.founded.iter().map(|founded| (&founded.init, founded.protocol));
        let groups = configured.chain(founded).map(|(init, protocol)| {
            json!({ "id": init.group.get(), "kind": init.kind, "consensus": protocol.name() })
        });
        let (early, late) = self.story.split_at(self.story.len().saturating_sub(STORY_MAX));
        let story_left_out = early.iter().filter(|told| !told.is_planned).count();
        let story = early.iter().filter(|told| told.is_planned).chain(late);
        let story = story.map(|Told { at, group, what, .. }| {
            json!({ "at": at.as_nanos(), "group": group.map(GroupId::get), "what": what })
        });
        let end = report.simulated.as_nanos();
        json!({
            "name": self.name,
            "replay": self.replay,
            "setup": setup(config, self.chronicle),
            "seed": config.seed.to_string(),
            "end": end,
            "healed": config.faults_ns,
            "steps": report.steps,
            "left_out": self.left_out,
            "failure": report.cause.as_ref().map(|cause| self.failure(cause)),
            "lanes": nodes.chain(clients).collect::<Vec<_>>(),
            "groups": groups.collect::<Vec<_>>(),
            "opens_on": self.opens_on(),
            "kinds": record.tape.words,
            "bands": BandKind::WORDS,
            "faults": self.chronicle.hits.iter().map(|hit| self.fault(hit)).collect::<Vec<_>>(),
            "story": story.collect::<Vec<_>>(),
            "story_left_out": story_left_out,
            "events": self.events(),
            "columns": self.columns,
        })
    }

    /// Lists the steps of each event that went through a broker.
    fn events(&self) -> Vec<Value> {
        let events = self.journeys.all.iter().map(|journey| {
            let steps = journey.steps.iter().enumerate().map(|(index, step)| {
                let (group, op) = journey.entry(index).map(|(group, op)| (group.get(), op.get())).unzip();
                json!({ "at": step.at.as_nanos(), "what": step.what, "group": group, "op": op })
            });
            json!({ "name": journey.label, "shortfall": journey.shortfall(), "steps": steps.collect::<Vec<_>>() })
        });
        events.collect()
    }

    /// Describes the failure, with its node and group if they are known.
    fn failure(&self, cause: &Cause) -> Value {
        let (lane, group, what) = match cause {
            Cause::World(Failure::Violation(violation)) => {
                (violation.node.map(|node| self.record.lane(node)), violation.group, violation.what.clone())
            }
            Cause::World(Failure::Halt { node, reason }) => {
                (Some(self.record.lane(*node)), None, reason.clone())
            }
            Cause::World(Failure::Spins { node }) => (Some(self.record.lane(*node)), None, cause.to_string()),
            Cause::Panic { message, .. } => (self.record.stepping, None, message.clone()),
            _ => (None, None, cause.to_string()),
        };
        // The page puts the kind of failure before this text itself.
        let what = what.strip_prefix(&format!("{}: ", cause.word())).unwrap_or(&what);
        json!({
            "word": cause.word(),
            "breaks": matches!(cause, Cause::World(Failure::Violation(_))),
            "promise": promise_of(cause.word()),
            "lane": lane,
            "group": group.map(GroupId::get),
            "what": what,
            "opens_at": self.opens_at(cause),
            "no_return": self.no_return.and_then(|no_return| self.decisive_event(no_return)),
        })
    }

    /// Returns the time at which the page opens, or `None` for the last step. A run that fails only
    /// by its end opens where the trouble began.
    fn opens_at(&self, cause: &Cause) -> Option<u64> {
        let decisive = || self.decisive_event(self.no_return?)?["at"].as_u64();
        let first_fault = || self.chronicle.hits.first().map(|hit| hit.at.as_nanos());
        match cause {
            Cause::Unexpected { .. } => {
                self.unexpected_view_change().map(|band| band.from).or_else(first_fault)
            }
            _ if cause.exit_code() == NO_PROGRESS => decisive(),
            _ => None,
        }
    }

    /// Returns the group on which the page opens, unless the failure names one. With brokers, that is a
    /// group that holds their users' events.
    fn opens_on(&self) -> Option<u32> {
        if let Some(band) = self.unexpected_view_change() {
            return Some(band.group);
        }
        let setup = self.config.broker.as_ref()?;
        let mut steps = self.journeys.all.iter().flat_map(|journey| &journey.steps);
        let used = steps.find_map(|step| step.entry).map(|(group, _)| group);
        let mut own = self.config.groups.iter().filter(|init| setup.groups.contains(&init.group));
        used.or_else(|| own.find(|init| init.kind == "events").map(|init| init.group)).map(GroupId::get)
    }

    /// If the run misses an expectation about view changes, returns the first band of a replica that has
    /// left a view with a primary.
    fn unexpected_view_change(&self) -> Option<&Band> {
        let Some(Cause::Unexpected { unmet }) = &self.report.cause else { return None };
        if !unmet.iter().any(|unmet| unmet.key.starts_with("view_changes")) {
            return None;
        }
        let bands = &self.record.bands.over;
        let mut first_views: SortedMap<u32, u64> = SortedMap::new();
        for band in bands.iter().filter(|band| band.what == BandKind::Primary) {
            let first = first_views.entry(band.group).or_insert(band.view);
            *first = band.view.min(*first);
        }
        let later =
            bands.iter().filter(|band| first_views.get(&band.group).is_some_and(|first| band.view > *first));
        later.min_by_key(|band| band.from)
    }

    /// Describes the decisive event: a fault, or else the step at that time.
    fn decisive_event(&self, no_return: &NoReturn) -> Option<Value> {
        match no_return {
            NoReturn::Always => Some(json!({ "at": null })),
            NoReturn::After { at, event, .. } => {
                let closes = |fault: &&Fault| fault.at <= *at && event.contains(&fault.what.to_string());
                let fault = self.config.timed_faults().map(|(_, fault)| fault).rfind(closes);
                let at = fault.map_or(*at, |fault| fault.at);
                Some(
                    json!({ "at": at.as_nanos(), "fault": fault.map(|fault| describe(&fault.what, self.config)) }),
                )
            }
            NoReturn::Between(..) => None,
        }
    }

    /// Describes a fault that struck. Skipped faults appear only in the timeline.
    fn fault(&self, hit: &Hit) -> Value {
        let HitText { word, meaning, text, for_ns } = HitText::new(hit, self.config, self.chronicle);
        let at = hit.at.as_nanos();
        let heals = self.config.faults_ns.max(at);
        json!({
            "at": at,
            "until": at.saturating_add(for_ns).min(heals).min(self.report.simulated.as_nanos()),
            "word": word,
            "text": text,
            "meaning": meaning,
            "lanes": hit.nodes.iter().map(|node| self.record.lane(*node)).collect::<Vec<_>>(),
        })
    }
}
