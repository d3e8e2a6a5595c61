//! Two transports on loopback. The tests play both replicas.

use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::{PeerMessage, RequestSnapshot};
use chronon_core::types::{GroupId, NodeId, Op, View};
use chronon_server::metrics::RaftServiceMetrics;

use super::{GROUP, ROUTE, TERM, accepted, append, chunk, log, pre_vote, rejected};
use crate::raft::{Direction, RaftTransport, TransportConfig};

struct End {
    transport: RaftTransport,
    peer: NodeId,
    received: Receiver<(NodeId, PeerMessage)>,
    metrics: RaftServiceMetrics,
}

impl End {
    fn start(listener: TcpListener, (node, peer): (NodeId, NodeId), carries_all: bool) -> Self {
        let config = TransportConfig { carries_all, ..TransportConfig::new(ROUTE.cluster, node, [GROUP]) };
        let metrics = config.metrics.raft_service.clone();
        let (sender, received) = mpsc::channel();
        let deliver = move |from, message| sender.send((from, message)).is_ok();
        Self { transport: RaftTransport::spawn(listener, config, deliver).unwrap(), peer, received, metrics }
    }

    fn carries(&self, message: &PeerMessage) -> bool {
        self.transport.carry(self.peer, message.clone()).inspect(|back| assert_eq!(back, message)).is_none()
    }

    fn expect(&self, message: &PeerMessage) {
        let (from, received) = self.received.recv_timeout(TIMEOUT).unwrap();
        assert!(from == self.peer && received == *message, "{:.600}", format!("{received:?}"));
    }

    fn pass(&self, to: &Self, message: &PeerMessage) {
        wait_until(|| self.carries(message));
        to.expect(message);
    }
}

fn pair(carries_all: bool) -> [End; 2] {
    let start = |ids| End::start(TcpListener::bind("127.0.0.1:0").unwrap(), ids, carries_all);
    let [one, two] = [(ROUTE.from, ROUTE.to), (ROUTE.to, ROUTE.from)].map(start);
    one.transport.set_peer(one.peer, Some(two.transport.address().into()));
    two.transport.set_peer(two.peer, Some(one.transport.address().into()));
    [one, two]
}

fn of_group(message: RaftMessage) -> PeerMessage {
    PeerMessage::Group { group: GROUP, body: GroupMessage::Raft(message) }
}

fn wait_until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT);
        thread::sleep(Duration::from_millis(2));
    }
}

#[test]
fn requests_and_their_answers_arrive_unchanged() {
    let [one, two] = pair(false);
    let log = log(&[3, 0, 70_000]);
    let vote =
        RaftMessage::RequestVote { term: TERM, last_op: Op::new(9), last_term: View::new(2), transfer: true };
    for (request, answer) in [
        (pre_vote(), RaftMessage::PreVoteReply { term: TERM, granted: true }),
        (vote, RaftMessage::VoteReply { term: TERM.next(), granted: false }),
        (append(&log[1..]), rejected(TERM, 1)),
        (append(&log), accepted(TERM, &log[2])),
    ] {
        one.pass(&two, &of_group(request));
        two.pass(&one, &of_group(answer));
    }
    assert_eq!(
        ["RequestVote", "AppendEntries"].map(|call| one.metrics.completed(Direction::Sent, call)),
        [2, 2]
    );
}

#[test]
fn short_appends_do_not_overtake_long_ones() {
    let [one, two] = pair(true);
    let log = log(&[1 << 20, 1, 1, 200_000, 1, 50_000, 1]);
    let appends: Vec<PeerMessage> = log.chunks(1).map(append).map(of_group).collect();
    assert!(appends.iter().all(|append| one.carries(append)));
    appends.iter().for_each(|append| two.expect(append));
    two.pass(&one, &of_group(accepted(TERM, &log[6])));
}

#[test]
fn other_messages_and_answers_without_a_call_travel_only_by_step() {
    let others = [RaftMessage::TimeoutNow { term: TERM }, rejected(TERM, 1)].map(of_group);
    let [one, two] = pair(false);
    one.pass(&two, &of_group(pre_vote()));
    let mut of_vsr = chunk(0);
    of_vsr.group = GroupId::new(0);
    assert!(!others.iter().chain([&PeerMessage::SnapshotChunk(of_vsr)]).any(|message| one.carries(message)));
    let [one, two] = pair(true);
    others.iter().for_each(|message| one.pass(&two, message));
}

#[test]
fn the_chunks_of_a_requested_snapshot_share_one_stream() {
    let [one, two] = pair(true);
    let request = RequestSnapshot { group: GROUP, at_least: Op::new(1), name: None, chunks: Vec::new() };
    two.pass(&one, &PeerMessage::RequestSnapshot(request));
    let chunks = [0, 1, 2].map(chunk).map(PeerMessage::SnapshotChunk);
    assert!(chunks.iter().all(|chunk| one.carries(chunk)));
    chunks.iter().for_each(|chunk| two.expect(chunk));
    wait_until(|| one.metrics.completed(Direction::Sent, "InstallSnapshot") > 0);
    assert_eq!(two.metrics.completed(Direction::Received, "InstallSnapshot"), 1);
}

#[test]
fn messages_are_returned_until_a_stopped_peer_is_back() {
    // This copy of the listener keeps the port from going to another test.
    let port = TcpListener::bind("127.0.0.1:0").unwrap();
    let [one, _] = pair(false);
    let request = of_group(pre_vote());
    one.transport.set_peer(one.peer, Some(port.local_addr().unwrap().into()));
    for _ in 0..2 {
        let two = End::start(port.try_clone().unwrap(), (ROUTE.to, ROUTE.from), false);
        two.transport.set_peer(two.peer, Some(one.transport.address().into()));
        one.pass(&two, &request);
        drop(two);
        wait_until(|| !one.carries(&request));
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);
