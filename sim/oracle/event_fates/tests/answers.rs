//! Tests that a reply must match the log's outcome for some copy of the request.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::kernel::{Batch, Command, Executor, Outcome, Schema};
use chronon_core::node::{Answer, Limits, Timeouts};
use chronon_core::types::{
    ClientId, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, NoMarks, NodeId, Op,
    RequestNumber, SessionId, View,
};
use chronon_db::builtin::Builtin;
use chronon_db::events::{Due, EventsCommand, TopicConfig};

use super::{new_event, topic};
use crate::oracle::{EventFates, Observed, Oracle};
use crate::time::WorldTime;

const GROUP: GroupId = GroupId::new(1);

/// A group with room for one session, and its oracle.
struct Log {
    oracle: EventFates,
    executor: Executor<Builtin>,
    last: EntryHeader,
}

impl Log {
    fn new() -> Self {
        let nodes = [NodeId::new(1)];
        let kind = "events".to_owned();
        let voters = nodes.to_vec();
        let init = GroupInit {
            cluster: ClusterId::new(7),
            group: GROUP,
            kind,
            voters,
            sessions_max: 1,
            archive: None,
        };
        let mut log = Self {
            oracle: EventFates::default(),
            executor: Executor::new(Builtin, init.clone()),
            last: init.genesis(),
        };
        let limits = &Limits::default();
        let timeouts = &Timeouts::default();
        assert!(log.sees(&Observed::Begin { nodes: &nodes, groups: &[init], limits, timeouts }).is_empty());
        log
    }

    fn sees(&mut self, seen: &Observed<'_>) -> Vec<&'static str> {
        let mut found = Vec::new();
        self.oracle.observe(WorldTime::ZERO, seen, &mut found);
        found.iter().map(|violation| violation.invariant).collect()
    }

    /// Commits an entry with these commands. Returns the op and outcome of each.
    fn commits(&mut self, commands: &[&Command]) -> Vec<(Op, Outcome)> {
        let mut batch = Batch::default();
        commands.iter().for_each(|command| batch.push(command));
        self.applies(EntryKind::Commands, batch.finish())
    }

    fn applies(&mut self, kind: EntryKind, payload: Bytes) -> Vec<(Op, Outcome)> {
        let time = self.last.timestamp().next();
        let entry = Entry::next(&self.last, kind, View::new(1), time, payload);
        self.last = *entry.header();
        let mut executed = Vec::new();
        self.executor.apply(&entry, &mut executed, &mut NoMarks).expect("nothing panics");
        assert!(self.sees(&Observed::Applied { group: GROUP, entry: &entry }).is_empty());
        executed.into_iter().map(|done| (done.op, done.outcome)).collect()
    }

    fn hears(&mut self, command: &Command, (op, outcome): (Op, Outcome)) -> Vec<&'static str> {
        let answer = Answer::Committed { op, outcome };
        self.sees(&Observed::Return { operation: 1, process: 1, group: GROUP, command, answer: &answer })
    }
}

fn command(number: u64, body: &EventsCommand) -> Command {
    Command {
        client: ClientId::new(1),
        session: SessionId::new(1),
        number: RequestNumber::new(number),
        body: body.body(),
    }
}

#[test]
fn a_duplicate_request_executes_once_and_either_reply_is_accepted() {
    let mut log = Log::new();
    log.commits(&[&Command::register(ClientId::new(1))]);
    log.applies(EntryKind::Activation, codec::encode(&Schema(3)).into());
    let open = command(1, &EventsCommand::Open { topic: topic(), config: TopicConfig::default(), id: 1 });
    log.commits(&[&open]);
    let events = vec![new_event("a", Due::In(0), None)];
    let publish = command(2, &EventsCommand::Publish { topic: topic(), events });
    let answers = log.commits(&[&publish, &publish]);
    assert_eq!(answers[0], answers[1], "the duplicate gets the first answer");
    assert!(log.hears(&publish, answers[0].clone()).is_empty());

    // Another client takes the only session; a late copy is refused.
    log.commits(&[&Command::register(ClientId::new(2))]);
    let late = log.commits(&[&publish]);
    assert_eq!(late[0].1, Outcome::Evicted);
    assert!(log.hears(&publish, answers[0].clone()).is_empty());
    assert!(log.hears(&publish, late[0].clone()).is_empty());
    let mixed = (late[0].0, answers[0].1.clone());
    assert_eq!(log.hears(&publish, mixed), ["ReplyOnlyCommitted"], "that op gave another answer");
}
