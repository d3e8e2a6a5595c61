//! Errors of the events client, and the classification of gRPC statuses as transient or permanent.

use std::time::Duration;

use tonic::{Code, Status};

/// The reason that a call to the event database failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EventsError {
    /// The list of addresses is empty.
    #[error("no address was given; give at least one URL, such as http://127.0.0.1:9000")]
    NoAddress,
    /// An address is not a valid URL.
    #[error("{address:?} is not a URL such as http://127.0.0.1:9000")]
    BadAddress {
        /// The address.
        address: String,
    },
    /// An address uses TLS, but no certificate authority is configured.
    #[error(
        "{address} is reached over TLS: give the certificate of the authority (CA) that signed the server's certificate"
    )]
    NoAuthority {
        /// The address.
        address: String,
    },
    /// TLS is configured, but an address does not use it.
    #[error("{address} is not reached over TLS: use https://, or remove the TLS options")]
    NotOverTls {
        /// The address.
        address: String,
    },
    /// The TLS handshake failed with every gateway, for a reason that retrying cannot fix.
    #[error("no connection with {address}: {why}")]
    NoTrust {
        /// The last address.
        address: String,
        /// The cause.
        why: String,
    },
    /// No address could be connected to.
    #[error("no node serves gRPC at {addresses}: {}", without_repeats(.last))]
    Unreachable {
        /// The addresses that were tried.
        addresses: String,
        /// The error of the last attempt.
        last: String,
    },
    /// The cluster refused the event, settlement or request. Retrying does not help.
    #[error("{why}")]
    Refused {
        /// The cluster's explanation.
        why: String,
    },
    /// The topic, consumer group or event does not exist.
    #[error("{why}")]
    NotFound {
        /// The cluster's explanation.
        why: String,
    },
    /// No gateway answered in time. The request may or may not have taken effect.
    #[error("no answer within {after:?}: {last}")]
    TimedOut {
        /// The timeout.
        after: Duration,
        /// The error of the last attempt.
        last: String,
    },
    /// The operating system could not supply random bytes for an id.
    #[error("cannot get random bytes from the operating system: {0}")]
    Entropy(getrandom::Error),
}

impl EventsError {
    /// Converts a permanent gRPC failure.
    pub(super) fn of(status: &Status) -> Self {
        let why = status.message().to_owned();
        match status.code() {
            Code::NotFound => Self::NotFound { why },
            _ => Self::Refused { why },
        }
    }
}

/// Drops a cause that repeats the one before it: the layers of the transport wrap each other's
/// text.
fn without_repeats(causes: &str) -> String {
    let mut causes: Vec<&str> = causes.split(": ").collect();
    causes.dedup();
    causes.join(": ")
}

/// Returns true if a retry, possibly on another node, may succeed.
pub(super) fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable
            | Code::ResourceExhausted
            | Code::Unknown
            | Code::Internal
            | Code::Cancelled
            | Code::Aborted
            | Code::DeadlineExceeded
    )
}
