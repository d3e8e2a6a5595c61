//! Draws the result of a check as one HTML page without scripts.

use std::f64::consts::TAU;
use std::path::Path;

use chronon_text::escape_line;

use super::output;
use crate::checker::anomalies::{Anomaly, CYCLES_SHOWN, EDGES_SHOWN, Edge, Findings, transaction_name};
use crate::checker::diagram::{Lanes, abridged};
use crate::checker::{End, History, Limits, Operation, Value, Verdict, tell};
use crate::units::plural;

/// A page under construction. All text from the history passes through [`escape`].
pub(super) struct Page<'a> {
    history: &'a History,
    file: &'a Path,
    body: String,
}

type Describe<'a> = &'a dyn Fn(&Operation) -> String;

impl<'a> Page<'a> {
    pub(super) fn new(history: &'a History, file: &'a Path) -> Self {
        Self { history, file, body: String::new() }
    }

    pub(super) fn of_verdict(mut self, model: &str, verdict: &Verdict, limits: Limits) -> String {
        let describe = |operation: &Operation| {
            let text = match &operation.key {
                Value::Null => tell(operation),
                key => format!("on {key}, {}", tell(operation)),
            };
            abridged(text, OPERATION_CHARS_MAX)
        };
        let Verdict::Violation(violation) = verdict else {
            let headline = output::to_text(model, self.history, verdict, limits, false);
            self.add_overview(&describe);
            return self.finish(headline.trim_end(), "");
        };
        let introduction = output::introduction(model, self.history, violation);
        let (headline, details) = introduction.split_once('\n').expect("each line has an end");
        for line in details.lines() {
            self.add_paragraph(line);
        }
        let lanes = Lanes::of_violation(self.history, violation, BARS_MAX);
        self.add_lanes(&lanes, Some(violation.evidence.failed), &describe);
        self.add_paragraph(&output::possible_states(&violation.evidence));
        self.finish(headline, "violation")
    }

    pub(super) fn of_findings(mut self, findings: &Findings) -> String {
        let describe = |operation: &Operation| findings.describe(operation);
        for caveat in &findings.caveats {
            self.add_paragraph(caveat);
        }
        if findings.anomalies.is_empty() {
            self.add_overview(&describe);
            return self.finish(&findings.headline(), "");
        }
        for group in findings.groups() {
            let name = group[0].name();
            self.body += &format!(
                "<h2>{name} <small>{} of {} shown</small></h2>\n",
                group.len(),
                findings.counts[&name]
            );
            for (number, anomaly) in group.iter().enumerate() {
                self.body += if number == 0 { "<details open>" } else { "<details>" };
                self.add_anomaly(anomaly, &describe);
                self.body += "</details>\n";
            }
        }
        self.finish(&findings.headline(), "violation")
    }

    fn add_anomaly(&mut self, anomaly: &Anomaly, describe: Describe<'_>) {
        self.body += &format!("<summary><b>{}</b>: {}</summary>\n", anomaly.name(), escape(&anomaly.summary));
        for cycle in anomaly.cycles.iter().take(CYCLES_SHOWN) {
            self.body += &format!("<div class='cycle'>{}<div><ol>\n", ring(cycle));
            for Edge { from, to, dependency, explanation } in cycle.iter().take(EDGES_SHOWN) {
                let [from, to] = [*from, *to].map(transaction_name);
                let explanation = escape(explanation);
                self.body += &format!(
                    "<li><b class='{dependency}'>{from} &rarr; {to} ({dependency})</b> {explanation}</li>\n"
                );
            }
            self.body += "</ol>";
            self.add_omission(cycle.len().saturating_sub(EDGES_SHOWN), "more edge");
            self.add_paragraph(&format!("So {} would precede itself.", transaction_name(cycle[0].from)));
            self.body += "</div></div>\n";
        }
        self.add_omission(anomaly.cycles.len().saturating_sub(CYCLES_SHOWN), "more cycle");
        self.add_operations(&anomaly.operations, describe);
    }

    /// Draws the start of a history that has no witness.
    fn add_overview(&mut self, describe: Describe<'_>) {
        let total = self.history.operations().len();
        let indexes: Vec<usize> = (0..total.min(BARS_MAX)).collect();
        if !indexes.is_empty() {
            self.add_paragraph(&format!("The first {} of {}:", indexes.len(), plural(total, "operation")));
            self.add_operations(&indexes, describe);
        }
    }

    fn add_operations(&mut self, indexes: &[usize], describe: Describe<'_>) {
        let lanes =
            Lanes::new(self.history, indexes, BARS_MAX, &|index| self.history.operations()[index].answered());
        self.add_lanes(&lanes, None, describe);
    }

