//! Converts records into events, and checks that their timestamps agree with their order.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{EVENTS_MAX, Flaw, Locator, Member, Record, excerpt};
use crate::checker::anomalies::Workload;
use crate::checker::history::{Event, EventKind, FINAL_READ, ReadError, Spot};
use crate::checker::value::Value;

/// An event with its position in the file.
#[derive(Clone, Debug)]
pub(super) struct Placed {
    pub(super) event: Event,
    pub(super) spot: Spot,
    /// The column at which the event starts.
    pub(super) column: usize,
    /// The key that sorts the events by `time`. It never decreases within a process.
    pub(super) instant: i128,
}

/// The events of a file so far.
pub(super) struct Events<'a> {
    events: Vec<Placed>,
    locator: Locator<'a>,
    /// The numbers of named processes. They count down from `u64::MAX`, beyond any written number.
    numbers: BTreeMap<String, u64>,
    /// The extra members of each process's invocation in progress.
    extras: BTreeMap<u64, Vec<String>>,
    /// The processes whose latest invocation has Maelstrom's mark `final?`.
    final_readers: BTreeSet<u64>,
    workload: Option<Workload>,
    ignore_time: bool,
    time: Option<Stamp>,
    index: Option<Stamp>,
    /// The latest [`Placed::instant`] of each process.
    instants: BTreeMap<u64, i128>,
    /// The first place at which `time` decreases.
    pub(super) disorder: Option<Flaw>,
}

/// The latest `time` or `index`.
struct Stamp {
    /// The value in billionths, so that integers stay exact beside fractions.
    billionths: i128,
    text: String,
    line: usize,
}

impl<'a> Events<'a> {
    pub(super) fn new(text: &'a str, workload: Option<Workload>, ignore_time: bool) -> Self {
        let (numbers, extras) = Default::default();
        Self {
            events: Vec::new(),
            locator: Locator::new(text),
            numbers,
            extras,
            final_readers: BTreeSet::new(),
            workload,
            ignore_time,
            time: None,
            index: None,
            instants: BTreeMap::new(),
            disorder: None,
        }
    }

    /// Returns the events, and the names of the processes by number.
    pub(super) fn finish(self) -> (Vec<Placed>, BTreeMap<u64, String>) {
        (self.events, self.numbers.into_iter().map(|(name, number)| (number, name)).collect())
    }

    /// Adds the event of `record`, unless it is the nemesis's.
    pub(super) fn add(&mut self, mut record: Record<'_>) -> Result<(), Flaw> {
        let offset = record.offset;
        if record.members.get("process").and_then(name) == Some("nemesis") {
            return Ok(());
        }
        if self.events.len() == EVENTS_MAX {
            return Err(Flaw::new(offset, format!("more than {EVENTS_MAX} events; split the file by key")));
        }
        check_spelling(&record)?;
        let (spot, column) = self.spot(&record);
        let mut take = |name: &str| record.members.remove(name);
        let mut require = |name: &str| {
            let member = take(name).filter(|member| member.value != Ok(Value::Null));
            member.ok_or_else(|| Flaw::new(offset, format!("the member `{name}` is missing")))
        };
        let process = self.process(&require("process")?)?;
        let kind = kind(&require("type")?)?;
        let mut f = match require("f") {
            Ok(f) => name(&f).ok_or_else(|| expected("f", &f, "a string"))?.to_owned(),
            Err(_) if matches!(self.workload, Some(Workload::ListAppend(_))) => "txn".to_owned(),
            Err(missing) => return Err(missing),
        };
        if f == "read" && matches!(self.workload, Some(Workload::Set | Workload::Counter)) {
            let is_marked = take("final?").is_some_and(|mark| mark.value == Ok(Value::Bool(true)));
            if self.track_final_read(process, kind, is_marked) {
                FINAL_READ.clone_into(&mut f);
            }
        }
        let key = take("key").map_or(Ok(Value::Null), |key| key.value)?;
        let value = take("value");
        let error = take("error").and_then(error);
        let time = take("time").filter(|_| !self.ignore_time);
        let decrease = follow(&mut self.time, "time", time, spot.line)?;
        self.disorder = self.disorder.take().or(decrease);
        if let Some(decrease) = follow(&mut self.index, "index", take("index"), spot.line)? {
            return Err(decrease);
        }
        let instant = self.instant(process);
        let has_value = value.is_some();
        let value = match (kind, value) {
            (_, None) => Value::Null,
            (EventKind::Invoke | EventKind::Ok, Some(member)) => member.value?,
            // The checker does not use these values, and Jepsen puts errors there.
            (EventKind::Fail | EventKind::Info, Some(member)) => member.value.unwrap_or_default(),
        };
        let event = Event { process, kind, f, key, value, time: None, index: None, error };
        self.check_extras(&event, has_value, record)?;
        self.events.push(Placed { event, spot, column, instant });
        Ok(())
    }

