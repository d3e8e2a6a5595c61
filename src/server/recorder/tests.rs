//! Tests of the recorder's limits, with a real node and files that fail or stall.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, Mutex};

use chronon_broker::recording::{Decoder, Ending, Machine, Origin, Record};
use chronon_core::kernel::Command;
use chronon_core::node::{Node, NodeConfig, NodeEffect, NodeInput, Request, Route};
use chronon_core::types::{ClientId, ClusterId, GroupId, NodeId, Now, Wall};
use chronon_db::builtin::Builtin;

use super::{Recorder, Track, files};

/// A file in memory that is full at `capacity`. A write waits while `bytes` is locked.
#[derive(Clone)]
struct MemoryFile {
    bytes: Arc<Mutex<Vec<u8>>>,
    capacity: usize,
}

impl Write for MemoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = self.bytes.lock().unwrap();
        let count = bytes.len().min(self.capacity - written.len());
        written.extend_from_slice(&bytes[..count]);
        if count == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(count) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MemoryFile {
    fn new(capacity: usize) -> Self {
        Self { bytes: Arc::default(), capacity }
    }

    fn recorder(&self, bytes_max: u64, backlog_bytes_max: usize) -> Recorder {
        let origin = Origin {
            build: "test".to_owned(),
            custom_program: None,
            cluster: ClusterId::new(1),
            node: NodeId::new(1),
            start: 1,
            started: Wall::default(),
            machine: Machine::Node,
        };
        Recorder::writing_to(vec![(origin, self.clone())], bytes_max, backlog_bytes_max).unwrap()
    }

    /// Returns the number of recorded steps, and the recorded ending.
    fn contents(&self) -> (usize, Option<Ending>) {
        let mut decoder = Decoder::default();
        let mut steps = 0;
        let mut ending = None;
        decoder.push(&self.bytes.lock().unwrap());
        while let Some(record) = decoder.next_record().unwrap() {
            match record {
                Record::Effects(_) => steps += 1,
                Record::End(recorded) => ending = Some(recorded),
                _ => {}
            }
        }
        (steps, ending)
    }
}

/// Sends a node [`STEPS`] requests of 16 KiB, and checks that it answers each.
fn run_node(recorder: &Recorder) {
    let (engine, limits, timeouts) = Default::default();
    let config = NodeConfig { cluster: ClusterId::new(1), node: NodeId::new(1), engine, limits, timeouts };
    let mut track = Track::of_node(Some(recorder.queues()), &config, [0; 32]);
    let mut node = Node::new(config, Builtin, [0; 32]);
    for _ in 0..STEPS {
        let command = Command { body: vec![7; 16 << 10].into(), ..Command::register(ClientId::new(1)) };
        let input =
            NodeInput::Client { route: Route(1), request: Request { group: GroupId::new(0), command } };
        let mut effects = Vec::new();
        track.step_node(&mut node, Now::default(), input, &mut effects);
        assert!(matches!(effects[..], [NodeEffect::Reply { .. }]), "{effects:?}");
    }
}

const STEPS: usize = 100;

#[test]
fn a_shutdown_writes_every_step() {
    let file = MemoryFile::new(usize::MAX);
    run_node(&file.recorder(u64::MAX, usize::MAX));
    assert_eq!(file.contents(), (STEPS, Some(Ending::Shutdown)));
}

#[test]
fn a_flush_writes_every_step_so_far() {
    let file = MemoryFile::new(usize::MAX);
    let recorder = file.recorder(u64::MAX, usize::MAX);
    run_node(&recorder);
    recorder.queues.flush();
    assert_eq!(file.contents(), (STEPS, None));
}

#[test]
fn the_size_limit_ends_the_recording_and_not_the_node() {
    let file = MemoryFile::new(usize::MAX);
    run_node(&file.recorder(1 << 20, usize::MAX));
    assert_eq!(file.contents().1, Some(Ending::SizeLimit));
    assert!((700 << 10..=1 << 20).contains(&file.bytes.lock().unwrap().len()));
}

#[test]
fn a_write_error_ends_the_recording_and_leaves_a_readable_prefix() {
    let file = MemoryFile::new(600 << 10);
    let recorder = file.recorder(u64::MAX, usize::MAX);
    run_node(&recorder);
    recorder.queues.flush();
    assert_eq!(recorder.queues.ending(), Some(Ending::WriteFailed));
    let (steps, ending) = file.contents();
    assert!((1..STEPS).contains(&steps) && ending.is_none(), "{steps} {ending:?}");
}

#[test]
fn a_stalled_disk_ends_the_recording_and_does_not_block_the_node() {
    let file = MemoryFile::new(usize::MAX);
    let stall = file.bytes.lock().unwrap();
    let recorder = file.recorder(u64::MAX, 160 << 10);
    run_node(&recorder);
    drop(stall);
    drop(recorder);
    assert_eq!(file.contents(), (9, Some(Ending::Backlog)));
}

#[test]
fn each_start_of_each_node_gets_new_private_files() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("new/recording");
    let start =
        |node| files::create(&directory, NodeId::new(node), &[Machine::Node, Machine::Broker]).unwrap().0;
    assert_eq!([start(1), start(11), start(1), start(1)], [1, 1, 2, 3]);
    let mode = |name| fs::metadata(directory.join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(
        ["", "node-1-start-3.node.rec", "node-11-start-1.broker.rec"].map(mode),
        [0o700, 0o600, 0o600]
    );
}
