//! Reads and writes scenario files, which are TOML.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::Deserialize;
use toml::Spanned;

use super::aim::{Aim, Moment, RoleKind};
use super::fault::{Action, FAULT_WORDS, Fault};
use super::{
    Fork, NODES_MAX, Profile, REQUEST_ID_MAX, RESET_NEEDS_ORDER, Request, SPAN_MAX_NS, Scenario, one_of,
};
use crate::checker::Value;
use crate::env::net::NetModel;
use crate::process::io::Call;
use crate::process::settings::{Links, Settings};
use crate::time::{MICROSECOND, MILLISECOND};
use crate::units::{parse_seed, parse_span, show_span};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    /// A string, because TOML's integers have only 63 bits.
    seed: Option<String>,
    nodes: u64,
    length: Option<String>,
    heal: Option<String>,
    timeout: Option<String>,
    delay: Option<String>,
    sync: Option<String>,
    #[serde(default)]
    loss_ppm: u32,
    #[serde(default)]
    duplicate_ppm: u32,
    #[serde(default)]
    drift_ppm: u32,
    #[serde(default)]
    options: Vec<String>,
    #[serde(default)]
    ignore: Vec<String>,
    #[serde(default)]
    faults: Vec<Spanned<BTreeMap<String, FaultKeys>>>,
    #[serde(default)]
    requests: Vec<Spanned<RequestKeys>>,
    #[serde(default)]
    forks: Vec<Spanned<ForkKeys>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ForkKeys {
    step: u64,
    /// A string, like the seed.
    branch: String,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultKeys {
    at: String,
    #[serde(rename = "for")]
    lasts: Option<String>,
    nodes: Option<Vec<u64>>,
    from: Option<u64>,
    to: Option<u64>,
    percent: Option<u32>,
    sent: Option<String>,
    count: Option<u32>,
    by: Option<String>,
    role: Option<String>,
    when: Option<String>,
    mark: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestKeys {
    id: u64,
    at: String,
    node: u64,
    call: String,
    /// JSON, because TOML has no null.
    value: Option<String>,
    key: Option<String>,
}

impl Scenario {
    /// Returns the text of a scenario file that describes the same run.
    pub fn to_toml(&self) -> String {
        let lines = |lines: Vec<String>| lines.iter().map(|line| format!("  {line},\n")).collect::<String>();
        let names = |names: &[String]| names.iter().map(|name| string(name)).collect::<Vec<_>>().join(", ");
        let settings = [
            ("seed", string(&self.seed.to_string())),
            ("nodes", self.nodes.to_string()),
            ("length", span(self.length_ns)),
            ("heal", span(self.heal_ns)),
            ("timeout", span(self.timeout_ns)),
            ("delay", span(self.net.delay_ns)),
            ("sync", span(self.sync_ns)),
            ("loss_ppm", self.net.loss_ppm.to_string()),
            ("duplicate_ppm", self.net.duplicate_ppm.to_string()),
            ("drift_ppm", self.drift_ppm.to_string()),
            ("options", format!("[{}]", names(&self.options))),
            ("ignore", format!("[{}]", names(&self.ignored))),
            ("faults", format!("[\n{}]", lines(self.faults.iter().map(fault_line).collect()))),
            ("requests", format!("[\n{}]", lines(self.requests.iter().map(request_line).collect()))),
            ("forks", format!("[\n{}]", lines(self.forks.iter().map(fork_line).collect()))),
        ];
        let is_default = |value: &str| matches!(value, "0" | "[]" | "[\n]");
        let stated = settings.iter().filter(|(_, value)| !is_default(value));
        stated.map(|(key, value)| format!("{key} = {value}\n")).collect()
    }

    pub(in crate::process) fn parse(profile: &Profile, text: &str) -> Result<Self, String> {
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("a scenario may have at most {FILE_BYTES_MAX} bytes"));
        }
        let file: File = toml::from_str(text).map_err(|error| error.to_string().trim_end().to_owned())?;
        let mut scenario = file.settings(profile)?;
        let at_line = |offset: usize, error: String| {
            format!("line {}: {error}", text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1)
        };
        within("the number of faults", file.faults.len(), 0..=FAULTS_MAX)?;
        for keys in &file.faults {
            let fault = scenario
                .fault(&profile.settings, keys.get_ref())
                .map_err(|error| at_line(keys.span().start, error))?;
            scenario.faults.push(fault);
        }
        let mut ids = BTreeSet::new();
        for keys in &file.requests {
            let located = |error| at_line(keys.span().start, error);
            let request = scenario.request(keys.get_ref()).map_err(located)?;
            if !ids.insert(request.id) {
                return Err(located(format!("two requests have the id {}; give each its own", request.id)));
            }
            scenario.requests.push(request);
        }
        within("the number of forks", file.forks.len(), 0..=FORKS_MAX)?;
        for keys in &file.forks {
            let fork =
                scenario.next_fork(keys.get_ref()).map_err(|error| at_line(keys.span().start, error))?;
            scenario.forks.push(fork);
        }
        Ok(scenario)
    }

    fn next_fork(&self, keys: &ForkKeys) -> Result<Fork, String> {
        if self.forks.last().is_some_and(|previous| previous.step > keys.step) {
            return Err(format!("the fork at step {} follows a later one; list forks in order", keys.step));
        }
        Ok(Fork { step: keys.step, branch: parse_seed(&keys.branch)? })
    }

    fn fault(&self, settings: &Settings, table: &BTreeMap<String, FaultKeys>) -> Result<Fault, String> {
        let (Some((word, keys)), 1) = (table.first_key_value(), table.len()) else {
            return Err(
                "a fault has one kind, as in { crash = { at = \"1s\", nodes = [1], for = \"2s\" } }".into()
            );
        };
        one_of("fault", word, &FAULT_WORDS)?;
        let mut keys = keys.clone();
        let action = match Action::named(word).expect("every listed word names an action") {
            Action::Reset if settings.links == Links::Unordered => return Err(RESET_NEEDS_ORDER.to_owned()),
            Action::Repeat { .. } if settings.links == Links::Ordered => {
                return Err("ordered links repeat no message; use `reset` instead of `repeat`".to_owned());
            }
            // Only async guests have sockets, and they keep their data in files.
            Action::Corrupt if settings.has_sockets => {
                return Err("`corrupt` does not reach the files of an async guest; write `crash`".to_owned());
            }
            Action::Loss { .. } => Action::Loss {
                percent: within("percent", take(word, "percent", &mut keys.percent)?, 1..=100)?,
            },
            Action::Repeat { .. } => Action::Repeat {
                sent_ns: span_in("sent", &take(word, "sent", &mut keys.sent)?, 0..=self.start(&keys.at)?)?,
                count: within("count", take(word, "count", &mut keys.count)?, 1..=REPEATS_MAX)?,
            },
            Action::ClockJump { .. } => {
                let by = take(word, "by", &mut keys.by)?;
                let (sign, by) = by.strip_prefix('-').map_or((1, by.as_str()), |by| (-1, by));
                Action::ClockJump { by_ns: sign * span_in("by", by, 1..=SPAN_MAX_NS)? as i64 }
            }
            plain => plain,
        };
        let aim = if action.is_on_link() { None } else { keys.take_aim(&settings.marks)? };
        let nodes = if action.is_on_link() {
            vec![take(word, "from", &mut keys.from)?, take(word, "to", &mut keys.to)?]
        } else if aim.is_some() && keys.nodes.is_none() {
            (1..=self.nodes).collect()
        } else {
            take(word, "nodes", &mut keys.nodes)?
        };
        nodes.iter().try_for_each(|node| within("a node", *node, 1..=self.nodes).map(drop))?;
        if nodes.is_empty() || nodes.iter().collect::<BTreeSet<_>>().len() < nodes.len() {
            return Err(format!("`{word}` names the nodes {nodes:?}; name at least one, and none twice"));
        }
        let lasts = action.lasts().then(|| take(word, "for", &mut keys.lasts)).transpose()?;
        let lasts_ns = lasts.map_or(Ok(0), |lasts| span_in("for", &lasts, 1..=SPAN_MAX_NS))?;
        if let Some(key) = keys.unused() {
            return Err(format!("`{word}` takes no `{key}`; remove it"));
        }
        Ok(Fault { at_ns: self.start(&keys.at)?, lasts_ns, nodes, action, aim })
    }

    fn request(&self, keys: &RequestKeys) -> Result<Request, String> {
        let value = keys.value.as_deref().map_or(Ok(Value::Null), |text| {
            let json = serde_json::from_str(text).map_err(|error| format!("`value` is not JSON: {error}"))?;
            value_of(json)
        })?;
        Ok(Request {
            id: within("id", keys.id, 1..=REQUEST_ID_MAX)?,
            at_ns: self.start(&keys.at)?,
            node: within("node", keys.node, 1..=self.nodes)?,
            call: Call { name: keys.call.clone(), value, key: keys.key.clone() },
        })
    }

    /// Parses a time within the fault phase.
    fn start(&self, at: &str) -> Result<u64, String> {
        let at_ns = span_in("at", at, 0..=SPAN_MAX_NS)?;
        if at_ns >= self.length_ns {
            return Err(format!("`at` is {at}; it must be before `length`, {}", show_span(self.length_ns)));
        }
        Ok(at_ns)
    }
}

