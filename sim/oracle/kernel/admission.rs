//! Checks that a node refuses requests exactly at its limits (`RefusalJustified`, `Bounded`),
//! prepares those that it admits (`QueueMoves`), and answers waiting queries neither early nor late
//! (`QueryTimely`).

use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::consensus::GroupMessage;
use chronon_core::kernel::{Attempt, FREEZE_PAUSE_MAX, FreezeId, FreezeRequest, Place, Report};
use chronon_core::node::{
    AdminRequest, Answer, Freshness, GroupStatus, Limits, NodeEffect, NodeInput, NodeStatus, PeerMessage,
    Phase, QueryAnswer, RepairRequest, Reply, Role, Route, Timeouts, WorkAnswer,
};
use chronon_core::types::{CLOCK_JUMP_MAX, ClientId, Entry, EntryKind, GroupId, NodeId, Op, RequestNumber};

use crate::oracle::decode::freezes::{asks_for_excerpts, freeze_request};
use crate::oracle::decode::journal;
use crate::oracle::decode::messages::Act;
use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks the admission of commands and the timeouts of queries.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct Admission {
    limits: Limits,
    timeouts: Timeouts,
    nodes: SmallMap<NodeId, Pending>,
    /// A query of one of these may wait for rows on disk, for `abdicate` at most.
    groups_with_runs: SortedSet<GroupId>,
    /// The input of the current step.
    input: Handled,
    /// The monotonic time of the current step.
    now: u64,
    refusals: u64,
    queries: u64,
    bounded: u64,
    moved: u64,
}

/// The requests that one process has not answered.
#[derive(Clone, Debug, Default)]
struct Pending {
    commands: SmallMap<GroupId, Admitted>,
    queries: Vec<Query>,
    /// Number of disk operations in flight.
    disk_ops: usize,
    /// The last admin request.
    order: Option<AdminRequest>,
    /// The pauses that backups have asked for, each with the time at which it ends by itself.
    pauses: Vec<(GroupId, FreezeId, u64)>,
}