    /// Returns true if this event of a read belongs to a final read. The invocation's mark decides.
    fn track_final_read(&mut self, process: u64, kind: EventKind, is_marked: bool) -> bool {
        if kind == EventKind::Invoke && is_marked {
            self.final_readers.insert(process);
            return true;
        }
        self.final_readers.remove(&process)
    }

    /// Returns the last `time` so far, but keeps the events of `process` in their order.
    fn instant(&mut self, process: u64) -> i128 {
        let time = self.time.as_ref().map_or(i128::MIN, |stamp| stamp.billionths);
        let latest = self.instants.entry(process).or_insert(time);
        *latest = time.max(*latest);
        *latest
    }

    /// Returns the position of a record and its first column. A member on a later line gets that
    /// column too.
    fn spot(&mut self, record: &Record<'_>) -> (Spot, usize) {
        let (line, first) = self.locator.locate(record.offset);
        let mut spot = Spot { line, f: first, value: first };
        let offset = |name| record.members.get(name).map(|member| member.offset);
        let mut members = [(offset("f"), &mut spot.f), (offset("value"), &mut spot.value)];
        members.sort_by_key(|(offset, _)| *offset);
        for (offset, column) in members {
            let found = offset.map(|offset| self.locator.locate(offset));
            *column = found.filter(|(other, _)| *other == line).map_or(first, |(_, column)| column);
        }
        (spot, first)
    }

    fn process(&mut self, member: &Member<'_>) -> Result<u64, Flaw> {
        if let Some(name) = name(member) {
            let next = u64::MAX - self.numbers.len() as u64;
            return Ok(*self.numbers.entry(name.to_owned()).or_insert(next));
        }
        let number = member.value.as_ref().ok().and_then(Value::as_u64);
        number.ok_or_else(|| expected("process", member, "a non-negative integer or a name"))
    }

    /// Refuses an event whose argument or result may be in one of the unknown members that are left
    /// in `record`. Reading it as null could give a false verdict.
    fn check_extras(&mut self, event: &Event, has_value: bool, record: Record<'_>) -> Result<(), Flaw> {
        let usual = self.extras.remove(&event.process).unwrap_or_default();
        let needs_value = match event.kind {
            EventKind::Invoke => !takes_no_argument(&event.f),
            EventKind::Ok => observes(&event.f),
            EventKind::Fail | EventKind::Info => false,
        };
        let unusual = record.members.iter().find(|(name, _)| !usual.contains(name));
        if let Some((name, member)) = unusual.filter(|_| needs_value && !has_value) {
            let name = excerpt(name);
            let what =
                format!("this event has `{name}` but no `value`; rename that member, or add a null `value`");
            return Err(Flaw::new(member.offset, what));
        }
        if event.kind == EventKind::Invoke {
            self.extras.insert(event.process, record.members.into_keys().collect());
        }
        Ok(())
    }
}

impl Placed {
    /// Returns an error at the event's value.
    pub(super) fn wrong_value(&self, what: String) -> ReadError {
        ReadError { line: self.spot.line, column: self.spot.value, what }
    }

    /// Gives a `cas` that failed without a reason the reason `mismatch`.
    pub(super) fn take_failed_cas_for_mismatch(&mut self) {
        let Event { kind, f, value, error, .. } = &mut self.event;
        // Old logs have the reason, such as `:timed-out`, in place of the value.
        if *kind == EventKind::Fail && f == "cas" && value.as_text().is_none() {
            error.get_or_insert_with(|| "mismatch".to_owned());
        }
    }
}

/// Returns true for the operations of the built-in models whose result is a value.
pub(super) fn observes(f: &str) -> bool {
    matches!(f, "read" | FINAL_READ | "get" | "dequeue" | "generate")
}

