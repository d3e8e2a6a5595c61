//! Checks that a partition keeps exactly the results, workers and stack traces of its settlements (`OutcomeKept`).
//! No run fills the budgets of those.

use chronon_db::events::{
    AttemptDetail, Disposition, EventOutcome, EventsQuery, EventsState, EventsView, Settled, Settlement,
};
use chronon_db::model::PartitionName;

use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::consumers::Worker;
use crate::oracle::event_fates::job_state::Ending;
use crate::oracle::event_fates::model::Model;

impl Model {
    /// Records the reports of a command's settlements. `workers` has the sender of each, if that has a name.
    pub(in crate::oracle::event_fates) fn note_reports(
        &mut self,
        (name, group): (&PartitionName, &String),
        (settlements, results): (&[Settlement], &[Settled]),
        workers: &[Option<Worker>],
    ) {
        let now = self.at().now;
        let topic = self.topics.get_mut(name).expect("the model has taken the settlements");
        for (index, settlement) in settlements.iter().enumerate() {
            let Some(&offset) = topic.ready.get(&settlement.seq) else { continue };
            let report = self.fields.reports.iter().find(|report| report.index as usize == index);
            let is_done = results.get(index) == Some(&Settled::Done);
            if let Some(result) = report.and_then(|report| report.result.clone()) {
                topic
                    .jobs
                    .results
                    .entry(offset)
                    .or_default()
                    .extend(is_done.then(|| (group.clone(), result)));
            }
            let is_verdict = settlement.disposition != Disposition::InProgress
                && !settlement.disposition.gives_back()
                && !topic.jobs.filtered.contains(&(group.clone(), settlement.seq));
            let worker = workers.get(index).and_then(Option::as_ref);
            let trace = report.map_or("", |report| &report.trace);
            if is_done && is_verdict && (worker.is_some() || !trace.is_empty()) {
                topic.jobs.endings.push(Ending {
                    offset,
                    group: group.clone(),
                    worker: worker.map(|worker| worker.name.clone()).unwrap_or_default(),
                    trace: trace[..trace.floor_char_boundary(TRACE_BYTES_MAX)].to_owned(),
                    duration: now.saturating_sub(self.times.shifted(settlement.granted)),
                    is_timed: worker.is_some_and(|worker| worker.is_timed),
                });
            }
        }
    }

    /// Checks the details of the attempts that the current entry has ended.
    pub(in crate::oracle::event_fates) fn check_endings(
        &mut self,
        state: &EventsState,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let now = self.at().now;
        for (name, topic) in &mut self.topics {
            for ending in std::mem::take(&mut topic.jobs.endings) {
                compared.outcomes += 1;
                let attempts = outcome(state, name, ending.offset).attempts;
                if !attempts.iter().any(|detail| detail.at.as_nanos() == now && ending.is_shown_by(detail)) {
                    let what = format!(
                        "expected the attempt {ending:?} that ended at {now}, but the details are {attempts:?}"
                    );
                    return Err(Broken::new("OutcomeKept", what));
                }
            }
        }
        Ok(())
    }

    /// Checks the results of all events, also of those that are removed.
    pub(in crate::oracle::event_fates) fn audit_results(
        &self,
        state: &EventsState,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for (name, topic) in &self.topics {
            for (offset, results) in &topic.jobs.results {
                compared.outcomes += 1;
                let expected = &results[results.len().saturating_sub(RESULTS_SHOWN_MAX)..];
                let outcome = outcome(state, name, *offset);
                if outcome.results != expected || outcome.may_lack_results {
                    let what = format!(
                        "expected event {offset} to have the results {expected:?}, but it has {outcome:?}"
                    );
                    return Err(Broken::new("OutcomeKept", what));
                }
            }
        }
        Ok(())
    }
}

impl Ending {
    fn is_shown_by(&self, detail: &AttemptDetail) -> bool {
        (&detail.group, &detail.worker, &detail.trace) == (&self.group, &self.worker, &self.trace)
            && detail.duration.map_or(!self.is_timed, |duration| duration.as_nanos() == self.duration)
    }
}

fn outcome(state: &EventsState, topic: &PartitionName, offset: u64) -> EventOutcome {
    match state.view(&EventsQuery::Outcome { topic: topic.clone(), offset }) {
        EventsView::Outcome(outcome) => outcome,
        _ => EventOutcome::default(),
    }
}

// The documented limits.
const TRACE_BYTES_MAX: usize = 8 << 10;
const RESULTS_SHOWN_MAX: usize = 16;
