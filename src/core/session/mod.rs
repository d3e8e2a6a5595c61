//! Unstable: the client's side of a session, for the broker and the Rust client only.
//!
//! Every attempt of a command repeats its request number, so the group executes it at most once. The
//! driver chooses the node and the time of each attempt. It must drop a session whose command ends
//! without using up its number, or the next command could get that command's outcome.
//!
//! Each driver adds its policy:
//!
//! | Case | Broker | Rust client |
//! |---|---|---|
//! | Redirect | Moves one command, if the primary is a reachable holder | Moves the connection |
//! | Eviction before the command ran | Repeats it in a new session | Fails with `Evicted` |
//! | Full disks, or clocks that disagree | Fails soon | Retries until the request times out |
//! | Unknown group | Tries the next holder, unless the group is retired | Asks the nodes for a holder |
//! | Skipped command | Drops the session | Keeps the session |

#[cfg(test)]
mod tests;

use crate::kernel::{Command, Outcome};
use crate::node::Answer;
use crate::types::{Blob, ClientId, NodeId, Op, RequestNumber, SessionId};

/// A session with one group. It runs one command at a time.
#[derive(Clone, Debug)]
pub struct Session {
    client: ClientId,
    id: SessionId,
    number: RequestNumber,
    attempts: Attempts,
}

/// The attempts of the current request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Attempts {
    NoneAccepted,
    LastInFlight,
    InDoubt,
}

/// The meaning of an answer for the driver.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// The session is open. Send the command now.
    Registered,
    /// The application's reply or error. The number is used up.
    Executed(Op, Result<Blob, Blob>),
    /// An operator has skipped the command. The number is used up.
    Skipped(Op),
    /// The session is lost. A new one may repeat the command, unless [`Session::may_have_run`].
    Evicted,
    /// The outcome does not fit the request. The session is lost.
    Invalid(Outcome),
    /// The node names this primary.
    Redirected(NodeId),
    /// The node gives no outcome, for this reason. Another attempt is safe.
    Unserved(Answer),
}

impl Session {
    /// Creates an unregistered session. No other session may ever have the same `client`.
    pub fn new(client: ClientId) -> Self {
        let Command { session: id, number, .. } = Command::register(client);
        Self { client, id, number, attempts: Attempts::NoneAccepted }
    }

    /// Returns the client id.
    pub fn client(&self) -> ClientId {
        self.client
    }

    /// Returns the number of the current request: 0 for the registration, and N for the Nth command.
    pub fn number(&self) -> RequestNumber {
        self.number
    }

    /// Returns true if an attempt of the current command may have been executed, or still may be.
    pub fn may_have_run(&self) -> bool {
        self.attempts != Attempts::NoneAccepted
    }

    /// Returns the next request to send for the command `body`.
    pub fn attempt(&mut self, body: &Blob) -> Command {
        if self.number.get() == 0 {
            return Command::register(self.client);
        }
        // An unanswered attempt may be in the log, whatever the later ones are told.
        self.attempts = if self.may_have_run() { Attempts::InDoubt } else { Attempts::LastInFlight };
        Command { client: self.client, session: self.id, number: self.number, body: body.clone() }
    }

    /// Handles the answer to the last attempt.
    pub fn on_answer(&mut self, answer: Answer) -> Step {
        // A group that halts also answers the commands in its log, and executes them once it resumes.
        if self.attempts == Attempts::LastInFlight && !matches!(answer, Answer::Halted(_)) {
            self.attempts = Attempts::NoneAccepted;
        }
        let step = match answer {
            Answer::Committed { op, outcome } => match (self.number.get(), outcome) {
                (0, Outcome::Registered { session }) => {
                    self.id = session;
                    Step::Registered
                }
                (1.., Outcome::Done(reply)) => Step::Executed(op, Ok(reply)),
                (1.., Outcome::Refused(error)) => Step::Executed(op, Err(error)),
                (1.., Outcome::Skipped) => Step::Skipped(op),
                (1.., Outcome::Evicted) => return Step::Evicted,
                (_, outcome) => return Step::Invalid(outcome),
            },
            Answer::NotPrimary { primary, .. } => return Step::Redirected(primary),
            answer => return Step::Unserved(answer),
        };
        self.number = self.number.next();
        self.attempts = Attempts::NoneAccepted;
        step
    }
}
