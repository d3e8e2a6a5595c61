//! Runs random commands of every kind on one topic, through the real executor and the oracle.
//!
//! A cluster spends most of a run on consensus, so its commands seldom meet in one partition. These are dense,
//! and their timers fire late. The report of a failure has a shrunken history.

mod consumers;
mod jobs;
mod logs;
mod publishers;
pub(super) mod run;
pub(super) mod samples;
mod stories;
#[cfg(test)]
mod tests;
mod tiering;
mod topic;

use std::fmt::Write as _;

use chronon_core::kernel::{ChrApplication, Outcome, Schema};
use chronon_db::builtin::Builtin;
use chronon_db::events::{Delivery, EventsAnswer, EventsCommand, MemberId, ProducerSequence};
use chronon_db::model::PartitionName;

use self::jobs::Theme;
use self::run::{Line, Order, Run};
use self::samples::MS;
use self::stories::{JOB_STORIES, STORIES, Step};
use self::tiering::Tiering;
use super::Compared;
use super::broken::Broken;
use crate::oracle::Violation;
use crate::oracle::decode::events::is_about_logs;
use crate::random::{Draw, Purpose, Randomness};
use crate::workload::scripted::{START_NS, lone_group};

/// The choices that make a mix.
#[derive(Clone, Copy)]
struct Mix {
    seed: u64,
    /// `None` for a mix without the features of jobs.
    theme: Option<Theme>,
}

/// The users of one topic, with what they remember.
struct Users {
    run: Run,
    draw: Draw,
    /// Draws the steps back of the time.
    clock: Draw,
    at_ns: u64,
    topic: PartitionName,
    topic_id: u32,
    revision: u64,
    /// True if the topic stays a log at its limit of bytes, as a busy Kafka topic is.
    is_full_log: bool,
    /// Recent message ids, which later events may use again.
    ids: Vec<String>,
    /// The number of ids so far.
    id_count: u64,
    /// Recent deliveries with their consumer groups and members. Some have ended.
    deliveries: Vec<(String, MemberId, Delivery)>,
    /// Recent batches of idempotent producers, each with its number of records.
    batches: Vec<(ProducerSequence, usize)>,
    /// The first transaction that is not decided yet.
    first_open: u64,
    /// The next position at the source of forwarded events.
    source_seq: u64,
    theme: Option<Theme>,
    groups: [&'static str; 2],
}

/// Draws a command, unless the state has nothing for it to act on.
type Action = fn(&mut Users) -> Option<EventsCommand>;

impl Users {
    fn new(mix @ Mix { seed, theme }: Mix) -> Self {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Workload, 0, &[]);
        let position = draw.coin().then_some(1);
        Self {
            run: mix.start(),
            draw,
            clock: Randomness::new(seed, 0).draw(Purpose::Workload, 1, &[]),
            at_ns: 0,
            topic: PartitionName { topic: "t".to_owned(), position },
            topic_id: 1,
            revision: 0,
            is_full_log: seed.is_multiple_of(5),
            ids: Vec::new(),
            id_count: 0,
            deliveries: Vec::new(),
            batches: Vec::new(),
            first_open: 1,
            source_seq: 0,
            theme,
            groups: ["g", if theme.is_some() && seed.is_multiple_of(7) { "endpoint:h" } else { "h" }],
        }
    }

    /// Returns the first steps of the mix, one for each entry. Half of the mixes have none.
    fn draw_story(&mut self) -> Vec<Step> {
        let stories = if self.theme.is_some() { &JOB_STORIES[..] } else { &STORIES[..] };
        let story = if self.draw.coin() { self.pick(stories) } else { &[] };
        story.iter().flat_map(|(count, step)| std::iter::repeat_n(*step, *count)).collect()
    }

    fn story_line(&mut self, step: Step) -> Line {
        self.at_ns += self.draw.between(1, 30 * MS);
        let orders = Vec::from_iter(step(self));
        Line { at_ns: self.at_ns, orders }
    }