/// Returns true for the operations of the built-in models that ignore their argument.
pub(super) fn takes_no_argument(f: &str) -> bool {
    observes(f) || matches!(f, "acquire" | "release")
}

/// Returns the text of a string, or of a keyword without its colon.
fn name<'m>(member: &'m Member<'_>) -> Option<&'m str> {
    let text = member.value.as_ref().ok()?.as_text()?;
    Some(text.strip_prefix(':').unwrap_or(text))
}

fn expected(name: &str, member: &Member<'_>, wanted: &str) -> Flaw {
    Flaw::new(member.offset, format!("`{name}` is {}; expected {wanted}", excerpt(member.text)))
}

fn kind(member: &Member<'_>) -> Result<EventKind, Flaw> {
    match name(member) {
        Some("invoke") => Ok(EventKind::Invoke),
        Some("ok") => Ok(EventKind::Ok),
        Some("fail") => Ok(EventKind::Fail),
        Some("info") => Ok(EventKind::Info),
        _ => Err(expected("type", member, "one of invoke, ok, fail, info")),
    }
}

fn error(member: Member<'_>) -> Option<String> {
    (member.value != Ok(Value::Null))
        .then(|| name(&member).map_or_else(|| excerpt(member.text), str::to_owned))
}

/// Refuses an unknown member that resembles a missing one, because extra members are ignored.
fn check_spelling(record: &Record<'_>) -> Result<(), Flaw> {
    for (found, member) in record.members.iter().filter(|(found, _)| !MEMBERS.contains(&found.as_str())) {
        let plain = found.trim_matches([':', ' ']).to_lowercase();
        let is_meant = |known: &&&str| !record.members.contains_key(**known) && resembles(&plain, known);
        if let Some(known) = MEMBERS.iter().find(is_meant) {
            let what = format!("unknown member `{}`; did you mean `{known}`?", excerpt(found));
            return Err(Flaw::new(member.offset, what));
        }
    }
    Ok(())
}

/// Returns true if `found` is `known`, or has one letter more or less, or two neighbours swapped.
fn resembles(found: &str, known: &str) -> bool {
    let same = found.bytes().zip(known.bytes()).take_while(|(a, b)| a == b).count();
    match (&found.as_bytes()[same..], &known.as_bytes()[same..]) {
        ([], []) => true,
        _ if known.len() == 1 => false,
        ([_, rest @ ..], other) | (other, [_, rest @ ..]) if rest == other => true,
        ([a, b, rest @ ..], [c, d, other @ ..]) => (a, b, rest) == (d, c, other),
        _ => false,
    }
}

/// Records the `time` or `index` in `member`. Returns a flaw if it decreases, and fails if it is invalid.
fn follow(
    latest: &mut Option<Stamp>,
    name: &str,
    member: Option<Member<'_>>,
    line: usize,
) -> Result<Option<Flaw>, Flaw> {
    let Some(member) = member.filter(|member| member.value != Ok(Value::Null)) else { return Ok(None) };
    let remedy = if name == "time" { " (--ignore-time trusts the order of the file)" } else { "" };
    let billionths = billionths(&member)
        .ok_or_else(|| expected(name, &member, &format!("a number or an RFC 3339 time{remedy}")))?;
    let text = excerpt(member.text);
    let decrease = latest.as_ref().filter(|before| billionths < before.billionths).map(|before| {
        let Stamp { text: earlier, line, .. } = before;
        let what = format!(
            "`{name}` is {text}, and line {line} has {earlier}; events must be in real-time order{remedy}"
        );
        Flaw::new(member.offset, what)
    });
    *latest = Some(Stamp { billionths, text, line });
    Ok(decrease)
}

fn billionths(member: &Member<'_>) -> Option<i128> {
    match &member.value {
        Ok(Value::Int(number)) => Some(i128::from(*number) * 1_000_000_000),
        Ok(Value::Text(text)) => text.parse().ok().map(jiff::Timestamp::as_nanosecond),
        _ => {
            let number = member.text.parse::<f64>().ok().filter(|number| number.is_finite())?;
            Some(
                (number.trunc() as i128)
                    .saturating_mul(1_000_000_000)
                    .saturating_add((number.fract() * 1e9) as i128),
            )
        }
    }
}

const MEMBERS: [&str; 8] = ["process", "type", "f", "key", "value", "time", "index", "error"];
