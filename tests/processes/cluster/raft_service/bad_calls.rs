//! Malformed and foreign calls get a status that names the cause, and change nothing.

use std::time::Duration;

use bytes::Bytes;
use chronon::client::Connector;
use chronon::client::proto::raft::raft_service_client::RaftServiceClient;
use chronon::client::proto::raft::{
    AppendEntriesRequest, InstallSnapshotRequest, LogEntry, Recipient, RequestVoteRequest, StepRequest,
};
use chronon_core::types::{Entry, EntryHeader, EntryKind, Protocol, Timestamp, View};
use chronon_lab::local_cluster::CLUSTER;
use chronon_server::config::parse_cluster;
use chronon_server::disk::DataDirectory;
use tonic::Code::{
    self, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, PermissionDenied, Unimplemented,
};
use tonic::Status;

use crate::common::folder::Folder;
use crate::common::launch::nodes;
use crate::common::wait::{WAIT_MAX, wait_until};

/// A change to a valid request, with the code and a part of the text that it must cause.
type Case<R> = (fn(&mut R), Code, &'static str);

/// A term far above the node's, so that any request that reached the replica would show.
const TERM: u64 = 1000;

const APPENDS: &[Case<AppendEntriesRequest>] = &[
    (|it| (it.recipient, it.group, it.prev_log_hash) = Default::default(), InvalidArgument, "Chronik"),
    (|it| it.recipient = recipient("other", 1), FailedPrecondition, "belongs to another"),
    (|it| it.recipient = recipient(CLUSTER, 3), FailedPrecondition, "this is node 1"),
    (|it| it.recipient = Some(Recipient::default()), InvalidArgument, "has 0 bytes"),
    (|it| it.group = 1, NotFound, "runs VSR"),
    (|it| it.group = 9, NotFound, "group 9 is unknown"),
    (|it| it.group = 1 << 32, NotFound, "group 4294967296"),
    (|it| it.group = 2, InvalidArgument, "belongs to group 0"),
    (|it| it.leader_id = 9, PermissionDenied, "node 9 is not"),
    (|it| it.leader_id = 1, PermissionDenied, "node 1 is not"),
    (|it| it.term = u64::MAX, InvalidArgument, "`term`"),
    (|it| it.term = (1 << 40) - 1, InvalidArgument, "`term`"),
    (|it| it.term = TERM - 1, InvalidArgument, "the leader's 999"),
    (|it| it.prev_log_index = u64::MAX, InvalidArgument, "`prev_log_index`"),
    (|it| it.prev_log_term = TERM + 1, InvalidArgument, "`prev_log_term`"),
    (|it| it.leader_commit = u64::MAX, InvalidArgument, "`leader_commit`"),
    (|it| it.prev_log_hash.truncate(31), InvalidArgument, "has 31 bytes"),
    (|it| it.prev_log_hash = vec![1; 32].into(), InvalidArgument, "chain is broken"),
    (|it| it.entries.reverse(), InvalidArgument, "index 2 does not follow index 0"),
    (|it| it.entries[1].index = 7, InvalidArgument, "entries[1]: index 7"),
    (|it| it.entries[1].term = 7, InvalidArgument, "term 7 contradict"),
    (|it| it.entries[1].data = "plain".into(), InvalidArgument, "ends early"),
    (|it| it.entries[1].data = vec![0; 200].into(), InvalidArgument, "header checksum"),
    (|it| it.entries[1].data = it.entries[1].data.repeat(2).into(), InvalidArgument, "payload checksum"),
    (|it| it.entries.resize(70_000, LogEntry::default()), InvalidArgument, "limit of 65536"),
    (|it| it.entries[1].data = vec![0; 16 << 20].into(), OutOfRange, "the limit is 16777216"),
];

const VOTES: &[Case<RequestVoteRequest>] = &[
    (|it| it.recipient = None, InvalidArgument, "Chronik"),
    (|it| it.recipient = recipient("other", 1), FailedPrecondition, "belongs to another"),
    (|it| it.group = 1, NotFound, "runs VSR"),
    (|it| it.candidate_id = 9, PermissionDenied, "node 9 is not"),
    (|it| it.last_log_index = u64::MAX, InvalidArgument, "`last_log_index`"),
    (|it| it.last_log_term = TERM + 1, InvalidArgument, "`last_log_term`"),
    (|it| it.pre_vote = true, InvalidArgument, "exclude each other"),
];

const STREAMS: &[Case<Vec<InstallSnapshotRequest>>] = &[
    (|_| {}, InvalidArgument, "checksum is wrong"),
    (Vec::clear, InvalidArgument, "the stream is empty"),
    (|it| it[0].recipient = None, InvalidArgument, "Chronik"),
    (|it| it[0].group = 1, NotFound, "runs VSR"),
    (|it| it[0].chunk_bytes = 0, InvalidArgument, "`chunk_bytes`"),
    (|it| it[0].snapshot_bytes = u64::MAX, InvalidArgument, "`snapshot_bytes`"),
    (|it| it[0].offset = 1, InvalidArgument, "`offset` 1"),
];

fn recipient(cluster: &str, node_id: u64) -> Option<Recipient> {
    Some(Recipient { cluster: parse_cluster(cluster).unwrap().get().to_be_bytes().to_vec().into(), node_id })
}

/// Returns node 2's append of the first two entries.
fn append_after(mut parent: EntryHeader) -> AppendEntriesRequest {
    let prev_log_hash = parent.hash().as_bytes().to_vec().into();
    let entries = [1, 2].map(|index| {
        let time = Timestamp::from_nanos(index);
        parent = *Entry::next(&parent, EntryKind::Commands, View::new(TERM), time, Bytes::new()).header();
        LogEntry { term: TERM, index, data: parent.to_layout().to_vec().into() }
    });
    let entries = entries.to_vec();
    let recipient = recipient(CLUSTER, 1);
    AppendEntriesRequest { term: TERM, leader_id: 2, entries, recipient, prev_log_hash, ..Default::default() }
}

async fn assert_refused<R: Clone, T>(
    base: &R,
    cases: &[Case<R>],
    mut call: impl AsyncFnMut(R) -> Result<T, Status>,
) {
    for (change, code, text) in cases {
        let mut request = base.clone();
        change(&mut request);
        let Err(status) = call(request).await else { panic!("accepted, instead of {code:?}: {text}") };
        assert!(status.code() == *code && status.message().contains(text), "{status}, not {code:?}: {text}");
    }
}

#[tokio::test]
async fn a_bad_call_gets_its_reason_and_changes_nothing() {
    let folder = Folder::new("raft-bad-calls");
    let groups =
        ["--consensus-group=0:bank:raft", "--consensus-group=1:bank", "--consensus-group=2:bank:raft"];
    let mut cluster = nodes(&folder, 2).with_own_groups().with_format_flags(groups).with_raft_service();
    cluster.format_all().unwrap();
    let identity = DataDirectory::open_to_serve(&cluster.data_dir(0)).unwrap().identity().unwrap();
    cluster.start_all().unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    // The test takes the place of node 2. Node 1 alone can change no term and commit nothing.
    cluster.kill(1);
    let status = || Connector::default().status(cluster.addresses()[0], Duration::from_secs(10)).unwrap();
    wait_until("node 1 is alone", || !status().peers[0].linked);
    let state = || Vec::from_iter(status().groups.iter().map(|group| (group.view, group.head, group.saved)));
    let before = state();

    let mut node = RaftServiceClient::connect(format!("http://{}", cluster.raft_address(0))).await.unwrap();
    let append = append_after(identity.groups[0].genesis_under(Protocol::Raft));
    let recipient = || recipient(CLUSTER, 1);
    let vote = RequestVoteRequest {
        term: TERM,
        candidate_id: 2,
        last_log_term: TERM - 1,
        recipient: recipient(),
        transfer: true,
        ..Default::default()
    };
    let zeros = vec![InstallSnapshotRequest {
        leader_id: 2,
        data: vec![0; 4096].into(),
        done: true,
        recipient: recipient(),
        snapshot_hash: vec![0; 32].into(),
        chunk_bytes: 4096,
        ..Default::default()
    }];
    assert_refused(&append, APPENDS, async |request| node.append_entries(request).await).await;
    assert_refused(&vote, VOTES, async |request| node.request_vote(request).await).await;
    assert_refused(&zeros, STREAMS, async |chunks| node.install_snapshot(tokio_stream::iter(chunks)).await)
        .await;
    let step = StepRequest { recipient: recipient(), sender_id: 2, message: "x".into() };
    assert_eq!(node.step(step).await.unwrap_err().code(), Unimplemented);
    assert_eq!(state(), before);

    // The unchanged vote does take effect, and the unchanged append passes the checks.
    let answer = node.request_vote(vote).await.unwrap().into_inner();
    assert_eq!((answer.term, answer.vote_granted, state()[0].0), (TERM, true, TERM));
    match node.append_entries(append).await {
        Ok(answer) => assert_eq!((answer.get_ref().match_index, state()[0].1), (2, 2)),
        // An election before the kill has committed a no-op, which the append cannot replace.
        Err(status) => assert!(status.code() == Code::DeadlineExceeded && before[0].1 > 0, "{status}"),
    }
}