    /// Draws the next entry. Timers fire late at times, and some entries have several commands.
    fn next_line(&mut self, actions: &[Action]) -> Line {
        if self.at_ns > 1 && self.clock.below(200) == 0 {
            self.at_ns = self.clock.between(1, self.at_ns - 1);
            return Line { at_ns: self.at_ns, orders: Vec::new() };
        }
        self.at_ns += if self.one_in(2000) { DAY_NS } else { self.draw.between(1, 30 * MS) };
        // The shortest timeout is a second.
        if self.theme.is_some() && self.one_in(25) {
            self.at_ns += self.draw.between(1, 700 * MS);
        }
        let wakeup = Builtin.next_wakeup(self.run.scripted.executor.state());
        let mut orders = Vec::new();
        if !self.has_topic() {
            orders.extend(self.configure().map(Order::from));
        } else if wakeup.is_none_or(|at| at.as_nanos() > START_NS + self.at_ns) || self.one_in(3) {
            for _ in 0..*self.draw.pick(&[1, 1, 1, 1, 2, 3]) {
                let action = *self.draw.pick(actions);
                let Some(command) = action(self) else { continue };
                orders.push(if self.theme.is_some() {
                    self.with_job_fields(command)
                } else {
                    command.into()
                });
            }
        }
        Line { at_ns: self.at_ns, orders }
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.draw.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.draw.pick(choices).clone()
    }

    /// Returns one to `most` drawn items.
    fn some<T>(&mut self, most: u64, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.draw.between(1, most)).map(|_| item(self)).collect()
    }

    fn now_ms(&self) -> i64 {
        ((START_NS + self.at_ns) / MS) as i64
    }
}

impl Mix {
    /// Half of the mixes move rows to disk. Half run under schema 4, unless they have both jobs and such rows.
    fn start(self) -> Run {
        let has_runs = (self.seed >> 8).is_multiple_of(2) == self.theme.is_some();
        let schema = if (self.seed >> 4).is_multiple_of(2) { Schema(3) } else { Schema(4) };
        Run::start(schema, has_runs.then(|| Tiering::new(self.seed, &lone_group("events"))))
    }

    /// Returns the commands with their weights.
    fn actions(self) -> impl Iterator<Item = &'static (usize, Action)> {
        let lists = match self.theme {
            None => [ACTIONS, &[]],
            Some(Theme::Everything) => [ACTIONS, JOB_ACTIONS],
            Some(Theme::Turns | Theme::Limits | Theme::Retries) => [CONSUMING_ACTIONS, JOB_ACTIONS],
        };
        lists.into_iter().flatten()
    }
}

/// Applies one entry, and returns its outcomes.
fn apply(run: &mut Run, line: &Line, audits: bool) -> Result<Vec<Outcome>, Violation> {
    run.write_runs(line.at_ns).map_err(Broken::violation)?;
    let (entry, outcomes) = run.execute(line);
    run.judge(&entry)
        .and_then(|()| run.compare_answers())
        .and_then(|()| if audits { run.audit().and_then(|()| run.check_snapshot()) } else { Ok(()) })
        .and_then(|()| run.check_rows_leave())
        .map_err(Broken::violation)?;
    Ok(outcomes)
}

/// Returns true if the seed audits the state after this entry, and not only at the oracle's own pace.
fn audits(seed: u64, index: usize) -> bool {
    seed.is_multiple_of(3) || index + 1 == ENTRIES
}

/// Runs a mix without the features of jobs, and one with them. Returns the checks of the second.
pub(crate) fn run_mix(seed: u64) -> Result<Compared, Violation> {
    run_observed(Mix { seed, theme: None }, &mut |_| {})?;
    run_with_jobs(seed)
}

fn run_with_jobs(seed: u64) -> Result<Compared, Violation> {
    let theme = Theme::ALL[(seed % Theme::ALL.len() as u64) as usize];
    run_observed(Mix { seed, theme: Some(theme) }, &mut |_| {})
}

/// Runs a mix, and shows `observe` the answers about logs.
fn run_observed(mix: Mix, observe: &mut dyn FnMut(&EventsAnswer)) -> Result<Compared, Violation> {
    let mut users = Users::new(mix);
    // Each seed leaves out some commands, so that the others go deep.
    let mut actions = vec![Users::publish as Action];
    for (weight, action) in mix.actions() {
        if !users.one_in(4) || mix.theme.is_some() && *weight > 4 {
            actions.extend(std::iter::repeat_n(*action, *weight));
        }
    }
    let story = users.draw_story();
    let mut history = Vec::new();
    for index in 0..ENTRIES {
        let line = match story.get(index) {
            Some(step) => users.story_line(*step),
            None => users.next_line(&actions),
        };
        let applied = apply(&mut users.run, &line, audits(mix.seed, index) || index < story.len());
        for (order, outcome) in line.orders.iter().zip(applied.iter().flatten()) {
            if let Outcome::Done(answer) = outcome
                && is_about_logs(&order.command)
            {
                let answer = EventsAnswer::from_body(answer.as_slice()).expect("the oracle has decoded it");
                users.note_answer(&order.command, &answer);
                observe(&answer);
            }
        }
        history.push(line);
        if let Err(violation) = applied {
            return Err(shrink(mix, violation, history));
        }
        users.note_deliveries();
    }
    Ok(users.run.compared)
}

