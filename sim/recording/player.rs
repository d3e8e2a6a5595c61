//! Replays one file, step by step.

use std::panic::{self, AssertUnwindSafe};

use chronon_broker::Broker;
use chronon_broker::io::Input as BrokerIo;
use chronon_broker::recording::{self, BrokerInput, EffectDigest, Ending, Machine, Record};
use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::{ChrApplication, Guard};
use chronon_core::node::{GroupStatus, Node, NodeInput, NodeStatus};
use chronon_core::types::{GroupInit, NodeId, Now, Protocol};

use super::files::{Reader, RecordingFile};
use super::step::Step;
use crate::panics;
use crate::record::marks::MarkCounts;

/// The result of replaying one file.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileReport {
    /// The steps that ran.
    pub(crate) steps: u64,
    /// The steps whose effects matched the recording.
    pub(crate) matched: u64,
    /// The digest of the effects of the matched steps.
    pub(crate) digest: u64,
    pub(crate) end: End,
    /// The node's replicas after the last step.
    pub(crate) groups: Vec<(GroupStatus, Option<Protocol>)>,
    /// The groups of the broker's configuration.
    pub(crate) group_inits: Vec<GroupInit>,
    /// The senders of the node's messages.
    pub(crate) peers: SortedSet<NodeId>,
    /// The recorded version of the time zone table, if the broker has loaded a zone.
    pub(crate) zone_table: Option<String>,
}

/// The way in which the replay of a file ended.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) enum End {
    /// The replay stopped earlier, at a failure.
    #[default]
    NotReached,
    Recorded(Ending),
    /// The file has no last record: the process was killed, or is still running.
    Cut {
        torn_bytes: usize,
    },
    /// The rest of the file cannot be read, for this reason.
    Unreadable(String),
}

/// A step that ends the replay.
#[derive(Clone, Debug)]
pub(crate) enum Mismatch {
    /// The effects differ from the recorded ones.
    Effects { recorded: u64, replayed: u64 },
    /// The step panicked, although the recorded one finished.
    NewPanic(String),
    /// The step panicked, and the recording ends within it.
    RecordedPanic(String),
}

pub(super) struct Player<'a, A: ChrApplication> {
    pub(super) file: &'a RecordingFile,
    pub(super) report: FileReport,
    application: &'a A,
    reader: Reader,
    node: Option<Node<A, MarkCounts>>,
    broker: Option<Broker>,
    digest: EffectDigest,
    zone_table: Option<String>,
}

impl<'a, A: ChrApplication> Player<'a, A> {
    /// Opens a file, and skips its header.
    pub(super) fn open(file: &'a RecordingFile, application: &'a A) -> Result<Self, String> {
        let mut reader = Reader::open(&file.path)?;
        reader.next_record()?;
        let (report, digest) = Default::default();
        Ok(Self { file, report, application, reader, node: None, broker: None, digest, zone_table: None })
    }

    /// Reads up to the next input. Returns `None` once the file has ended.
    pub(super) fn next_input(&mut self) -> Option<(Now, Step)> {
        while let Some(record) = self.next_record() {
            match self.take(record) {
                Ok(None) => {}
                Ok(input) => return input,
                Err(reason) => self.report.end = End::Unreadable(reason),
            }
        }
        None
    }

    /// Runs the input of `step`, fills in its effects, and compares them with the recording.
    pub(super) fn run(&mut self, now: Now, step: &mut Step) -> Option<Mismatch> {
        self.report.steps += 1;
        let mut replayed = 0;
        let ran = panics::catch(|| match (step, &mut self.node, &mut self.broker) {
            (Step::Node(input, effects), Some(node), _) => {
                node.handle(now, (**input).clone(), effects);
                replayed = self.digest.add_node_step(effects);
            }
            (Step::Broker(input, effects), _, Some(broker)) => {
                broker.step(now, (**input).clone(), effects);
                replayed = self.digest.add_broker_step(effects);
            }
            _ => unreachable!("`take` returns only inputs of the machine that exists"),
        });
        let recorded = match self.next_record() {
            Some(Record::Effects(recorded)) => Some(recorded),
            Some(_) => {
                self.report.end = End::Unreadable(OUT_OF_ORDER.to_owned());
                None
            }
            None => None,
        };
        if let Err(caught) = ran {
            self.node = None;
            let mismatch = if recorded.is_some() { Mismatch::NewPanic } else { Mismatch::RecordedPanic };
            return Some(mismatch(caught.message));
        }
        let recorded = recorded?;
        if recorded != replayed {
            return Some(Mismatch::Effects { recorded, replayed });
        }
        (self.report.matched, self.report.digest) = (self.report.matched + 1, replayed);
        None
    }