impl File {
    /// Returns the scenario without its faults and requests.
    fn settings(&self, profile: &Profile) -> Result<Scenario, String> {
        self.options.iter().try_for_each(|name| one_of("option", name, &profile.settings.options))?;
        self.ignore.iter().try_for_each(|name| one_of("invariant", name, &profile.invariants))?;
        if profile.settings.links == Links::Ordered && self.duplicate_ppm > 0 {
            return Err("ordered links duplicate no message; remove `duplicate_ppm`".to_owned());
        }
        let usual_ns = profile.settings.length.as_nanos() as u64;
        let span = |key, text: &Option<String>, default_ns, least_ns| {
            text.as_deref().map_or(Ok(default_ns), |text| span_in(key, text, least_ns..=SPAN_MAX_NS))
        };
        Ok(Scenario {
            seed: self.seed.as_deref().map_or(Ok(0), parse_seed)?,
            nodes: within("nodes", self.nodes, 1..=NODES_MAX)?,
            length_ns: span("length", &self.length, usual_ns, MILLISECOND)?,
            heal_ns: span("heal", &self.heal, usual_ns, MILLISECOND)?,
            timeout_ns: span("timeout", &self.timeout, usual_ns / 10, MILLISECOND)?,
            net: NetModel {
                delay_ns: span("delay", &self.delay, MILLISECOND, MICROSECOND)?,
                loss_ppm: within("loss_ppm", self.loss_ppm, 0..=1_000_000)?,
                duplicate_ppm: within("duplicate_ppm", self.duplicate_ppm, 0..=1_000_000)?,
            },
            sync_ns: span("sync", &self.sync, MILLISECOND, MICROSECOND)?,
            drift_ppm: within("drift_ppm", self.drift_ppm, 0..=500_000)?,
            options: self.options.clone(),
            ignored: self.ignore.clone(),
            faults: Vec::new(),
            requests: Vec::new(),
            forks: Vec::new(),
            deaf_from_step: None,
        })
    }
}