    fn add_lanes(&mut self, lanes: &Lanes, unexplained: Option<usize>, describe: Describe<'_>) {
        self.add_omission(lanes.omitted, "earlier operation");
        self.body += "<table><tr><th>Name</th><th>Order in time</th><th>Operation</th></tr>\n";
        let percent = |columns: usize| 100.0 * columns as f64 / lanes.columns as f64;
        let mut bars: Vec<_> = lanes.bars.iter().collect();
        bars.sort_by_key(|bar| bar.index);
        for bar in bars {
            let operation = &self.history.operations()[bar.index];
            let (class, remark) = match (&operation.end, bar.end) {
                _ if unexplained == Some(bar.index) => ("violation", " &larr; nothing explains this"),
                (_, None) => ("unanswered", ""),
                (End::Fail { .. }, _) => ("failed", ""),
                _ => ("", ""),
            };
            self.body += &format!(
                "<tr class='{class}'><td><b>{}</b> <small>{}</small></td>\
                 <td><div class='bar' style='margin-left:{:.2}%;width:{:.2}%'></div></td>\
                 <td><code>{}</code>{remark}</td></tr>\n",
                transaction_name(bar.index),
                escape(&self.history.origin(bar.index)),
                percent(bar.start),
                percent(bar.end.unwrap_or(lanes.columns) - bar.start),
                escape(&describe(operation))
            );
        }
        self.body += "</table>\n";
    }

    fn add_omission(&mut self, count: usize, noun: &str) {
        if count > 0 {
            self.add_paragraph(&format!("Not shown: {}. --json lists all.", plural(count, noun)));
        }
    }

    fn add_paragraph(&mut self, text: &str) {
        self.body += &format!("<p>{}</p>\n", escape(text));
    }

    fn finish(self, headline: &str, class: &str) -> String {
        format!(
            include_str!("page.html"),
            style = include_str!("page.css"),
            file = escape(&self.file.to_string_lossy()),
            class = class,
            headline = escape(headline),
            body = self.body
        )
    }
}

/// Draws the transactions of a cycle clockwise on a circle. In a long cycle, the last node stands
/// for all that do not fit.
fn ring(cycle: &[Edge]) -> String {
    let count = cycle.len().min(RING_NODES_MAX);
    let radius = 50.0 + 16.0 * count as f64;
    let point = |angle: f64, distance: f64| (-distance * angle.cos(), -distance * angle.sin());
    let width = 2.0 * (radius + 75.0);
    let height = 2.0 * (radius + 36.0);
    let mut svg = format!(
        "<svg role='img' aria-label='A cycle of {} transactions' width='{width}' viewBox='{} {} {width} {height}'>",
        cycle.len(),
        -width / 2.0,
        -height / 2.0
    );
    let sector = TAU / count as f64;
    let gap = (NODE_RADIUS + 5.0) / radius;
    for (position, edge) in cycle[..count].iter().enumerate() {
        let is_rest = position + 1 == count && count < cycle.len();
        let name = if is_rest { format!("+{}", cycle.len() - position) } else { transaction_name(edge.from) };
        let dependency = if is_rest { cycle[cycle.len() - 1].dependency } else { edge.dependency };
        let angle = sector * position as f64;
        let middle = angle + sector / 2.0;
        let end = angle + sector - gap;
        let (x, y) = point(angle, radius);
        let (start_x, start_y) = point(angle + gap, radius);
        let (end_x, end_y) = point(end, radius);
        // A label is wider than high, so it needs more room beside the ring than above it.
        let (label_x, label_y) = point(middle, radius + 14.0 + 22.0 * middle.cos().abs());
        svg += &format!(
            "<circle cx='{x:.1}' cy='{y:.1}' r='{NODE_RADIUS}'/><text x='{x:.1}' y='{y:.1}'>{name}</text>\
             <g class='{dependency}'><path d='M{start_x:.1} {start_y:.1}A{radius} {radius} 0 0 1 {end_x:.1} {end_y:.1}'/>\
             <polygon points='0,-4 -5,8 5,8' transform='translate({end_x:.1} {end_y:.1}) rotate({:.1})'/>\
             <text x='{label_x:.1}' y='{label_y:.1}'>{dependency}</text></g>",
            end.to_degrees()
        );
    }
    svg + "</svg>"
}

/// Escapes the content of an element. No attribute holds text from the history.
fn escape(text: &str) -> String {
    escape_line(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

const BARS_MAX: usize = 100;
const OPERATION_CHARS_MAX: usize = 400;
const RING_NODES_MAX: usize = 10;
const NODE_RADIUS: f64 = 31.0;
