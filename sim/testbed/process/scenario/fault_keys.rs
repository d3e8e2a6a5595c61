//! The faults of a guest's scenario file.

use std::collections::BTreeSet;

use serde_json::json;

use super::{
    Action, Aim, Fault, Moment, NODES_MAX, RESET_NEEDS_ORDER, RoleKind, SPAN_MAX_NS, Scenario, name,
};
use crate::dialect::{
    Form, Item, Kind, Table, flag, moment, number, repetitions, share, signed_span, span, word,
};
use crate::process::settings::{Links, Settings};

/// A fault as a file states it. It may stand for several links and times.
#[derive(Clone)]
struct Row {
    fault: Fault,
    /// The senders and receivers of the links.
    links: Vec<[u64; 2]>,
    times: Vec<u64>,
}

/// A node, or whichever has a role.
#[derive(Clone, Copy, PartialEq)]
enum Target {
    Node(u64),
    Role(RoleKind),
}

/// The limits of a file's faults.
#[derive(Clone, Copy)]
struct Scope<'a> {
    nodes: u64,
    length_ns: u64,
    /// Those of the guest who reads the file.
    settings: Option<&'a Settings>,
}

pub(super) fn keys(table: &mut Table<'_>, scenario: &mut Scenario, settings: Option<&Settings>) {
    let scope = Scope { nodes: scenario.nodes, length_ns: scenario.length_ns, settings };
    let row = |fault| Row { fault, links: Vec::new(), times: Vec::new() };
    let kinds = KINDS.map(|(action, meaning)| {
        let blank = row(Fault { at_ns: 0, lasts_ns: 0, nodes: Vec::new(), action, aim: None });
        Kind { name: kind_of(&blank), meaning, blank }
    });
    let mut rows = Vec::from_iter(scenario.faults.drain(..).map(row));
    let mut count = 0;
    let keys = |table: &mut Table<'_>, row: &mut Row| scope.keys(table, row, &mut count);
    table.choices("fault", "the faults", &mut rows, &kinds, kind_of, keys).inline();
    for Row { fault, links, times } in rows {
        let targets =
            if links.is_empty() { vec![fault.nodes.clone()] } else { links.iter().map(Vec::from).collect() };
        for at_ns in times {
            scenario.faults.extend(targets.iter().map(|nodes| Fault {
                at_ns,
                nodes: nodes.clone(),
                ..fault.clone()
            }));
        }
    }
}

fn kind_of(row: &Row) -> &'static str {
    match row.fault.action {
        Action::Partition => "cut",
        Action::Stall => "disk_stall",
        Action::Delay => "clog",
        Action::Loss { .. } => "lossy",
        action => action.word(),
    }
}