impl FaultKeys {
    fn take_aim(&mut self, marks: &[&str]) -> Result<Option<Aim>, String> {
        let role = self.role.take().map(|word| choose("role", &word, &RoleKind::ALL, |role| role.word()));
        let role = role.transpose()?;
        let moment = match (self.when.take(), self.mark.take()) {
            (Some(_), Some(_)) => return Err("a fault has both `when` and `mark`; remove one".to_owned()),
            (Some(word), None) => Some(choose("moment", &word, &Moment::BUILT_IN, Moment::word)?),
            (None, Some(name)) => {
                one_of("mark", &name, marks)?;
                Some(Moment::Mark(name))
            }
            (None, None) if role.is_none() => return Ok(None),
            (None, None) => None,
        };
        let count = within("count", self.count.take().unwrap_or(1), 1..=NODES_MAX as u32)?;
        Ok(Some(Aim { role, moment, count }))
    }

    /// Returns a key that the fault's kind has not taken.
    fn unused(&self) -> Option<&'static str> {
        let given = [
            ("for", self.lasts.is_some()),
            ("nodes", self.nodes.is_some()),
            ("from", self.from.is_some()),
            ("to", self.to.is_some()),
            ("percent", self.percent.is_some()),
            ("sent", self.sent.is_some()),
            ("count", self.count.is_some()),
            ("by", self.by.is_some()),
            ("role", self.role.is_some()),
            ("when", self.when.is_some()),
            ("mark", self.mark.is_some()),
        ];
        given.into_iter().find_map(|(key, is_given)| is_given.then_some(key))
    }
}

