//! Draws a recording as the HTML report: a lane for each node and each broker, on one time axis.

use std::collections::{BTreeMap, HashMap, VecDeque};

use chronon_broker::io::{self as broker, NodeRequest, RequestId};
use chronon_broker::recording::{Ending, Machine};
use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{GroupStatus, NodeEffect, NodeInput, Role};
use chronon_core::types::{ClientId, GroupId, NodeId, Protocol, RequestNumber};
use chronon_testbed::page::render::{STEPS_MAX, STORY_MAX};
use serde_json::{Value, json};

use super::files::Recording;
use super::player::End;
use super::replay::{Report, replay};
use super::step::{Event, Step};
use crate::report::html::sketch::ClusterSketch;
use crate::units::{in_words, plural};

/// Replays `recording` again and renders the page. `report` is the result of the first replay, and
/// `command` repeats it.
pub(crate) fn page<A: ChrApplication>(
    recording: &Recording,
    application: &A,
    report: &Report,
    command: &str,
) -> String {
    let of = |machine| {
        let files = recording.files.iter().filter(move |file| file.origin.machine == machine);
        files.map(|file| file.origin.node).collect::<SortedSet<NodeId>>()
    };
    let recorded = of(Machine::Node);
    let brokers = of(Machine::Broker);
    let peers = report.files.iter().flat_map(|file| &file.peers);
    let nodes: SortedSet<NodeId> = recorded.iter().chain(&brokers).chain(peers).copied().collect();
    let node_lanes = nodes.iter().map(|node| (Machine::Node, *node));
    let lanes: Vec<_> = node_lanes.chain(brokers.iter().map(|node| (Machine::Broker, *node))).collect();
    let left_out = report.steps().saturating_sub(STEPS_MAX);
    let mut painter = Painter {
        sketch: ClusterSketch::new(Vec::from_iter(nodes)),
        report,
        lanes: lanes.iter().copied().zip(0..).collect(),
        steps_to_skip: left_out,
        commands: BTreeMap::new(),
        senders: HashMap::new(),
        story: VecDeque::new(),
        story_left_out: 0,
    };
    replay(recording, application, &mut |event| painter.draw(event));
    let lane_facts = lanes.iter().map(|(machine, node)| {
        let is_node = *machine == Machine::Node;
        let note = if is_node && !recorded.contains(node) { " (no file)" } else { "" };
        json!({ "name": format!("{} {node}{note}", machine.name()), "node": is_node })
    });
    let failure = report.failure.as_ref().map(|failure| {
        let origin = &recording.files[failure.index].origin;
        let lane = painter.lanes[&(origin.machine, origin.node)];
        json!({ "word": failure.word(), "breaks": false, "lane": lane, "group": null, "what": failure.sentence() })
    });
    let cluster = format!("cluster {:x}", recording.files[0].origin.cluster.get());
    let started = chronon_text::format_time_ms((recording.epoch_ns() / 1_000_000) as i64);
    let facts = json!({
        "name": format!("recording of {cluster} from {started}"),
        "verdict": report.verdict(),
        "size": [plural(report.steps(), "step"), plural(recorded.len(), "node"), plural(brokers.len(), "broker")],
        "replay": command,
        "setup": plural(recording.files.len(), "file"),
        "steps": report.steps(),
        "left_out": left_out,
        "failure": failure,
        "lanes": lane_facts.collect::<Vec<_>>(),
        "groups": groups(report),
        "faults": [],
        "story": painter.story,
        "story_left_out": painter.story_left_out,
    });
    painter.sketch.page(report.end_ns, facts)
}

/// Lists the groups. The page opens with the first, so that is the one with the longest log.
fn groups(report: &Report) -> Vec<Value> {
    let replicas = || report.files.iter().flat_map(|file| &file.groups);
    let inits = || report.files.iter().flat_map(|file| &file.group_inits);
    let ids = replicas().map(|(status, _)| status.group).chain(inits().map(|init| init.group));
    let mut ids = Vec::from_iter(ids.collect::<SortedSet<GroupId>>());
    let longest = replicas().max_by_key(|(status, _)| status.head).map(|(status, _)| status.group);
    ids.order_by_key(|id| Some(*id) != longest);
    let describe = |id: &GroupId| {
        let kind = inits().find(|init| init.group == *id).map_or("application", |init| &init.kind);
        let protocol = replicas().find_map(|(status, protocol)| protocol.filter(|_| status.group == *id));
        json!({ "id": ClusterSketch::id_of(*id), "kind": kind, "consensus": protocol.map_or("not started", Protocol::name) })
    };
    // The page needs a group, even if no node has read its manifest.
    if ids.is_empty() { vec![describe(&GroupId::new(0))] } else { ids.iter().map(describe).collect() }
}

struct Painter<'a> {
    sketch: ClusterSketch,
    report: &'a Report,
    lanes: SortedMap<(Machine, NodeId), u32>,
    steps_to_skip: u64,
    /// The unanswered commands of each broker's lane.
    commands: BTreeMap<(u32, RequestId), CommandId>,
    /// The lane of the broker that owns each client session.
    senders: HashMap<u128, u32>,
    story: VecDeque<Value>,
    story_left_out: usize,
}

/// The identity of a command, by which its arrows are matched.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
struct CommandId {
    group: u32,
    client: u128,
    number: u64,
}

impl CommandId {
    fn of(group: GroupId, client: ClientId, number: RequestNumber) -> Self {
        Self { group: ClusterSketch::id_of(group), client: client.get(), number: number.get() }
    }
}