/// Replays a history. Returns its failure, with a text of its commands and answers if it `describes`.
fn replay(mix: Mix, history: &[Line], describes: bool) -> Option<Violation> {
    let mut run = mix.start();
    let mut text = String::new();
    for (index, line) in history.iter().enumerate() {
        let applied = apply(&mut run, line, audits(mix.seed, index) || index + 1 == history.len());
        if describes && !is_filler(line) {
            let answers: Vec<String> = applied.iter().flatten().map(describe).collect();
            let op = run.scripted.executor.applied();
            writeln!(text, "op {op} at {} ns: {:?} -> {answers:?}", line.at_ns, line.orders)
                .expect("a string grows");
        }
        if let Err(violation) = applied {
            let what = format!("{}; a mix without a cluster had these entries:\n{text}", violation.what);
            return Some(Violation { what, ..violation });
        }
    }
    None
}

fn describe(outcome: &Outcome) -> String {
    let Outcome::Done(answer) = outcome else { return "refused".to_owned() };
    EventsAnswer::from_body(answer.as_slice()).map(|answer| format!("{answer:?}")).unwrap_or_default()
}

/// Blanks the entries and commands that the failure does not need. The others keep their ops.
fn shrink(mix: Mix, violation: Violation, mut history: Vec<Line>) -> Violation {
    let fails =
        |history: &[Line]| replay(mix, history, false).is_some_and(|found| found.site == violation.site);
    for span in [64, 16, 4, 1] {
        for from in (0..history.len()).step_by(span).rev() {
            let mut shorter = history.clone();
            let lines = shorter.iter_mut().skip(from).take(span).filter(|line| !is_filler(line));
            if lines.map(|line| line.orders = vec![filler()]).count() > 0 && fails(&shorter) {
                history = shorter;
            }
        }
    }
    for index in 0..history.len() {
        for position in (0..history[index].orders.len()).rev() {
            let mut shorter = history.clone();
            shorter[index].orders.remove(position);
            if !shorter[index].orders.is_empty() && fails(&shorter) {
                history = shorter;
            }
        }
    }
    replay(mix, &history, true).unwrap_or(violation)
}

/// Returns a command without an effect.
fn filler() -> Order {
    EventsCommand::Forget { topic: PartitionName::default(), schedule: String::new() }.into()
}

fn is_filler(line: &Line) -> bool {
    matches!(&line.orders[..], [Order { command: EventsCommand::Forget { topic, .. }, .. }] if topic.topic.is_empty())
}

/// Each command with its weight.
const ACTIONS: &[(usize, Action)] = &[
    (6, Users::publish),
    (2, Users::replace),
    (1, Users::cancel),
    (1, Users::reschedule),
    (2, Users::forward),
    (1, Users::restore),
    (1, Users::remember),
    (3, Users::plan),
    (6, Users::join),
    (12, Users::settle),
    (1, Users::detach),
    (2, Users::revive),
    (3, Users::administer_group),
    (3, Users::configure),
    (1, Users::retain),
    (1, Users::carry),
    (1, Users::split_or_delete),
    (8, Users::append),
    (8, Users::stage),
    (1, Users::seal),
    (4, Users::resolve),
    (1, Users::truncate),
    (2, Users::hold),
    (3, Users::compact),
    (1, Users::restore_log),
];
/// The commands of the mixes with jobs.
const JOB_ACTIONS: &[(usize, Action)] = &[
    (5, Users::limit),
    (6, Users::move_portion),
    (2, Users::cancel_unfinished),
    (3, Users::debounce),
    (1, Users::notice),
    (1, Users::reserve),
];
/// The commands of the mixes that concentrate on deliveries.
const CONSUMING_ACTIONS: &[(usize, Action)] = &[
    (6, Users::publish_many),
    (3, Users::publish),
    (3, Users::replace),
    (10, Users::join),
    (40, Users::settle),
    (1, Users::detach),
    (1, Users::revive),
    (1, Users::administer_group),
    (1, Users::stage),
    (1, Users::resolve),
];
const ENTRIES: usize = 200;
const DAY_NS: u64 = 24 * 3_600_000 * MS;
