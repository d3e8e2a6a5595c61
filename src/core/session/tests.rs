//! Tests of the client's side of a session.

use alloc::vec;

use super::{Session, Step};
use crate::kernel::{Command, EventPlace, Halt, Outcome};
use crate::node::Answer;
use crate::types::{Blob, ClientId, NodeId, Op, RequestNumber, SessionId, View};

const CLIENT: ClientId = ClientId::new(7);
const OP: Op = Op::new(9);
const SESSION: SessionId = SessionId::new(3);

fn body() -> Blob {
    Blob::from(vec![1, 2])
}

fn command(number: u64) -> Command {
    Command { client: CLIENT, session: SESSION, number: RequestNumber::new(number), body: body() }
}

fn committed(outcome: Outcome) -> Answer {
    Answer::Committed { op: OP, outcome }
}

fn registered() -> Session {
    let mut session = Session::new(CLIENT);
    session.attempt(&body());
    assert_eq!(session.on_answer(committed(Outcome::Registered { session: SESSION })), Step::Registered);
    session
}

#[test]
fn an_unanswered_registration_is_repeated_and_leaves_no_doubt() {
    let mut session = Session::new(CLIENT);
    for _ in 0..3 {
        assert_eq!(session.attempt(&body()), Command::register(CLIENT));
        assert!(!session.may_have_run());
    }
}

#[test]
fn a_reply_an_error_and_a_skip_each_use_up_a_number_and_end_the_doubt() {
    let mut session = registered();
    for (number, outcome, step) in [
        (1, Outcome::Done(body()), Step::Executed(OP, Ok(body()))),
        (2, Outcome::Refused(body()), Step::Executed(OP, Err(body()))),
        (3, Outcome::Skipped, Step::Skipped(OP)),
    ] {
        for _ in 0..2 {
            assert_eq!(session.attempt(&body()), command(number));
            assert!(session.may_have_run());
        }
        assert_eq!(session.on_answer(committed(outcome)), step);
        assert!(!session.may_have_run());
    }
    assert_eq!(session.attempt(&body()), command(4));
}

#[test]
fn a_rejected_command_keeps_its_number_and_may_have_run_only_if_an_answer_was_lost() {
    let primary = NodeId::new(2);
    let unserved = |answer: Answer| (answer.clone(), Step::Unserved(answer));
    let rejections = [
        (Answer::NotPrimary { view: View::new(1), primary }, Step::Redirected(primary)),
        unserved(Answer::Busy),
        unserved(Answer::Full),
        unserved(Answer::NoTime),
        unserved(Answer::UnknownGroup),
        unserved(Answer::TooLong { max: 1 }),
        (committed(Outcome::Evicted), Step::Evicted),
    ];
    // The last round loses no answer.
    for lost_at in 0..=rejections.len() {
        let mut session = registered();
        for (index, (answer, step)) in rejections.iter().enumerate() {
            if index == lost_at {
                session.attempt(&body());
            }
            assert_eq!(session.attempt(&body()), command(1));
            assert_eq!(session.on_answer(answer.clone()), *step);
            assert_eq!(session.may_have_run(), index >= lost_at, "{answer:?}, lost at {lost_at}");
        }
    }
}

#[test]
fn an_outcome_that_does_not_fit_the_request_is_invalid() {
    for (mut session, outcome) in [
        (Session::new(CLIENT), Outcome::Done(body())),
        (Session::new(CLIENT), Outcome::Refused(body())),
        (Session::new(CLIENT), Outcome::Skipped),
        (Session::new(CLIENT), Outcome::Evicted),
        (registered(), Outcome::Registered { session: SessionId::new(4) }),
        (registered(), Outcome::OutOfOrder { expected: RequestNumber::new(5) }),
    ] {
        let request = session.attempt(&body());
        assert_eq!(session.on_answer(committed(outcome.clone())), Step::Invalid(outcome));
        assert_eq!(session.attempt(&body()), request);
    }
}

#[test]
fn a_command_that_met_a_halt_may_have_run() {
    let halt = Halt { place: EventPlace { op: OP, index: 0 }, skippable: true, what: "a panic".into() };
    let mut session = registered();
    for answer in [Answer::Halted(halt), committed(Outcome::Evicted)] {
        assert_eq!(session.attempt(&body()), command(1));
        session.on_answer(answer);
        assert!(session.may_have_run());
    }
}