impl Painter<'_> {
    fn draw(&mut self, event: &Event<'_>) {
        let at = event.at;
        let origin = &event.file.origin;
        let file = &self.report.files[event.index];
        // A file that is still being written may have grown since the first replay.
        if event.number > file.steps {
            return;
        }
        let lane = self.lanes[&(origin.machine, origin.node)];
        self.sketch.is_skipping = self.steps_to_skip > 0;
        self.steps_to_skip = self.steps_to_skip.saturating_sub(1);
        match event.step {
            Step::Node(input, effects) => {
                if event.number == 1 {
                    let text = format!("node {} starts, with build {}", origin.node, origin.build);
                    self.sketch.start(at, lane, &text);
                    self.tell(at, None, text);
                }
                self.draw_node(event, input, effects);
            }
            Step::Broker(input, effects) => self.draw_broker(event, lane, input, effects),
        }
        if event.number == file.steps {
            self.draw_end(event, lane, &file.end);
        }
    }

    fn draw_node(&mut self, event: &Event<'_>, input: &NodeInput, effects: &[NodeEffect]) {
        let at = event.at;
        let node = event.file.origin.node;
        let elected = self.sketch.node_step(at, node, input, effects, (event.status)().as_ref());
        for GroupStatus { group, view, .. } in
            elected.into_iter().filter(|status| status.role == Role::Primary)
        {
            self.tell(at, Some(group), format!("node {node} leads group {group} in view {}", in_words(view)));
        }
        if let NodeInput::Client { request, .. } = input {
            let command = CommandId::of(request.group, request.command.client, request.command.number);
            self.sketch.receive(("ask", command));
        }
        for effect in effects {
            match effect {
                NodeEffect::Reply { reply, .. } if let Some(to) = self.senders.get(&reply.client.get()) => {
                    let command = CommandId::of(reply.group, reply.client, reply.number);
                    self.sketch.send(Some(*to), "reply", command.group, ("answer", command));
                }
                NodeEffect::Halt(reason) => self.tell(at, None, format!("node {node} halts: {reason}")),
                _ => {}
            }
        }
    }

    fn draw_broker(
        &mut self,
        event: &Event<'_>,
        lane: u32,
        input: &broker::Input,
        effects: &[broker::Effect],
    ) {
        let answered = match input {
            broker::Input::Reply { id, .. } => self.commands.remove(&(lane, *id)),
            _ => None,
        };
        let kind = match input {
            broker::Input::Call { request, .. } => request.name(),
            broker::Input::Reply { .. } if answered.is_some() => "hears",
            broker::Input::Reply { .. } => "query",
            broker::Input::Timeout => "timeout",
            broker::Input::Status(_) => "heartbeat",
            broker::Input::Cancel { .. } | broker::Input::Disconnected(_) => "cancel",
            broker::Input::Consumed { .. } => "consumed",
            broker::Input::Posted { .. } => "posted",
            broker::Input::History(_) => "history",
            broker::Input::Object { .. } => "object",
            broker::Input::Zone { .. } | broker::Input::ZoneTable(_) => "zone",
            broker::Input::Drain => "drain",
        };
        let texts = || (event.step.input_text(), event.step.effect_texts());
        self.sketch.other_step(event.at, lane, kind, answered.map_or(0, |command| command.group), texts);
        if let Some(command) = answered {
            self.sketch.receive(("answer", command));
            self.sketch.stops_waiting(event.at, lane, command.group);
        }
        for effect in effects {
            let broker::Effect::Send { id, to, request: NodeRequest::Command(request), .. } = effect else {
                continue;
            };
            let command = CommandId::of(request.group, request.command.client, request.command.number);
            // A session has one command in flight, so this one supersedes any that got no answer.
            let is_superseded =
                |_: &_, old: &mut CommandId| (old.group, old.client) == (command.group, command.client);
            for _ in self.commands.extract_if((lane, RequestId(0))..(lane, *id), is_superseded) {
                self.sketch.stops_waiting(event.at, lane, command.group);
            }
            self.commands.insert((lane, *id), command);
            self.senders.insert(command.client, lane);
            self.sketch.waits(event.at, lane, command.group);
            let to = self.lanes.get(&(Machine::Node, *to)).copied();
            self.sketch.send(to, "request", command.group, ("ask", command));
        }
    }

    fn draw_end(&mut self, event: &Event<'_>, lane: u32, end: &End) {
        let at = event.at;
        let name = event.file.machine_name();
        let (text, kind) = match end {
            End::NotReached => return,
            End::Recorded(Ending::Shutdown) => (format!("{name} stops"), Some("shutdown")),
            End::Cut { .. } => (format!("the recording of {name} breaks off"), Some("crash")),
            End::Recorded(_) | End::Unreadable(_) => (format!("the recording of {name} ends early"), None),
        };
        for (_, command) in self.commands.extract_if(.., |(of, _), _| *of == lane) {
            self.sketch.stops_waiting(at, lane, command.group);
        }
        let has_failed = self.report.failure.as_ref().is_some_and(|failure| failure.index == event.index);
        if event.file.origin.machine == Machine::Node && !has_failed {
            match kind {
                Some(kind) => self.sketch.stop(at, lane, kind, &text),
                None => self.sketch.lose_sight(at, lane),
            }
            self.tell(at, None, text);
        }
    }

    fn tell(&mut self, at: u64, group: Option<GroupId>, what: String) {
        if self.story.len() == STORY_MAX {
            self.story.pop_front();
            self.story_left_out += 1;
        }
        self.story.push_back(json!({ "at": at, "group": group.map(ClusterSketch::id_of), "what": what }));
    }
}
