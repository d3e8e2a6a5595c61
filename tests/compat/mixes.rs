//! Replays the logs that a release has made of the simulator's mixes, which are dense random commands.
//! Each entry must get the replies that it got then, whatever the rules of later schemas.
//!
//! `mixes.patch` in the release's folder has written the files. Each line is one of these:
//!
//! ```text
//! entry KIND NANOSECONDS PAYLOAD REPLY...   a reply is the start of its hash
//! run ENTRY                                 an entry that moves rows to disk
//! slice BYTES                               a part of the snapshot of the final state
//! digest HASH
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::kernel::{ChrApplication, Executor, Schema};
use chronon_core::types::{
    Archiving, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Hash, NoMarks, NodeId, Op,
    Timestamp, View,
};
use chronon_db::builtin::Builtin;

use crate::programs::Release;

/// Two executions of one log.
struct Replay {
    in_memory: Executor<Builtin>,
    /// This one moves rows to disk where the log says so.
    with_runs: Executor<Builtin>,
    pieces: BTreeMap<Op, Bytes>,
    head: EntryHeader,
}

pub fn replay_all(release: Release) {
    let folder = release.unpack("mixes", "replay");
    for (kind, schema, count) in [("events", 1, 12), ("events", 2, 16), ("events", 3, 28), ("catalog", 3, 2)]
    {
        let files = Vec::from_iter(fs::read_dir(folder.path().join(format!("{kind}-{schema}"))).unwrap());
        assert_eq!(files.len(), count, "the logs of {kind} under schema {schema}");
        for file in files {
            replay(&file.unwrap().path(), kind, Schema(schema));
        }
    }
}

fn replay(path: &Path, application: &str, schema: Schema) {
    let init = lone_group(application);
    let mut replay = Replay::new(&init);
    let mut restored = Builtin.genesis(&init);
    for (number, line) in (1..).zip(fs::read_to_string(path).unwrap().lines()) {
        let place = format!("{}:{number}", path.display());
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["entry", kind, nanos, payload, ref replies @ ..] => {
                let time = Timestamp::from_nanos(nanos.parse().unwrap());
                let entry = Entry::next(&replay.head, entry_kind(kind), View::new(1), time, bytes(payload));
                let replies = Vec::from_iter(replies.iter().map(|reply| bytes(reply)));
                assert_eq!(replay.apply(&entry), replies, "the replies at {place}");
            }
            ["run", layout] => {
                let entry = Entry::from_layout(&bytes(layout)).unwrap();
                replay.pieces.insert(entry.op(), entry.payload().clone());
                assert!(replay.apply(&entry).is_empty(), "a run has replies at {place}");
            }
            ["slice", slice] => Builtin.restore(&mut restored, schema, &bytes(slice)).unwrap(),
            ["digest", digest] => {
                assert_eq!(replay.in_memory.digest().as_bytes()[..], bytes(digest), "{place}")
            }
            _ => panic!("{place} is malformed"),
        }
        assert_eq!(replay.with_runs.digest(), replay.in_memory.digest(), "the replies with runs at {place}");
    }
    assert_eq!(replay.in_memory.schema(), schema, "{}", path.display());
    assert!(*replay.in_memory.state() == restored, "the final state of {} differs", path.display());
}

impl Replay {
    fn new(init: &GroupInit) -> Self {
        Self {
            in_memory: Executor::new(Builtin, init.clone()),
            with_runs: Executor::new(Builtin, init.clone()),
            pieces: BTreeMap::new(),
            head: init.genesis(),
        }
    }

    /// Returns the start of each reply's hash.
    fn apply(&mut self, entry: &Entry) -> Vec<Vec<u8>> {
        let mut executed = Vec::new();
        self.in_memory.apply(entry, &mut executed, &mut NoMarks).unwrap();
        self.with_runs.apply_with_runs(entry, &|op| self.pieces.get(&op).cloned()).unwrap();
        self.head = *entry.header();
        executed.iter().map(|done| Hash::of(&codec::encode(&done.outcome)).as_bytes()[..4].to_vec()).collect()
    }
}

fn lone_group(kind: &str) -> GroupInit {
    GroupInit {
        cluster: ClusterId::new(1),
        group: GroupId::new(1),
        kind: kind.to_owned(),
        voters: vec![NodeId::new(1)],
        sessions_max: 16,
        archive: (kind == "events").then_some(Archiving { chunk_bytes: 64 << 10, chunks_max: 1000 }),
    }
}

fn entry_kind(name: &str) -> EntryKind {
    match name {
        "Commands" => EntryKind::Commands,
        "Wakeup" => EntryKind::Wakeup,
        "Activation" => EntryKind::Activation,
        _ => panic!("no mix has an entry of the kind {name}"),
    }
}

fn bytes(hex: &str) -> Bytes {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}
