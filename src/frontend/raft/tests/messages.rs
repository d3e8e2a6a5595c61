//! Conversion, admission and the matching of answers, without a network.

use std::time::{Duration, Instant};

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::types::{Epoch, Membership, NodeId, Prng, View};
use chronon_wire::proto::raft::InstallSnapshotRequest;
use prost::Message;
use tonic::{Code, Status};

use super::{GROUP, ROUTE, TERM, accepted, append, chunk, init, log, pre_vote, rejected};
use crate::raft::convert::{read_append, read_chunk};
use crate::raft::open_calls::{CALLS_MAX, OpenCalls};
use crate::raft::roster::Roster;

/// Damages `request` in many ways. Returns the results of `read` for the copies that it accepts.
fn survivors<R: Message + Default, T>(request: &R, read: impl Fn(&R) -> Result<T, Status>) -> Vec<T> {
    let mut random = Prng::from_key([1; 32]);
    let damaged = (0..3000).filter_map(|_| {
        let mut bytes = request.encode_to_vec();
        // The numbers are at both ends.
        let length = bytes.len() as u64;
        let near = random.below(100);
        let at = [near, length - 1 - near, random.below(length)][random.below(3) as usize];
        bytes[at as usize] ^= random.between(1, 255) as u8;
        R::decode(&bytes[..]).ok()
    });
    let is_explained = |status: &Status| assert_eq!(status.code(), Code::InvalidArgument);
    let read: Vec<T> = damaged.filter_map(|request| read(&request).inspect_err(is_explained).ok()).collect();
    assert!(!read.is_empty(), "damage to a field such as the recipient passes the conversion");
    read
}

#[test]
fn damage_never_yields_other_entries_or_chunks() {
    let log = log(&[0, 30, 5]);
    for read in survivors(&ROUTE.append(GROUP, &append(&log)).unwrap(), |it| read_append(GROUP, it)) {
        assert!(matches!(read, RaftMessage::AppendEntries { entries, .. } if log.starts_with(&entries)));
    }
    for read in survivors(&ROUTE.chunk(TERM, chunk(2)), |it| read_chunk(GROUP, it)) {
        assert_eq!(read, chunk(2));
    }
}

#[test]
fn a_chunk_with_extreme_numbers_is_refused() {
    let fields: [fn(&mut InstallSnapshotRequest) -> &mut u64; 4] = [
        |it| &mut it.offset,
        |it| &mut it.chunk_bytes,
        |it| &mut it.snapshot_bytes,
        |it| &mut it.last_included_index,
    ];
    for field in fields {
        for value in [0, 1, 128, u32::MAX.into(), 1 << 32, 1 << 63, u64::MAX] {
            let mut request = ROUTE.chunk(TERM, chunk(2));
            *field(&mut request) = value;
            assert_eq!(read_chunk(GROUP, &request).unwrap_err().code(), Code::InvalidArgument);
        }
    }
}

#[test]
fn an_answer_ends_only_the_calls_that_it_covers() {
    let log = log(&[1; 4]);
    let mut calls = OpenCalls::default();
    let requests = log.chunks(1).map(append).chain([pre_vote()]);
    let mut open: Vec<_> = requests.map(|request| calls.open(&request).unwrap()).collect();
    for (answer, expected) in [
        (accepted(TERM.next(), &log[3]), &[][..]),
        (accepted(TERM, &log[1]), &[0, 1]),
        (accepted(TERM, &log[1]), &[]),
        (rejected(TERM, 3), &[3]),
        (rejected(TERM.next(), 0), &[2]),
        (RaftMessage::VoteReply { term: TERM, granted: true }, &[]),
        (RaftMessage::PreVoteReply { term: TERM.next(), granted: true }, &[]),
        (RaftMessage::PreVoteReply { term: View::new(1), granted: false }, &[4]),
    ] {
        assert_eq!(calls.answer(&answer), !expected.is_empty(), "{answer:?}");
        let ended = (0..open.len()).filter(|call| open[*call].try_recv().is_ok_and(|got| got == answer));
        assert_eq!(Vec::from_iter(ended), expected, "{answer:?}");
    }
}

#[test]
fn abandoned_calls_free_their_room_and_carry_no_answer() {
    let mut calls = OpenCalls::default();
    let open: Vec<_> = (0..CALLS_MAX).map(|_| calls.open(&pre_vote()).unwrap()).collect();
    assert_eq!(calls.open(&pre_vote()).unwrap_err().code(), Code::ResourceExhausted);
    drop(open);
    drop(calls.open(&pre_vote()).unwrap());
    assert!(!calls.answer(&RaftMessage::PreVoteReply { term: TERM, granted: true }));
}

#[test]
fn a_snapshot_is_admitted_only_from_a_node_that_was_recently_asked() {
    let mut roster = Roster::new(ROUTE.cluster, ROUTE.to, &[GROUP]);
    let now = Instant::now();
    roster.expect_snapshot(GROUP, ROUTE.from, now);
    let admits = |(node, seconds)| {
        roster.check_snapshot(GROUP, NodeId::new(node), now + Duration::from_secs(seconds)).is_ok()
    };
    assert_eq!([(1, 59), (1, 60), (3, 0)].map(admits), [true, false, false]);
}

#[test]
fn a_peer_outside_the_membership_is_admitted_only_from_a_later_epoch() {
    let mut roster = Roster::new(ROUTE.cluster, ROUTE.to, &[GROUP]);
    roster.peers.insert(NodeId::new(3));
    roster.set_membership(GROUP, &Membership::founding(&init()), TERM);
    let admitted =
        |term| [1, 2, 3, 4].map(|node| roster.check_member(GROUP, NodeId::new(node), term).is_ok());
    assert_eq!(admitted(TERM), [true, false, false, false]);
    assert_eq!(admitted(View::of(Epoch::new(1), 1)), [true, false, true, false]);
}
