//! Runs the driver of `RaftNode` as a guest of the testbed.
//!
//! The library blocks in its storage, and a guest cannot. So a call runs to its end at once, and the
//! guest then executes the recorded writes and syncs one by one. It holds the call's result and all
//! inputs back until they are done, as a blocked thread would.

mod application;
mod storage;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use chronon_core::consensus::GroupMessage;
use chronon_core::node::PeerMessage;
use chronon_core::types::NodeId;
use chronon_testbed::process::{
    self, Boot, Call, Effects, Input, Invariant, Log, Now, Process, Role, Settings, buggify,
};

use crate::driver::{INBOX_MESSAGES_MAX, Turn};
use crate::{PartitionInfo, RaftError, RaftRole};
use application::Application;
use storage::{DiskCall, DiskCalls, RecordingStorage};

struct Node {
    /// After an error, the process exits once its earlier writes have reached the disk.
    application: Result<Application, RaftError>,
    log: Log,
    disk_calls: DiskCalls,
    is_syncing: bool,
    /// The result of the turn whose disk calls are in progress.
    turn: Option<Turn>,
    inbox: VecDeque<(NodeId, PeerMessage)>,
    requests: VecDeque<(u64, Call)>,
}

impl Process for Node {
    type Message = PeerMessage;
    const NODES: &[u64] = &[3, 5];
    const OPTIONS: &[&str] = &["membership", "transfer", "full-disk", "corrupt-entry"];

    fn configure(settings: &mut Settings) {
        settings.faults.push("io_error");
        settings.aimed_faults = true;
        settings.requests = vec![150, 400, 1000];
        settings.marks = vec![
            "adds a learner",
            "promotes a learner",
            "removes a voter",
            "transfers leadership",
            "compacts",
            "installs a snapshot",
        ];
    }

    fn start(boot: &Boot<'_>) -> Self {
        let (log, records) = Log::recover(boot);
        let disk_calls = DiskCalls::default();
        let mut storage =
            RecordingStorage::recover(records, disk_calls.clone()).expect("the records are valid");
        // With three voters and one bad disk, every committed entry has another copy.
        if boot.id == 1 && !boot.has("membership") && buggify("corrupt-entry") {
            storage.corrupt_an_entry().expect("the entry's header stays valid");
        }
        Self {
            application: Application::open(boot, storage),
            log,
            disk_calls,
            is_syncing: false,
            turn: None,
            inbox: VecDeque::new(),
            requests: VecDeque::new(),
        }
    }

    fn started(&mut self, now: Now, effects: &mut Effects<PeerMessage>) {
        self.run(now, false, effects);
    }

    fn step(&mut self, now: Now, input: Input<PeerMessage>, effects: &mut Effects<PeerMessage>) {
        let is_timeout = matches!(input, Input::Timeout);
        match input {
            Input::Message(from, message) => {
                let is_admitted =
                    self.application.as_ref().is_ok_and(|application| application.peers.contains(&from));
                if is_admitted && self.inbox.len() < INBOX_MESSAGES_MAX {
                    self.inbox.push_back((NodeId::new(from), message));
                }
            }
            Input::Request(id, call) => self.requests.push_back((id, call)),
            Input::Synced(_) => self.is_syncing = false,
            // The cache may now hold records that the disk never gets.
            Input::SyncFailed(_) => return effects.crash(RESTART_DELAY),
            _ => {}
        }
        self.run(now, is_timeout, effects);
    }

    fn deadline(&self) -> Option<Duration> {
        self.application.as_ref().ok().filter(|_| !self.is_syncing).map(Application::deadline)
    }

    fn describe(message: &PeerMessage) -> String {
        match message {
            PeerMessage::Heartbeat(beat) => format!("{:?}", beat.groups[0]),
            PeerMessage::Group { body: GroupMessage::Raft(body), .. } => format!("{body:?}"),
            PeerMessage::Group { body: GroupMessage::Vsr(body), .. } => format!("{body:?}"),
            other => format!("{other:?}"),
        }
    }

    fn role(&self) -> Option<Role> {
        self.info().map(|info| match info.role {
            RaftRole::Leader => Role::Leader(info.term),
            RaftRole::Candidate => Role::Candidate(info.term),
            RaftRole::Follower | RaftRole::Learner | RaftRole::Outside => Role::Follower(info.term),
        })
    }

    fn state(&self) -> String {
        let Some(PartitionInfo { role, term, commit_index, last_index, voters, learners, .. }) = self.info()
        else {
            return String::new();
        };
        format!(
            "{role:?} in term {term}, commit {commit_index} of {last_index}, members {voters:?} {learners:?}"
        )
    }