    pub(super) fn status(&self) -> Option<NodeStatus> {
        self.node.as_ref().map(Node::status)
    }

    pub(super) fn finish(mut self) -> FileReport {
        if let Some(node) = &self.node {
            let groups = node.status().groups.into_iter();
            self.report.groups = groups.map(|status| (status, node.protocol(status.group))).collect();
        }
        self.report
    }

    /// Returns the next record, or notes the way in which the file ends.
    fn next_record(&mut self) -> Option<Record> {
        if self.report.end != End::NotReached {
            return None;
        }
        self.report.end = match self.reader.next_record() {
            Ok(Some(Record::End(ending))) => End::Recorded(ending),
            Ok(Some(record)) => return Some(record),
            Ok(None) => End::Cut { torn_bytes: self.reader.torn_bytes() },
            Err(reason) => End::Unreadable(reason),
        };
        None
    }

    /// Applies a record between two steps, or returns it if it is an input.
    fn take(&mut self, record: Record) -> Result<Option<(Now, Step)>, String> {
        let machine = self.file.origin.machine;
        match record {
            Record::NodeCreated { config, entropy } if machine == Machine::Node && self.node.is_none() => {
                let node =
                    Node::with_marks(*config, self.application.clone(), entropy, MarkCounts::default());
                self.node = Some(node.guarded(GUARD).trusting_founders(true));
            }
            Record::BrokerCreated { config, entropy }
                if machine == Machine::Broker && self.broker.is_none() =>
            {
                self.report.group_inits.clone_from(&config.groups);
                self.broker = Some(Broker::new(*config, entropy).map_err(|error| error.to_string())?);
            }
            Record::SnapshotThreshold(entries) if let Some(node) = self.node.take() => {
                self.node = Some(node.with_snapshot_threshold(entries));
            }
            Record::Assigned(assignment) if let Some(node) = &mut self.node => node.assign(*assignment),
            Record::Memory(bytes) if let Some(node) = &mut self.node => node.set_memory(bytes),
            Record::HoldArchives(is_held) if let Some(node) = &mut self.node => node.hold_archives(is_held),
            Record::ConnectionClosed(now, peer) if let Some(node) = &mut self.node => {
                node.connection_closed(now, peer);
            }
            Record::NodeInput(now, recording::NodeInput(input)) if self.node.is_some() => {
                if let NodeInput::Message { from, .. } = &input {
                    self.report.peers.insert(*from);
                }
                return Ok(Some((now, Step::Node(Box::new(input), Vec::new()))));
            }
            Record::BrokerInput(now, input) if self.broker.is_some() => {
                return Ok(Some((now, Step::Broker(self.broker_input(input), Vec::new()))));
            }
            _ => return Err(OUT_OF_ORDER.to_owned()),
        }
        Ok(None)
    }

    fn broker_input(&mut self, input: BrokerInput) -> Box<BrokerIo> {
        match input {
            BrokerInput::Plain(input) => {
                if let BrokerIo::ZoneTable(table) = &*input {
                    self.zone_table = Some(table.clone());
                }
                input
            }
            BrokerInput::Zone { name, error: Some(error) } => {
                Box::new(BrokerIo::Zone { name, zone: Err(error) })
            }
            BrokerInput::Zone { name, error: None } => {
                self.report.zone_table.clone_from(&self.zone_table);
                let zone = chronon_text::zone(&name).map_err(|error| error.to_string());
                Box::new(BrokerIo::Zone { name, zone })
            }
        }
    }
}

/// Catches the application's panics with the same text as the server's guard, because that text
/// appears in effects. [`panics::GUARD`] would add the location.
const GUARD: Guard = Guard::new(|run| {
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(|thrown| match thrown.downcast::<String>() {
        Ok(text) => *text,
        Err(thrown) => thrown.downcast_ref::<&str>().map_or("no words", |text| *text).to_owned(),
    })
});

const OUT_OF_ORDER: &str = "its records are out of order; replay it with the build that recorded it";
