//! Packs a recorded run into the page template.

use super::bands::Band;
use super::columns::Columns;
use super::tape::Tape;

/// Builds the report's columns. Step indexes count from the first recorded step.
pub fn columns_of(tape: &Tape, bands: &[Band]) -> Columns {
    let mut columns = Columns::default();
    let steps = || tape.steps.iter();
    columns.times("step_at", steps().map(|step| step.at));
    columns.numbers("step_lane", steps().map(|step| step.lane.into()));
    columns.numbers("step_kind", steps().map(|step| step.kind.into()));
    columns.numbers("step_group", steps().map(|step| step.about.group.into()));
    columns.numbers("step_op", steps().map(|step| step.about.ops[0]));
    columns.numbers("step_op_last", steps().map(|step| step.about.ops[1]));
    columns.numbers("step_version", steps().map(|step| step.about.version.into()));
    columns.numbers("step_came", steps().map(|step| step.came.into()));

    let sendings = || tape.sendings.iter();
    columns.numbers("sending_step", sendings().map(|sending| sending.step.into()));
    columns.numbers("sending_to", sendings().map(|sending| sending.to.into()));
    columns.numbers("sending_kind", sendings().map(|sending| sending.kind.into()));
    columns.numbers("sending_group", sendings().map(|sending| sending.about.group.into()));
    columns.numbers("sending_op", sendings().map(|sending| sending.about.ops[0]));
    columns.numbers("sending_op_last", sendings().map(|sending| sending.about.ops[1]));
    columns.numbers("sending_version", sendings().map(|sending| sending.about.version.into()));

    let changes = || tape.changes.iter();
    columns.numbers("change_step", changes().map(|change| change.step.into()));
    columns.numbers("change_lane", changes().map(|change| change.lane.into()));
    let replicas = || changes().map(|change| &change.status);
    columns.numbers("change_group", replicas().map(|replica| replica.group.into()));
    columns.numbers("change_role", replicas().map(|replica| replica.role as u64));
    columns.times("change_view", replicas().map(|replica| replica.view));
    columns.numbers("change_head", replicas().map(|replica| replica.head));
    columns.numbers("change_commit", replicas().map(|replica| replica.commit));
    columns.numbers("change_applied", replicas().map(|replica| replica.applied));
    columns.numbers("change_saved", replicas().map(|replica| replica.saved));

    columns.times("band_from", bands.iter().map(|band| band.from));
    columns.times("band_until", bands.iter().map(|band| band.until));
    columns.times("band_view", bands.iter().map(|band| band.view));
    columns.numbers("band_lane", bands.iter().map(|band| band.lane.into()));
    columns.numbers("band_group", bands.iter().map(|band| band.group.into()));
    columns.numbers("band_what", bands.iter().map(|band| band.what as u64));
    columns
}

/// Returns the page for these facts, packed columns and step texts.
pub fn rendered(facts: &serde_json::Value, numbers: &str, tape: &Tape) -> String {
    // Escape `<`, so that no string can close the surrounding script element.
    let facts = facts.to_string().replace('<', "\\u003c");
    let texts =
        tape.pages().map(|page| format!("<script type=\"text/plain\" class=\"texts\">{page}</script>\n"));
    filled(&[("facts", &facts), ("numbers", numbers), ("texts", &texts.collect::<String>())])
}

/// Fills in the page template, which has each `{{name}}` placeholder once.
fn filled(data: &[(&str, &str)]) -> String {
    let scripts = SCRIPTS.concat();
    let mut page = String::new();
    let mut rest = PAGE;
    while let Some((before, behind)) = rest.split_once("{{") {
        let (name, behind) = behind.split_once("}}").expect("every placeholder is closed");
        page.push_str(before);
        page.push_str(match name {
            "style" => STYLE,
            "scripts" => &scripts,
            _ => data
                .iter()
                .find(|(known, _)| *known == name)
                .map_or_else(|| panic!("{name}?"), |(_, text)| text),
        });
        rest = behind;
    }
    page + rest
}

/// Maximum number of steps in a report. A browser handles this many easily.
pub const STEPS_MAX: u64 = 200_000;

/// Number of the last timeline lines that a report keeps. Of the earlier ones it keeps only the faults.
pub const STORY_MAX: usize = 5000;

const PAGE: &str = include_str!("assets/page.html");
const STYLE: &str = include_str!("assets/page.css");
const SCRIPTS: [&str; 8] = [
    include_str!("assets/run.js"),
    include_str!("assets/filter.js"),
    include_str!("assets/pen.js"),
    include_str!("assets/lanes.js"),
    include_str!("assets/arrows.js"),
    include_str!("assets/overview.js"),
    include_str!("assets/panel.js"),
    include_str!("assets/main.js"),
];
