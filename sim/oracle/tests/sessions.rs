//! Tests of the session oracle: exactly-once execution, repeated replies and eviction.

use chronon_core::kernel::Outcome;
use chronon_core::node::{Answer, Reply};
use chronon_core::types::{Blob, ClientId, GroupId, Op, RequestNumber, SessionId};

use super::fixtures::{command, init, name};
use crate::oracle::kernel::sessions::Sessions;

fn reply(client: u128, number: u64, op: u64, outcome: Outcome) -> Reply {
    let answer = Answer::Committed { op: Op::new(op), outcome };
    Reply {
        group: GroupId::new(0),
        client: ClientId::new(client),
        number: RequestNumber::new(number),
        answer,
    }
}

fn done(body: u8) -> Outcome {
    Outcome::Done(Blob::from(vec![body]))
}

#[test]
fn a_command_is_applied_at_one_op_with_one_outcome() {
    let mut sessions = Sessions::new(&init(3));
    assert!(sessions.commit(1, 0, command(7, 0, 0)));
    assert!(sessions.commit(2, 0, command(7, 1, 1)));
    assert!(!sessions.commit(3, 0, command(7, 1, 1)), "a retry is not executed");
    let registered = Outcome::Registered { session: SessionId::new(1) };
    assert_eq!(name(sessions.reply(&reply(7, 0, 1, registered), 3)), "held");
    assert_eq!(name(sessions.reply(&reply(7, 1, 2, done(1)), 3)), "held");
    assert_eq!(name(sessions.reply(&reply(7, 1, 3, done(1)), 3)), "ApplyOnce");
    assert_eq!(name(sessions.reply(&reply(7, 1, 2, done(2)), 3)), "SameReply");
    assert_eq!(
        name(sessions.reply(&reply(7, 1, 4, done(1)), 3)),
        "ReplyOnlyCommitted",
        "op 4 is not committed"
    );
    assert_eq!(
        name(sessions.reply(&reply(7, 2, 3, done(1)), 3)),
        "ReplyOnlyCommitted",
        "no client sent that request"
    );
    assert_eq!(name(sessions.reply(&reply(7, 1, 2, Outcome::Evicted), 3)), "EvictDeterministic");
}

#[test]
fn a_reply_from_long_ago_is_no_violation_and_a_false_one_is() {
    let mut sessions = Sessions::new(&init(3));
    assert!(sessions.commit(1, 0, command(7, 0, 0)));
    for number in 1..=1000 {
        assert!(sessions.commit(1 + number, 0, command(7, 1, number)));
    }
    assert_eq!(
        name(sessions.reply(&reply(7, 5, 6, done(1)), 1001)),
        "held",
        "a paused primary may reply late"
    );
    assert_eq!(name(sessions.reply(&reply(7, 900, 901, done(1)), 1001)), "held");
    assert_eq!(name(sessions.reply(&reply(7, 900, 902, done(1)), 1001)), "ApplyOnce");
    assert_eq!(name(sessions.reply(&reply(7, 1001, 1001, done(1)), 1001)), "ReplyOnlyCommitted");
    assert_eq!(
        name(sessions.reply(&reply(7, 900, 3, done(1)), 1001)),
        "ReplyOnlyCommitted",
        "it was at op 901"
    );
}

#[test]
fn the_session_used_least_recently_makes_room() {
    let mut sessions = Sessions::new(&init(3));
    assert!(sessions.commit(1, 0, command(1, 0, 0)));
    assert!(sessions.commit(1, 1, command(2, 0, 0)));
    assert!(sessions.commit(2, 0, command(1, 1, 1)));
    assert!(sessions.commit(3, 0, command(3, 0, 0)), "the second client is evicted");
    assert!(!sessions.commit(4, 0, command(2, 1, 1)), "the evicted never execute");
    assert!(sessions.commit(5, 0, command(1, 1, 2)));
    assert!(!sessions.commit(6, 0, command(1, 1, 4)), "a number is left out");
    assert!(sessions.commit(7, 0, command(2, 0, 0)), "it may register again");
    assert!(!sessions.commit(8, 0, command(2, 1, 1)), "the old session is no longer valid");
    assert!(sessions.commit(9, 0, command(2, 7, 1)));
}
