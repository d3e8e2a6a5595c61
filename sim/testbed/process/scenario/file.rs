//! The keys of a guest's scenario files. Those that the simulator of Chronon also has mean the same there.

use std::collections::BTreeSet;

use super::{
    Fork, NODES_MAX, Profile, REQUEST_ID_MAX, Request, SPAN_MAX_NS, Scenario, fault_keys, former_dialect,
    name,
};
use crate::checker::Value;
use crate::dialect::{self, Form, Mistakes, Table, moment, number, seed, share, span, text};
use crate::env::net::NetModel;
use crate::process::io::Call;
use crate::process::settings::Links;
use crate::time::{MICROSECOND, MILLISECOND};

impl Scenario {
    /// Returns the text of a scenario file that describes the same run.
    pub fn to_toml(&self) -> String {
        let describe = |mut scenario| dialect::describe(&[], |table| keys(table, &mut scenario, None));
        // The defaults of the spans depend on the guest, so a file states them.
        describe(self.clone()).text(&describe(Self::quiet(0)))
    }

    pub(in crate::process) fn parse(profile: &Profile, text: &str) -> Result<Self, String> {
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("a scenario may have at most {FILE_BYTES_MAX} bytes"));
        }
        let mut scenario = Self::quiet(profile.settings.length.as_nanos() as u64);
        let entries = dialect::parse(text).map(former_dialect::convert).map_err(Mistakes::from);
        entries
            .and_then(|entries| {
                dialect::read(entries, &[], |table| keys(table, &mut scenario, Some(profile)))
            })
            .map_err(|mistakes| mistakes.show("", text))?;
        Ok(scenario)
    }

    /// Returns the defaults of a file. It has all nodes, so that a wrong count causes no further mistakes.
    fn quiet(length_ns: u64) -> Self {
        Self {
            seed: 0,
            nodes: NODES_MAX,
            length_ns,
            heal_ns: length_ns,
            timeout_ns: length_ns / 10,
            net: NetModel { delay_ns: MILLISECOND, loss_ppm: 0, duplicate_ppm: 0 },
            sync_ns: MILLISECOND,
            drift_ppm: 0,
            options: Vec::new(),
            ignored: Vec::new(),
            faults: Vec::new(),
            requests: Vec::new(),
            forks: Vec::new(),
            deaf_from_step: None,
        }
    }
}

/// `profile` is that of the guest who reads the file.
fn keys(table: &mut Table<'_>, scenario: &mut Scenario, profile: Option<&Profile>) {
    let phase = || span(MILLISECOND..=SPAN_MAX_NS);
    table.key("name", text().optional(), &mut None, "a title");
    table.key("seed", seed(), &mut scenario.seed, "the seed of all random draws").always();
    table.key("length", phase(), &mut scenario.length_ns, "duration of the fault phase");
    table.key("heal", phase(), &mut scenario.heal_ns, "time to recover after the fault phase");
    table.key("timeout", phase(), &mut scenario.timeout_ns, "time for which a client waits");
    let options = name("option", profile.map(|profile| &profile.settings.options)).list("[\"a\"]");
    table.key("options", options, &mut scenario.options, "the guest's options that are on");
    let invariants = name("invariant", profile.map(|profile| &profile.invariants)).list("[\"A\"]");
    table.key("ignore", invariants, &mut scenario.ignored, "invariants that are off");
    let links = profile.map(|profile| profile.settings.links);
    table
        .table("cluster", "nodes, disks, links and clocks", |table| cluster(table, scenario, links))
        .inline();
    fault_keys::keys(table, scenario, profile.map(|profile| &profile.settings));
    requests(table, scenario);
    forks(table, &mut scenario.forks);
}

fn cluster(table: &mut Table<'_>, scenario: &mut Scenario, links: Option<Links>) {
    let latency = || span(MICROSECOND..=SPAN_MAX_NS);
    let Scenario { nodes, net, sync_ns, drift_ppm, .. } = scenario;
    table.required("nodes", number(1..=NODES_MAX), nodes, "the number of nodes");
    table.key("delay", latency(), &mut net.delay_ns, "typical one-way network latency");
    table.key("loss", share(), &mut net.loss_ppm, "fraction of network messages lost");
    table.key("duplicate", share(), &mut net.duplicate_ppm, "fraction of network messages delivered twice");
    table.key("disk_barrier", latency(), sync_ns, "typical latency of a sync");
    table.key("drift_ppm", number(0..=500_000), drift_ppm, "maximum clock drift, in parts per million");
    if links == Some(Links::Ordered) && net.duplicate_ppm > 0 {
        table.refuse("duplicate", "ordered links duplicate no message; remove this key");
    }
}

fn requests(table: &mut Table<'_>, Scenario { requests, nodes, length_ns, .. }: &mut Scenario) {
    let blank = Request { id: 0, at_ns: 0, node: 0, call: Call::new("", Value::Null) };
    let mut ids = BTreeSet::new();
    let request = |table: &mut Table<'_>, request: &mut Request| {
        table.required("id", number(1..=REQUEST_ID_MAX), &mut request.id, "its number");
        table.required("at", moment(*length_ns), &mut request.at_ns, "the time at which it is sent");
        table.required("node", number(1..=*nodes), &mut request.node, "the node that gets it");
        table.required("call", text(), &mut request.call.name, "the name of the operation");
        table.key("value", json(), &mut request.call.value, "its argument, in JSON");
        table.key("key", text().optional(), &mut request.call.key, "the object that it is about");
        if table.is_sound() && !ids.insert(request.id) {
            table.refuse("id", format!("two requests have the id {}; give each its own", request.id));
        }
    };
    table.tables("request", "the requests of clients", requests, blank, request).inline();
}

fn forks(table: &mut Table<'_>, forks: &mut Vec<Fork>) {
    let mut last_step = 0;
    let fork = |table: &mut Table<'_>, fork: &mut Fork| {
        table.required("step", number(0..=u64::MAX), &mut fork.step, "the steps before it");
        table.required("branch", seed(), &mut fork.branch, "the random stream after it");
        if table.is_sound() && std::mem::replace(&mut last_step, fork.step) > fork.step {
            table.refuse("step", "this fork follows a later one; list forks in order");
        }
    };
    table.tables("fork", "switches to other random draws", forks, Fork { step: 0, branch: 0 }, fork).inline();
    if table.is_reading() && forks.len() > FORKS_MAX {
        table.refuse("fork", format!("a scenario has at most {FORKS_MAX} forks"));
    }
}

/// JSON in a string, because TOML has no null.
fn json<'a>() -> Form<'a, Value> {
    let read = |text: String| {
        value_of(serde_json::from_str(&text).map_err(|error| format!("`value` is not JSON: {error}"))?)
    };
    text().map(read, |value| json_of(value).to_string())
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

/// The size limit of a scenario file.
pub(in crate::process) const FILE_BYTES_MAX: u64 = 16 << 20;
const FORKS_MAX: usize = 1000;
