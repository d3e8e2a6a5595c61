//! Counts the rows of an import, and words its result.

use std::time::{SystemTime, UNIX_EPOCH};

use chronon_text::{format_span_ms, format_time_ms};
use serde_json::{Value, json};

use super::batch::Stored;
use super::row::Event;
use super::schedules::Rule;
use crate::output::{Answer, counted, table, text_or_hex};
use chronon_wire::proto::cronos_db as pb;

#[derive(Default)]
pub(super) struct Summary {
    valid: u64,
    accepted: u64,
    duplicates: u64,
    pub refused: u64,
    /// The valid rows that are recurring schedules, and those of them that are stored.
    schedules: u64,
    pub declared: u64,
    /// The rows that `--past skip` has left out. `None` without that option.
    pub skipped: Option<u64>,
    /// The entries that Redis removed before they were acknowledged.
    pub lost: u64,
    /// The valid rows whose time has come, or that have none.
    due_now: u64,
    /// The first and the last of the other due times, in milliseconds since 1970.
    range: Option<(i64, i64)>,
    /// The first events of a dry run. `None` in a real one.
    preview: Option<Vec<Shown>>,
}

struct Shown {
    line: u64,
    id: String,
    due_ms: Option<i64>,
    rule: Option<String>,
    /// The start of the payload.
    payload: String,
}

impl Summary {
    pub(super) fn new(is_dry_run: bool) -> Self {
        Self { preview: is_dry_run.then(Vec::new), ..Self::default() }
    }

    pub(super) fn read(&mut self, line: u64, Event { message, due, .. }: &Event) {
        self.valid += 1;
        let due_ms = due.map(millis);
        match due_ms {
            Some(ms) => {
                self.range = Some(self.range.map_or((ms, ms), |(first, last)| (first.min(ms), last.max(ms))))
            }
            None => self.due_now += 1,
        }
        self.show(line, message, due_ms, None);
    }

    pub(super) fn read_schedule(&mut self, line: u64, template: &pb::Event, rule: &Rule) {
        self.valid += 1;
        self.schedules += 1;
        let rule = match rule {
            Rule { every_ms: 0, cron, zone } => format!("{cron} {zone}").trim_end().to_owned(),
            Rule { every_ms, .. } => format!("every {}", format_span_ms(*every_ms)),
        };
        self.show(line, template, None, Some(rule));
    }

    fn show(&mut self, line: u64, message: &pb::Event, due_ms: Option<i64>, rule: Option<String>) {
        if let Some(preview) = self.preview.as_mut().filter(|preview| preview.len() < PREVIEW_ROWS) {
            let mut payload = text_or_hex(&message.payload);
            if let Some((end, _)) = payload.char_indices().nth(PREVIEW_CHARS) {
                payload = format!("{}...", &payload[..end]);
            }
            preview.push(Shown { line, id: message.message_id.clone(), due_ms, rule, payload });
        }
    }

    pub(super) fn published(&mut self, stored: Stored) {
        match stored {
            Stored::Now => self.accepted += 1,
            Stored::Before => self.duplicates += 1,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.valid + self.refused + self.skipped.unwrap_or(0) == 0
    }

    pub(super) fn stored(&self) -> u64 {
        self.accepted + self.duplicates + self.declared
    }

    pub(super) fn answer(&self) -> Answer {
        let mut answer = self.counts();
        if self.schedules > 0 {
            let count = if self.preview.is_some() { self.schedules } else { self.declared };
            let outcome = if self.preview.is_some() { "would be declared" } else { "declared" };
            answer.text = format!("{}; {} {outcome}", answer.text, counted(count, "schedule"));
            answer.json["schedules"] = count.into();
        }
        if let Some(skipped) = self.skipped {
            answer.text = format!("{}; {skipped} skipped", answer.text);
            answer.json["skipped"] = skipped.into();
        }
        if self.lost > 0 {
            answer.text = format!("{}; {} lost", answer.text, self.lost);
            answer.json["lost"] = self.lost.into();
        }
        answer
    }

    fn counts(&self) -> Answer {
        let Self { valid, accepted, duplicates, refused, due_now, range, .. } = *self;
        let Some(preview) = &self.preview else {
            let text =
                format!("{accepted} accepted, {}, {refused} refused", counted(duplicates, "duplicate"));
            return Answer::line(
                text,
                json!({ "accepted": accepted, "duplicates": duplicates, "refused": refused }),
            );
        };
        let cells = |shown: &Shown| {
            let due = shown.due_ms.map(format_time_ms).or_else(|| shown.rule.clone());
            let due = due.unwrap_or_else(|| "at once".to_owned());
            [shown.line.to_string(), shown.id.clone(), due, shown.payload.clone()]
        };
        let mut lines = Vec::from_iter(
            (valid > 0).then(|| table(["line", "id", "due", "payload"], preview.iter().map(cells))),
        );
        let later = range.map(|(first, last)| {
            format!(
                ", {} from {} to {}",
                valid - due_now - self.schedules,
                format_time_ms(first),
                format_time_ms(last)
            )
        });
        lines.push(format!("due: {due_now} at once{}", later.unwrap_or_default()));
        lines.push(format!("{valid} valid, {refused} refused; nothing was published"));
        let row = |shown: &Shown| json!({ "line": shown.line, "id": shown.id, "due": shown.due_ms, "rule": shown.rule, "payload": shown.payload });
        let json = json!({
            "dry_run": true, "valid": valid, "refused": refused, "due_at_once": due_now,
            "first_due": range.map(|range| range.0), "last_due": range.map(|range| range.1),
            "preview": Value::from_iter(preview.iter().map(row)),
        });
        Answer { text: lines.join("\n"), json }
    }
}

fn millis(at: SystemTime) -> i64 {
    i64::try_from(at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

const PREVIEW_ROWS: usize = 5;
const PREVIEW_CHARS: usize = 40;
