//! The reasons for closing a connection, and the error fields of answers.

use chronon_broker::api::Refused;
pub(crate) use chronon_broker::kafka::{Code, Failure, Family, each};
use kafka_protocol::protocol::StrBytes;

/// The reason why a connection ends.
#[derive(Clone, Debug)]
pub(crate) enum Close {
    /// The client has closed it, or its socket has failed.
    Gone(String),
    Idle,
    /// The client does not read its answers.
    Stalled,
    StaleLink,
    Malformed(String),
    Unsupported(String),
    TooLarge(String),
    Unauthenticated(String),
    Overloaded(String),
    Unavailable(String),
    /// A Produce with `acks=0` has failed, which the client can learn in no other way.
    Unacknowledged(String),
    Internal(String),
}

impl Close {
    /// Returns the label for the metrics, and the text for the log.
    pub(crate) fn describe(&self) -> (&'static str, &str) {
        match self {
            Self::Gone(why) => ("client", why),
            Self::Idle => ("idle", "no whole request has arrived in time"),
            Self::Stalled => ("stalled", "the client does not read its answers"),
            Self::StaleLink => ("stale", "the connection is older than the transaction"),
            Self::Malformed(why) => ("malformed", why),
            Self::Unsupported(why) => ("unsupported", why),
            Self::TooLarge(why) => ("too_large", why),
            Self::Unauthenticated(why) => ("unauthenticated", why),
            Self::Overloaded(why) => ("overloaded", why),
            Self::Unavailable(why) => ("unavailable", why),
            Self::Unacknowledged(why) => ("unacknowledged", why),
            Self::Internal(why) => ("internal", why),
        }
    }
}

impl From<Refused> for Close {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Unauthenticated(why) => Self::Unauthenticated(why),
            Refused::Overloaded(why) | Refused::OverQuota { why, .. } => Self::Overloaded(why),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl From<std::io::Error> for Close {
    fn from(error: std::io::Error) -> Self {
        Self::Gone(error.to_string())
    }
}

/// Returns the `error_code` field for a result.
pub(crate) fn code<T>(result: &Result<T, Failure>) -> i16 {
    result.as_ref().map_or_else(|failure| failure.code.code(), |_| 0)
}

/// Returns the `error_message` field for a result.
pub(crate) fn message<T>(result: &Result<T, Failure>) -> Option<StrBytes> {
    result.as_ref().err().map(|failure| failure.message.to_string().into())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError;

    use super::Code;

    #[test]
    fn each_code_has_the_number_and_class_that_the_protocol_gives_it() {
        for code in Code::ALL {
            let specified = ResponseError::try_from_code(code.code()).unwrap();
            assert_eq!(format!("{code:?}"), format!("{specified:?}"));
            assert_eq!(code.is_retriable(), specified.is_retriable(), "{code:?}");
        }
    }
}
