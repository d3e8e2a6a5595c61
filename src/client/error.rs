//! Errors of the blocking client.

use std::net::SocketAddr;
use std::time::Duration;

use chronon_core::types::Blob;

/// The reason that a request of the blocking client failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The configuration has no node address.
    #[error("no address of a node was given; give at least one HOST:PORT")]
    NoAddress,
    /// The connection to a node failed.
    #[error("node at {address}: {what}")]
    Unreachable {
        /// The node's address.
        address: SocketAddr,
        /// The cause.
        what: String,
    },
    /// No answer came in time. The command may or may not have been executed.
    #[error("no answer within {after:?}; last error: {last}")]
    TimedOut {
        /// The time that the client waited.
        after: Duration,
        /// The last failure before the timeout.
        last: String,
    },
    /// The cluster has evicted the session. The command may or may not have been executed.
    #[error(
        "the cluster evicted this session because too many newer ones were opened; the command may or may \
         not have been executed, so check its effect before you send it again"
    )]
    Evicted,
    /// The application refused the command, and nothing changed. Read its error with
    /// `codec::decode`.
    #[error("the application refused the command")]
    Refused(Blob),
    /// The application panicked on the command, and an operator skipped it. Nothing changed.
    #[error("the application could not execute the command, and an operator skipped it at op {op}")]
    Skipped {
        /// The op of the skipped command.
        op: u64,
    },
    /// The application panicked on a query.
    #[error("the application panicked on the query: {what}")]
    Panicked {
        /// The panic message.
        what: String,
    },
    /// The group refused an admin request, or it is halted.
    #[error("{what}")]
    Declined {
        /// The node's explanation.
        what: String,
    },
    /// A worker's lease has ended, or its result may not have been recorded. Unless the side effect
    /// has finished, it is granted again to any worker, with the same idempotency key.
    #[error("the lease is no longer valid: {what}")]
    Stale {
        /// The node's explanation.
        what: String,
    },
    /// No such group.
    #[error("group {group}: the cluster has no such group; `chronon status` lists its consensus groups")]
    UnknownGroup {
        /// The group.
        group: u32,
    },
    /// The command or query is too long. Nothing changed.
    #[error("the command or query has {bytes} bytes; at most {max} are allowed")]
    TooLong {
        /// Its length, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        max: u32,
    },
    /// The result of a query exceeds the size limit.
    #[error("the answer is longer than {max} bytes; ask for less at a time")]
    AnswerTooLong {
        /// The limit, in bytes.
        max: u32,
    },
    /// The pool has no such session, or the session already has a request in flight.
    #[error("session {session} does not exist, or already has a request in flight")]
    NoSession {
        /// The session.
        session: usize,
    },
    /// The node's response violates the protocol.
    #[error("invalid response from the node: {what}")]
    Protocol {
        /// The violation.
        what: String,
    },
    /// The operating system could not supply random bytes for a client id.
    #[error("cannot get random bytes from the operating system: {0}")]
    Entropy(getrandom::Error),
}