/// Returns the one of the `choices` that has the name `word`.
fn choose<T: Clone>(noun: &str, word: &str, choices: &[T], name: fn(&T) -> &str) -> Result<T, String> {
    one_of(noun, word, &choices.iter().map(name).collect::<Vec<_>>())?;
    Ok(choices.iter().find(|choice| name(choice) == word).expect("the word is known").clone())
}

fn take<T>(word: &str, key: &str, value: &mut Option<T>) -> Result<T, String> {
    value.take().ok_or_else(|| format!("`{word}` needs the key `{key}`"))
}

pub(crate) fn within<T: PartialOrd + std::fmt::Display>(
    key: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    if range.contains(&value) {
        return Ok(value);
    }
    Err(format!("{key} is {value}; {} to {} are allowed", range.start(), range.end()))
}

fn span_in(key: &str, text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let ns = parse_span(text).map_err(|error| format!("`{key}`: {error}"))?;
    if range.contains(&ns) {
        return Ok(ns);
    }
    Err(format!(
        "`{key}` is {text}; {} to {} are allowed",
        show_span(*range.start()),
        show_span(*range.end())
    ))
}

fn value_of(json: serde_json::Value) -> Result<Value, String> {
    use serde_json::Value as Json;
    Ok(match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(flag),
        Json::Number(number) => {
            Value::Int(number.as_i64().ok_or_else(|| format!("{number} is not a signed 64-bit integer"))?)
        }
        Json::String(text) => Value::Text(text),
        Json::Array(items) => Value::List(items.into_iter().map(value_of).collect::<Result<_, _>>()?),
        Json::Object(members) => {
            let members = members.into_iter().map(|(name, member)| Ok((name, value_of(member)?)));
            Value::Map(members.collect::<Result<_, String>>()?)
        }
    })
}

fn json_of(value: &Value) -> serde_json::Value {
    match value {
        Value::Null => serde_json::Value::Null,
        Value::Bool(flag) => (*flag).into(),
        Value::Int(number) => (*number).into(),
        Value::Text(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(json_of).collect(),
        Value::Map(members) => members.iter().map(|(name, member)| (name.clone(), json_of(member))).collect(),
    }
}

fn fault_line(fault: &Fault) -> String {
    let Fault { at_ns, lasts_ns, nodes, action, aim } = fault;
    let mut keys = vec![format!("at = {}", span(*at_ns))];
    keys.push(match nodes[..] {
        [from, to] if action.is_on_link() => format!("from = {from}, to = {to}"),
        _ => format!("nodes = {nodes:?}"),
    });
    if let Some(Aim { role, moment, count }) = aim {
        keys.extend(role.map(|role| format!("role = {}", string(role.word()))));
        keys.extend(moment.as_ref().map(|moment| match moment {
            Moment::Mark(name) => format!("mark = {}", string(name)),
            _ => format!("when = {}", string(moment.word())),
        }));
        keys.extend((*count > 1).then(|| format!("count = {count}")));
    }
    match *action {
        Action::Loss { percent } => keys.push(format!("percent = {percent}")),
        Action::Repeat { sent_ns, count } => keys.push(format!("sent = {}, count = {count}", span(sent_ns))),
        Action::ClockJump { by_ns } => {
            let sign = if by_ns < 0 { "-" } else { "" };
            keys.push(format!("by = \"{sign}{}\"", show_span(by_ns.unsigned_abs())));
        }
        _ => {}
    }
    keys.extend(action.lasts().then(|| format!("for = {}", span(*lasts_ns))));
    format!("{{ {} = {{ {} }} }}", action.word(), keys.join(", "))
}

fn fork_line(fork: &Fork) -> String {
    format!("{{ step = {}, branch = \"{}\" }}", fork.step, fork.branch)
}

fn request_line(request: &Request) -> String {
    let Request { id, at_ns, node, call } = request;
    let mut line =
        format!("{{ id = {id}, at = {}, node = {node}, call = {}", span(*at_ns), string(&call.name));
    if call.value != Value::Null {
        line += &format!(", value = {}", string(&json_of(&call.value).to_string()));
    }
    if let Some(key) = &call.key {
        line += &format!(", key = {}", string(key));
    }
    line + " }"
}

fn span(ns: u64) -> String {
    string(&show_span(ns))
}

fn string(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// The size limit of a scenario file.
pub(in crate::process) const FILE_BYTES_MAX: u64 = 16 << 20;
const FAULTS_MAX: usize = 10_000;
const FORKS_MAX: usize = 1000;
const REPEATS_MAX: u32 = 1000;