impl Scope<'_> {
    /// `count` is the number of faults so far.
    fn keys(self, table: &mut Table<'_>, Row { fault, links, times }: &mut Row, count: &mut usize) {
        table.required("at", moment(self.length_ns), &mut fault.at_ns, "time of the fault");
        match fault.action {
            Action::Partition => self.partition(table, fault),
            Action::Cut if table.is_reading() && !table.has("to") && !table.has("one_way") => {
                self.partition(table, fault);
            }
            Action::Cut | Action::Delay | Action::Loss { .. } => *links = self.links(table, fault),
            Action::Repeat { .. } | Action::Reset => self.link(table, fault),
            _ => self.nodes(table, "node", fault),
        }
        self.parameters(table, fault);
        let mut every_ns = None;
        table.key("every", span(1..=SPAN_MAX_NS).optional(), &mut every_ns, "repeats it at this interval");
        if !table.is_sound() {
            return;
        }
        let all_times = repetitions(fault.at_ns, every_ns, self.length_ns);
        *count += all_times.len() * links.len().max(1);
        if *count > FAULTS_MAX {
            let what = format!("a scenario has at most {FAULTS_MAX} faults, with each link and repetition");
            return table.refuse("every", what);
        }
        *times = all_times.collect();
        if let Some(problem) = self.problem_of(fault.action) {
            table.refuse("", problem);
        }
    }

    fn parameters(self, table: &mut Table<'_>, fault: &mut Fault) {
        let lasting = || span(1..=SPAN_MAX_NS);
        match &mut fault.action {
            Action::Crash | Action::Kill | Action::Corrupt => {
                table.required("down", lasting(), &mut fault.lasts_ns, "time for which the node stays down");
            }
            Action::ClockJump { by_ns } => {
                table.required("by", signed_span(1..=SPAN_MAX_NS), by_ns, "size of the jump")
            }
            Action::Repeat { sent_ns, count } => {
                table.required(
                    "sent",
                    span(0..=fault.at_ns),
                    sent_ns,
                    "time of the first message that is repeated",
                );
                table.required("count", number(1..=REPEATS_MAX), count, "number of messages");
            }
            Action::Reset => {}
            action => {
                if let Action::Loss { percent } = action {
                    table.required(
                        "share",
                        whole_percent(),
                        percent,
                        "fraction of the messages lost, not a percent",
                    );
                }
                table.required("for", lasting(), &mut fault.lasts_ns, "duration");
            }
        }
    }

    fn problem_of(self, action: Action) -> Option<&'static str> {
        let settings = self.settings?;
        match action {
            Action::Reset if settings.links == Links::Unordered => Some(RESET_NEEDS_ORDER),
            Action::Repeat { .. } if settings.links == Links::Ordered => {
                Some("ordered links repeat no message; use `reset` instead of `repeat`")
            }
            // Only async guests have sockets, and they keep their data in files.
            Action::Corrupt if settings.has_sockets => {
                Some("`corrupt` does not reach the files of an async guest; write `crash`")
            }
            _ => None,
        }
    }

    /// A `cut` without `to` is one fault, which can be aimed.
    fn partition(self, table: &mut Table<'_>, fault: &mut Fault) {
        fault.action = Action::Partition;
        self.nodes(table, "from", fault);
    }

    /// States the nodes that a fault strikes, under the name `key`, and its aim.
    fn nodes(self, table: &mut Table<'_>, key: &'static str, fault: &mut Fault) {
        let Aim { mut role, moment, mut count } =
            fault.aim.take().unwrap_or(Aim { role: None, moment: None, count: 1 });
        let everybody = Vec::from_iter(1..=self.nodes);
        let mut targets = Vec::from_iter(fault.nodes.iter().copied().map(Target::Node));
        if fault.nodes == everybody
            && let Some(role) = role.take()
        {
            targets = vec![Target::Role(role)];
        }
        let (mut when, mut mark) = match moment {
            Some(Moment::Mark(name)) => (None, Some(name)),
            moment => (moment, None),
        };
        let single = self.target().map(|target| Ok(vec![target]), |targets: &Vec<Target>| targets[0]);
        let form =
            single.or_list(self.target().list("[1, 2]"), move |targets| key == "node" && targets.len() == 1);
        table.key(key, form.or(Vec::new()), &mut targets, "the nodes, or a role such as \"leader\"");
        let roles = word("role", RoleKind::ALL.map(|role| (role, role.word())));
        table.key("role", roles.optional(), &mut role, "strikes only a node that has this role");
        let moments = word("moment", Moment::BUILT_IN.iter().map(|moment| (moment.clone(), moment.word())));
        table.key("when", moments.optional(), &mut when, "waits for this moment");
        let marks = name("mark", self.settings.map(|settings| &settings.marks));
        table.key("mark", marks.optional(), &mut mark, "waits for this coverage mark");
        table.key(
            "count",
            number(1..=NODES_MAX as u32).or(1),
            &mut count,
            "number of nodes that an aimed fault strikes",
        );
        if !table.is_sound() {
            return;
        }
        if when.is_some() && mark.is_some() {
            return table.refuse("mark", "a fault has both `when` and `mark`; remove one");
        }
        if role.is_none()
            && let [Target::Role(target_role)] = targets[..]
        {
            role = Some(target_role);
            targets.clear();
        }
        let moment = when.or(mark.map(Moment::Mark));
        fault.aim = (role.is_some() || moment.is_some()).then_some(Aim { role, moment, count });
        if fault.aim.is_none() && table.has("count") {
            return table.refuse("count", "`count` needs `role`, `when` or `mark`; remove it");
        }
        let ids =
            targets.iter().map(|target| if let Target::Node(node) = target { Some(*node) } else { None });
        match ids.collect::<Option<Vec<u64>>>() {
            None => table
                .refuse(key, "a role stands alone; for a role among some nodes, list those and set `role`"),
            Some(nodes) if nodes.is_empty() && fault.aim.is_some() => fault.nodes = everybody,
            Some(nodes) => {
                check_distinct(table, key, &nodes);
                fault.nodes = nodes;
            }
        }
    }

    /// States the two sides of a fault of links, and returns the links that are read.
    fn links(self, table: &mut Table<'_>, fault: &Fault) -> Vec<[u64; 2]> {
        let side = || number(1..=self.nodes).list("[1, 2]");
        let mut from = Vec::from_iter(fault.nodes.first().copied());
        let mut to = fault.nodes.get(1).map(|node| vec![*node]);
        let mut is_one_way = to.is_some();
        table.required("from", side(), &mut from, "the nodes on one side");
        table.key("to", side().optional(), &mut to, "the nodes on the other side; by default all others");
        table.key("one_way", flag(), &mut is_one_way, "affects only messages that `from` sends");
        if !table.is_sound() {
            return Vec::new();
        }
        let to = to.unwrap_or_else(|| (1..=self.nodes).filter(|node| !from.contains(node)).collect());
        check_distinct(table, "from", &[from.clone(), to.clone()].concat());
        if from.is_empty() || to.is_empty() {
            table.refuse("from", "each side of a link needs a node");
        }
        if !table.is_sound() {
            return Vec::new();
        }
        let mut links = Vec::from_iter(from.iter().flat_map(|from| to.iter().map(|to| [*from, *to])));
        if !is_one_way {
            links.extend(links.clone().into_iter().map(|[from, to]| [to, from]));
        }
        links
    }

    fn link(self, table: &mut Table<'_>, fault: &mut Fault) {
        fault.nodes.resize(2, 0);
        table.required("from", number(1..=self.nodes), &mut fault.nodes[0], "the sender");
        table.required("to", number(1..=self.nodes), &mut fault.nodes[1], "the receiver");
        if table.is_sound() {
            check_distinct(table, "to", &fault.nodes);
        }
    }

    fn target<'a>(self) -> Form<'a, Target> {
        let nodes = self.nodes;
        let read = move |item: &Item| match item {
            Item::Integer(id) if (1..=i128::from(nodes)).contains(id) => Ok(Target::Node(*id as u64)),
            Item::Integer(id) => Err(format!("there is no node {id}; the nodes are 1 to {nodes}")),
            Item::Text(text) if let Some(role) = RoleKind::named(text) => Ok(Target::Role(role)),
            _ => Err("expected a node id, \"leader\", \"follower\" or \"candidate\"".to_owned()),
        };
        let write = |target: &Target| match target {
            Target::Node(node) => node.to_string(),
            Target::Role(role) => format!("\"{}\"", role.word()),
        };
        Form::new("1 or \"leader\"", json!({ "type": ["integer", "string"] }), read, write)
    }
}