/// The commands that a primary has admitted.
#[derive(Clone, Debug, Default)]
struct Admitted {
    /// The last unanswered request of each client, with the head of the log at its admission.
    last: SortedMap<ClientId, (RequestNumber, Op)>,
    /// An upper bound on the length of the queue: admissions minus replies.
    unanswered: u64,
    /// The head of the log at the last admission. The queue is not empty while that is the head.
    queued_at: Option<Op>,
    /// The first timeout at which the primary could have prepared an entry after that head.
    idle_since: Option<u64>,
    /// The size of each side effect that the primary has started, until the log has a result for it.
    started: SortedMap<Place, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Query {
    group: GroupId,
    id: (Route, u64),
    is_long_poll: bool,
    /// The monotonic time of its timeout.
    until: u64,
    /// The frozen state whose pause its answer ends.
    ends_pause: Option<FreezeId>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Handled {
    Command(Command),
    Query(Query),
    Timeout,
    #[default]
    Other,
}

#[derive(Clone, Copy, Debug)]
struct Command {
    group: GroupId,
    client: ClientId,
    number: RequestNumber,
    bytes: usize,
}

impl Oracle for Admission {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { limits, timeouts, .. } => (self.limits, self.timeouts) = (**limits, **timeouts),
            Observed::Start { node, .. } => self.nodes.insert(*node, Pending::default()),
            Observed::Input { node, now, input, .. } => {
                let pending = self.nodes.or_default(*node);
                match input {
                    NodeInput::Disk(_) => pending.disk_ops = pending.disk_ops.saturating_sub(1),
                    // A repeated order does not extend the leadership transfer that holds the queue back.
                    NodeInput::Order { order, .. } if pending.order.as_ref() == Some(order) => {}
                    NodeInput::Order { .. } | NodeInput::Leave => {
                        pending.order = if let NodeInput::Order { order, .. } = input {
                            Some(order.clone())
                        } else {
                            None
                        };
                        pending.commands.iter_mut().for_each(|(_, admitted)| admitted.idle_since = None);
                    }
                    NodeInput::Query { query, .. } => match freeze_request(query) {
                        Some(FreezeRequest::Take { id, pause }) => {
                            let until = now.monotonic.after(pause.min(FREEZE_PAUSE_MAX));
                            pending.pauses.push((query.group, id, until.as_nanos()));
                        }
                        Some(FreezeRequest::Release(id)) => pending.end_pause(query.group, id),
                        _ => {}
                    },
                    _ => {}
                }
                self.now = now.monotonic.as_nanos();
                self.input = self.handled(input);
            }
            Observed::Step { node, effects, status, changed } => {
                let disk_ops = effects.iter().filter(|effect| matches!(effect, NodeEffect::Disk(_))).count();
                self.nodes.or_default(*node).disk_ops += disk_ops;
                if status.phase != Phase::Running {
                    return;
                }
                let judged = self.step(*node, effects, status);
                found.extend(judged.err().map(|broken| broken.at(*node)));
                for own in changed.iter().filter(|own| own.role != Role::Primary) {
                    self.nodes.or_default(*node).commands.insert(own.group, Admitted::default());
                }
            }
            Observed::Applied { group, entry } => {
                self.groups_with_runs.extend(entry.header().changes_run().then_some(*group));
                self.forget_reported(*group, entry);
                found.extend(self.check_batch(entry).err().map(|broken| broken.of(*group)));
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Disk | Kind::Lost)
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.nodes.or_default(node).commands.retain(|other| other != group);
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["RefusalJustified", "QueueMoves", "QueryTimely"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("RefusalJustified", self.refusals);
        counts.add("QueueMoves", self.moved);
        counts.add("QueryTimely", self.queries);
        counts.add("Bounded", self.bounded);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl Pending {
    fn end_pause(&mut self, group: GroupId, id: FreezeId) {
        self.pauses.retain(|(paused, other, _)| (*paused, *other) != (group, id));
    }
}

impl Admission {
    fn handled(&self, input: &NodeInput) -> Handled {
        match input {
            NodeInput::Timeout => Handled::Timeout,
            NodeInput::Client { request, .. } => Handled::Command(Command {
                group: request.group,
                client: request.command.client,
                number: request.command.number,
                bytes: request.command.body.as_slice().len(),
            }),
            // It waits for the disk, as a lookup does, and takes no place in the queue of queries.
            NodeInput::Query { query, .. }
                if asks_for_excerpts(query) || RepairRequest::from_query(query).is_some() =>
            {
                Handled::Other
            }
            NodeInput::Query { route, query } => {
                let (is_long_poll, lasts) = match query.freshness {
                    Freshness::Awaited { patience } => (true, patience),
                    Freshness::Linearizable | Freshness::Stale => (false, self.timeouts.abdicate),
                };
                let until = self.now.saturating_add(lasts.as_nanos());
                let ends_pause = match freeze_request(query) {
                    Some(FreezeRequest::Confirm(id)) => Some(id),
                    _ => None,
                };
                Handled::Query(Query {
                    group: query.group,
                    id: (*route, query.number),
                    is_long_poll,
                    until,
                    ends_pause,
                })
            }
            _ => Handled::Other,
        }
    }

    fn step(&mut self, node: NodeId, effects: &[NodeEffect], status: &NodeStatus) -> Result<(), Violation> {
        if let Handled::Command(command) = self.input {
            let Some(own) = status.groups.iter().find(|own| own.group == command.group) else {
                return Ok(());
            };
            let answer = effects.iter().find_map(|effect| match effect {
                NodeEffect::Reply { reply, .. } => Some(&reply.answer),
                _ => None,
            });
            return self.command(node, command, answer, own).map_err(|broken| broken.of(own.group));
        }
        for effect in effects {
            match effect {
                NodeEffect::Reply { reply, .. } => self.replied(node, reply),
                NodeEffect::Execute { group, attempt } => self.started(node, *group, attempt),
                NodeEffect::Worked { group, answer: WorkAnswer::Granted(attempts), .. } => {
                    attempts.iter().for_each(|attempt| self.started(node, *group, attempt));
                }
                NodeEffect::Answer { route, number, answer } => {
                    self.answered(node, (*route, *number), answer)?
                }
                NodeEffect::Send { message: PeerMessage::Group { group, body }, .. } => {
                    self.check_pipeline(body).map_err(|broken| broken.of(*group))?;
                }
                _ => {}
            }
        }
        match self.input {
            Handled::Query(query) => {
                let is_its = |effect: &NodeEffect| match effect {
                    NodeEffect::Answer { route, number, .. } => (*route, *number) == query.id,
                    _ => false,
                };
                if effects.iter().any(is_its) { Ok(()) } else { self.hold(node, query) }
            }
            Handled::Timeout => {
                self.check_none_overdue(node).and_then(|()| self.check_queues_move(node, status))
            }
            Handled::Command(_) | Handled::Other => Ok(()),
        }
    }

    /// Checks the immediate `answer` to a command, or its admission if there is none.
    fn command(
        &mut self,
        node: NodeId,
        command: Command,
        answer: Option<&Answer>,
        own: &GroupStatus,
    ) -> Result<(), Violation> {
        let Limits { command_bytes_max, outbox_max, outbox_bytes_max, queue_requests_max, .. } = self.limits;
        let admitted = self.nodes.or_default(node).commands.or_default(command.group);
        let bytes = command.bytes;
        let is_too_long = command.bytes > command_bytes_max as usize;
        self.refusals += 1;
        if is_too_long != matches!(answer, Some(Answer::TooLong { .. })) {
            let what = format!(
                "expected a command to be refused as too long exactly above {command_bytes_max} bytes, but one of \
                 {bytes} bytes was {}",
                if is_too_long { "not" } else { "refused" }
            );
            return Err(Violation::new("RefusalJustified", what));
        }
        let outbox_bytes: u64 = admitted.started.values().sum();
        let is_outbox_full =
            own.side_effects >= u64::from(outbox_max) || outbox_bytes >= u64::from(outbox_bytes_max);
        let outbox = || {
            format!(
                "{} of at most {outbox_max} pending side effects, of which the started ones have {outbox_bytes} of at \
                 most {outbox_bytes_max} bytes",
                own.side_effects
            )
        };
        match answer {
            Some(Answer::Busy) if own.role == Role::Primary => {
                let has_unknown_sizes = own.side_effects > admitted.started.len() as u64;
                let may_be_full = admitted.unanswered >= u64::from(queue_requests_max);
                if may_be_full || is_outbox_full || has_unknown_sizes || own.keeps_too_much {
                    return Ok(());
                }
                let what = format!(
                    "expected the primary to admit a command, but it answered Busy with at most {} of \
                     {queue_requests_max} requests in its queue, and {}",
                    admitted.unanswered,
                    outbox()
                );
                Err(Violation::new("RefusalJustified", what))
            }
            None if admitted
                .last
                .get(&command.client)
                .is_none_or(|(number, _)| *number != command.number) =>
            {
                admitted.last.insert(command.client, (command.number, own.head));
                admitted.unanswered += 1;
                if admitted.queued_at.replace(own.head) != Some(own.head) {
                    admitted.idle_since = None;
                }
                if !is_outbox_full {
                    return Ok(());
                }
                let what = format!(
                    "expected a full outbox to admit no new command, but one was admitted with {}",
                    outbox()
                );
                Err(Violation::new("Bounded", what))
            }
            _ => Ok(()),
        }
    }

    fn started(&mut self, node: NodeId, group: GroupId, Attempt { place, side_effect, .. }: &Attempt) {
        let bytes = side_effect.target().len() + side_effect.body().as_slice().len();
        self.nodes.or_default(node).commands.or_default(group).started.insert(*place, bytes as u64);
    }

    fn forget_reported(&mut self, group: GroupId, entry: &Entry) {
        if entry.header().kind() != EntryKind::SideEffects {
            return;
        }
        let reports: Vec<Report> = codec::decode(entry.payload()).unwrap_or_default();
        for admitted in self.nodes.iter_mut().filter_map(|(_, pending)| pending.commands.get_mut(group)) {
            reports.iter().for_each(|report| _ = admitted.started.remove(&report.place));
        }
    }

    /// Checks that a primary with an empty pipeline and an idle disk leaves no command in its queue
    /// for longer than a leadership transfer may take, unless a backup has paused it. A primary whose committed entries
    /// wait for rows from its peers has until it must step down.
    fn check_queues_move(&mut self, node: NodeId, status: &NodeStatus) -> Result<(), Violation> {
        let most = 2 * self.timeouts.view_change.max(self.timeouts.heartbeat).as_nanos();
        let Pending { commands, disk_ops, pauses, .. } = self.nodes.or_default(node);
        pauses.retain(|(_, _, until)| self.now <= *until);
        for (group, admitted) in commands.iter_mut().filter(|(_, admitted)| admitted.queued_at.is_some()) {
            let Some(own) = status.groups.iter().find(|own| own.group == group) else { continue };
            self.moved += 1;
            if admitted.queued_at != Some(own.head) || own.role != Role::Primary || own.halted.is_some() {
                admitted.queued_at = None;
            } else if own.lacks_clock
                || own.ahead > CLOCK_JUMP_MAX
                || status.full
                || pauses.iter().any(|(paused, ..)| *paused == group)
            {
                admitted.idle_since = None;
            } else if *disk_ops == 0 && own.commit.covers(own.head) {
                let waited = self.now - *admitted.idle_since.get_or_insert(self.now);
                let awaits_rows = own.applied < own.head && self.groups_with_runs.contains(&group);
                let most = if awaits_rows { most + self.timeouts.abdicate.as_nanos() } else { most };
                if waited > most {
                    let what = format!(
                        "expected an idle primary to prepare a queued command within {most} ns, but it has not after \
                         {waited} ns"
                    );
                    return Err(Violation::new("QueueMoves", what).of(group));
                }
            }
        }
        Ok(())
    }

    fn replied(&mut self, node: NodeId, reply: &Reply) {
        let admitted = self.nodes.or_default(node).commands.or_default(reply.group);
        let last = admitted.last.get(&reply.client).filter(|(number, _)| *number == reply.number);
        let Some(&(_, head)) = last else { return };
        admitted.last.remove(&reply.client);
        // A halt empties the queue.
        admitted.queued_at.take_if(|_| matches!(reply.answer, Answer::Halted(_)));
        // An entry that was in the log before may answer a retry, which then stays in the queue.
        if !matches!(reply.answer, Answer::Committed { op, .. } if op <= head) {
            admitted.unanswered -= 1;
        }
    }

    /// Records a query that waits, and checks that there is room for it.
    fn hold(&mut self, node: NodeId, query: Query) -> Result<(), Violation> {
        let queries = &mut self.nodes.or_default(node).queries;
        queries.push(query);
        let most = self.limits.queue_requests_max as usize;
        if queries.iter().filter(|other| other.group == query.group).count() <= most {
            return Ok(());
        }
        let what = format!("expected at most {most} waiting queries, but the node holds one more");
        Err(Violation::new("Bounded", what).of(query.group))
    }

    fn answered(&mut self, node: NodeId, id: (Route, u64), answer: &QueryAnswer) -> Result<(), Violation> {
        let queries = &mut self.nodes.or_default(node).queries;
        let Some(place) = queries.iter().position(|query| query.id == id) else { return Ok(()) };
        let query = queries.swap_remove(place);
        self.queries += 1;
        if let Some(frozen) = query.ends_pause.filter(|_| matches!(answer, QueryAnswer::State { .. })) {
            self.nodes.or_default(node).end_pause(query.group, frozen);
        }
        let may_give_up = !query.is_long_poll || self.groups_with_runs.contains(&query.group);
        if *answer != QueryAnswer::Busy || may_give_up && self.now >= query.until {
            return Ok(());
        }
        let what = format!(
            "expected a waiting query to be given up only if it is linearizable and its timeout has passed, but \
             the node answered Busy {} ns before that timeout",
            query.until.saturating_sub(self.now)
        );
        Err(Violation::new("QueryTimely", what).of(query.group))
    }

    /// A node expires queries at its heartbeats, so it may be one interval late.
    fn check_none_overdue(&mut self, node: NodeId) -> Result<(), Violation> {
        let due = self.now.saturating_sub(self.timeouts.heartbeat.as_nanos());
        let queries = &self.nodes.or_default(node).queries;
        let reading_ns = self.timeouts.abdicate.as_nanos() + 2 * self.timeouts.heartbeat.as_nanos();
        let is_overdue = |query: &&Query| {
            let grace_ns = if self.groups_with_runs.contains(&query.group) { reading_ns } else { 0 };
            query.until.saturating_add(grace_ns) < due
        };
        let Some(query) = queries.iter().find(is_overdue) else { return Ok(()) };
        let what = format!(
            "expected a query to be answered within one heartbeat of its timeout, but it still waits {} ns after it",
            self.now - query.until
        );
        Err(Violation::new("QueryTimely", what).of(query.group))
    }

    fn check_pipeline(&self, message: &GroupMessage) -> Result<(), Violation> {
        let Act::Proposed { view, commit, entries: [.., entry] } = Act::of(message) else { return Ok(()) };
        let ahead = entry.op().above(commit);
        let most = self.limits.pipeline_entries_max;
        // A new view may start with a longer tail, which includes Raft's no-op.
        if ahead <= u64::from(most) || entry.header().view() != view || entry.header().is_noop() {
            return Ok(());
        }
        let what =
            format!("expected at most {most} uncommitted entries, but op {} makes it {ahead}", entry.op());
        Err(Violation::new("Bounded", what))
    }

    fn check_batch(&mut self, entry: &Entry) -> Result<(), Violation> {
        if entry.header().kind() != EntryKind::Commands {
            return Ok(());
        }
        self.bounded += 1;
        let count = journal::commands(entry.payload()).map_or(0, |commands| commands.len());
        let most = self.limits.batch_commands_max as usize;
        if count <= most {
            return Ok(());
        }
        let what = format!("expected at most {most} commands per entry, but op {} has {count}", entry.op());
        Err(Violation::new("Bounded", what))
    }
}
