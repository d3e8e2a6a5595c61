//! JUnit XML for CI systems: one test case for each run.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use super::record::{Failed, RunRecord};
use crate::exit::CauseKey;
use crate::units::plural;

/// The test cases of a report. Runs beyond the limits are only counted.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Junit {
    cases: Vec<Case>,
    passed: u64,
    failed: u64,
    /// The number of failing runs without a case, by cause.
    unlisted: BTreeMap<CauseKey, u64>,
    wall: Duration,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Case {
    seed: u64,
    name: String,
    wall: Duration,
    outcome: Outcome,
    notes: Vec<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Outcome {
    Passed,
    Failed { key: CauseKey, message: String, text: String },
    Skipped(String),
    Incomplete(String),
}

impl Junit {
    /// Checks before the first run that the report can be written, and does not replace one of `inputs`.
    /// Until [`Self::write`], the file reports an error, so that a killed job does not look like a pass.
    pub fn prepare(path: &Path, program: &str, inputs: &[impl AsRef<Path>]) -> Result<(), String> {
        let resolved = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path));
        if let Ok(place) = resolved(path)
            && inputs.iter().any(|input| resolved(input.as_ref()).is_ok_and(|input| input == place))
        {
            return Err(format!(
                "--junit {}: the command already uses this file; choose another",
                path.display()
            ));
        }
        Self::default().write(path, program, Some("the command ended before it had a verdict"))
    }

    pub fn add(&mut self, record: &impl RunRecord) {
        self.add_case(record, record.failed());
    }

    pub(super) fn add_case(&mut self, record: &impl RunRecord, failed: Option<Failed>) {
        self.wall = self.wall.saturating_add(record.wall());
        let (count, limit) = match failed {
            Some(_) => (&mut self.failed, FAILED_MAX),
            None => (&mut self.passed, PASSED_MAX),
        };
        *count += 1;
        if *count > limit {
            if let Some(failed) = failed {
                *self.unlisted.entry(failed.key).or_default() += 1;
            }
            return;
        }
        let outcome = failed.map_or(Outcome::Passed, |Failed { key, cause, replay, verdict }| {
            let text = verdict.unwrap_or_else(|| format!("{cause}\nreplay: {replay}"));
            Outcome::Failed { key, message: cause, text }
        });
        self.cases.push(Case {
            seed: record.seed(),
            name: record.title(),
            wall: record.wall(),
            outcome,
            notes: record.notes(),
        });
    }

    /// Turns the failures for which `reason` has a text into skipped cases.
    pub fn excuse(&mut self, reason: impl Fn(&CauseKey) -> Option<String>) {
        self.unlisted.retain(|key, _| reason(key).is_none());
        for case in &mut self.cases {
            if let Outcome::Failed { key, .. } = &case.outcome
                && let Some(reason) = reason(key)
            {
                case.outcome = Outcome::Skipped(format!("known failure, {}: {reason}", key.title()));
            }
        }
    }

    /// Writes the report, and creates its directory. `incomplete` says why runs are missing, if any are.
    pub fn write(&self, path: &Path, program: &str, incomplete: Option<&str>) -> Result<(), String> {
        let refuse = |error| format!("cannot write the JUnit report {}: {error}", path.display());
        fs::create_dir_all(path.parent().unwrap_or(Path::new("."))).map_err(refuse)?;
        fs::write(path, self.to_xml(program, incomplete)).map_err(refuse)
    }

    fn all_cases(&self, incomplete: Option<&str>) -> Vec<Case> {
        let mut cases = self.cases.clone();
        cases.sort_by_key(|case| case.seed);
        let mut add = |name: String, outcome| {
            cases.push(Case { seed: 0, name, wall: Duration::ZERO, outcome, notes: Vec::new() })
        };
        if self.passed > PASSED_MAX {
            add(plural(self.passed - PASSED_MAX, "more passing run"), Outcome::Passed);
        }
        for (key, count) in &self.unlisted {
            let message = format!("{} with {}", plural(count, "more failing run"), key.title());
            add(message.clone(), Outcome::Failed { key: key.clone(), message, text: String::new() });
        }
        if let Some(reason) = incomplete.or(self.cases.is_empty().then_some("nothing was run")) {
            add("all runs have a result".to_owned(), Outcome::Incomplete(reason.to_owned()));
        }
        cases
    }

    fn to_xml(&self, program: &str, incomplete: Option<&str>) -> String {
        let cases = self.all_cases(incomplete);
        let suite = escaped(program);
        let totals = format!(
            r#"name="{suite}" tests="{}" failures="{}" errors="{}" time="{:.3}""#,
            cases.len(),
            cases.iter().filter(|case| matches!(case.outcome, Outcome::Failed { .. })).count(),
            cases.iter().filter(|case| matches!(case.outcome, Outcome::Incomplete(_))).count(),
            self.wall.as_secs_f64(),
        );
        let mut xml = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n".to_owned();
        xml += &format!("<testsuites {totals}>\n  <testsuite {totals}>\n");
        for case in &cases {
            let mut body = match &case.outcome {
                Outcome::Passed => String::new(),
                Outcome::Skipped(reason) => format!(r#"<skipped message="{}"/>"#, escaped(reason)),
                Outcome::Failed { key, message, text } => format!(
                    r#"<failure type="{}" message="{}">{}</failure>"#,
                    escaped(&key.kind),
                    escaped(message),
                    escaped(text)
                ),
                Outcome::Incomplete(reason) => {
                    format!(r#"<error type="incomplete" message="{}"/>"#, escaped(reason))
                }
            };
            if !case.notes.is_empty() {
                body += &format!("<system-out>{}</system-out>", escaped(&case.notes.join("\n")));
            }
            xml += &format!(
                "    <testcase classname=\"{suite}\" name=\"{}\" time=\"{:.3}\">{body}</testcase>\n",
                escaped(&case.name),
                case.wall.as_secs_f64()
            );
        }
        xml + "  </testsuite>\n</testsuites>\n"
    }
}

/// Escapes text for an element or attribute. Characters that XML 1.0 cannot hold are spelt out.
fn escaped(text: &str) -> String {
    let mut xml = String::new();
    for character in text.chars() {
        match character {
            '&' => xml += "&amp;",
            '<' => xml += "&lt;",
            '>' => xml += "&gt;",
            '"' => xml += "&quot;",
            '\n' | '\t' => xml.push(character),
            '\0'..' ' | '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}' => {
                xml.extend(character.escape_default())
            }
            _ => xml.push(character),
        }
    }
    xml
}

/// The most passing runs that get a test case of their own.
const PASSED_MAX: u64 = 10_000;
/// The most failing runs that do.
const FAILED_MAX: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::{Junit, escaped};

    #[test]
    fn text_cannot_become_markup() {
        assert_eq!(
            escaped("<a b=\"&\">]]>\0\u{ffff}é"),
            r"&lt;a b=&quot;&amp;&quot;&gt;]]&gt;\u{0}\u{ffff}é"
        );
    }

    #[test]
    fn a_report_without_runs_is_no_pass() {
        assert!(Junit::default().to_xml("node", None).contains(r#"tests="1" failures="0" errors="1""#));
    }
}