fn check_distinct(table: &mut Table<'_>, key: &str, nodes: &[u64]) {
    if nodes.is_empty() || BTreeSet::from_iter(nodes).len() < nodes.len() {
        table.refuse(
            key,
            format!("the fault names the nodes {nodes:?}; name at least one in `{key}`, and none twice"),
        );
    }
}

fn whole_percent<'a>() -> Form<'a, u32> {
    let read = |ppm: u32| match ppm {
        1.. if ppm.is_multiple_of(10_000) => Ok(ppm / 10_000),
        _ => Err("a guest's links lose 0.01 to 1.0 of their messages, in steps of 0.01".to_owned()),
    };
    share().map(read, |percent| percent * 10_000)
}

const KINDS: [(Action, &str); 12] = [
    (Action::Crash, "the power fails"),
    (Action::Kill, "the process dies"),
    (Action::Corrupt, "a crash also flips a bit"),
    (Action::Pause, "a node stands still"),
    (Action::Stall, "a disk stands still"),
    (Action::IoError, "syncs fail"),
    (Action::ClockJump { by_ns: 0 }, "a wall clock jumps"),
    (Action::Cut, "a partition: links lose all messages"),
    (Action::Delay, "links delay their messages"),
    (Action::Loss { percent: 0 }, "links suffer a loss of some messages"),
    (Action::Repeat { sent_ns: 0, count: 0 }, "a link delivers old messages again"),
    (Action::Reset, "an ordered link breaks"),
];
const FAULTS_MAX: usize = 10_000;
const REPEATS_MAX: u32 = 1000;