    fn invariants() -> Vec<Invariant<Self>> {
        let mut leaders = BTreeMap::new();
        let one_leader = move |node: &Self, _: &[&Self]| {
            let Some(info) = node.info().filter(|info| info.role == RaftRole::Leader) else { return Ok(()) };
            match *leaders.entry(info.term).or_insert(info.node_id) {
                leader if leader == info.node_id => Ok(()),
                leader => Err(format!("node {leader} has led term {} too", info.term)),
            }
        };
        let mut longest = Vec::new();
        let agreement = move |node: &Self, _: &[&Self]| {
            let Ok(Application { writes, .. }) = &node.application else { return Ok(()) };
            longest.extend_from_slice(writes.get(longest.len()..).unwrap_or_default());
            if longest.starts_with(writes) {
                Ok(())
            } else {
                Err(format!("it applied {writes:?}, not {longest:?}"))
            }
        };
        vec![
            Invariant::new("OneLeader", "a term has at most one leader", one_leader),
            Invariant::new("Agreement", "all nodes apply the same writes in the same order", agreement),
        ]
    }

    /// Only members owe progress, so this takes the place of the testbed's check of every node.
    fn settled(nodes: &[&Self]) -> Result<(), String> {
        let leaders =
            nodes.iter().filter_map(|node| node.info()).filter(|info| info.role == RaftRole::Leader);
        let leader = leaders.max_by_key(|info| info.term).ok_or("no node leads")?;
        let application_of = |id: u64| {
            let node = nodes.iter().find(|node| node.info().is_some_and(|info| info.node_id == id));
            node.and_then(|node| node.application.as_ref().ok()).ok_or(format!("node {id} is down"))
        };
        for member in leader.voters.iter().chain(&leader.learners) {
            let application = application_of(*member)?;
            if application.writes != application_of(leader.node_id)?.writes {
                return Err(format!("node {member} lacks writes"));
            }
            if let Some(id) = application.reads.first() {
                return Err(format!("read {id} still waits on node {member}"));
            }
        }
        Ok(())
    }
}

impl Node {
    /// Runs the application's thread until it waits for the disk or has no work.
    fn run(&mut self, now: Now, mut is_due: bool, effects: &mut Effects<PeerMessage>) {
        while self.advance_disk(effects) {
            let application = match &mut self.application {
                Ok(application) => application,
                Err(RaftError::Io(error)) if error.kind() == io::ErrorKind::StorageFull => {
                    return effects.exit(RESTART_DELAY);
                }
                Err(error) => return effects.fail("library error", &error.to_string()),
            };
            if let Some(turn) = self.turn.take() {
                if let Err(error) = application.finish_turn(turn, effects) {
                    self.application = Err(error);
                }
                continue;
            }
            for (id, call) in self.requests.drain(..) {
                application.request(id, &call, effects);
            }
            if !std::mem::take(&mut is_due) && self.inbox.is_empty() {
                return;
            }
            match application.begin_turn(now.monotonic, self.inbox.drain(..)) {
                Ok(turn) => self.turn = Some(turn),
                Err(error) => self.application = Err(error),
            }
        }
    }

    /// Executes the recorded calls up to the next sync. Returns true if all are done.
    fn advance_disk(&mut self, effects: &mut Effects<PeerMessage>) -> bool {
        while !self.is_syncing {
            match self.disk_calls.borrow_mut().pop_front() {
                Some(DiskCall::Append(record)) => self.log.append(effects, &record),
                Some(DiskCall::Sync) => {
                    effects.sync(0);
                    self.is_syncing = true;
                }
                None => return true,
            }
        }
        false
    }

    fn info(&self) -> Option<&PartitionInfo> {
        self.application.as_ref().ok()?.info.as_ref()
    }
}

const RESTART_DELAY: Duration = Duration::from_millis(100);

/// `RAFT_GUEST` replaces the swarm with another command of the testbed, such as `explain 7`.
#[test]
fn the_driver_is_safe_under_faults_and_heals() {
    let seeds = if std::env::var_os("CHRONON_FULL").is_some() { 300 } else { 8 };
    let command = std::env::var("RAFT_GUEST").unwrap_or(format!("swarm --seeds {seeds} --jobs 1"));
    let arguments = command.split_whitespace().map(Into::into);
    assert_eq!(process::main_with::<Node>("raft-guest", arguments), ExitCode::SUCCESS);
}
