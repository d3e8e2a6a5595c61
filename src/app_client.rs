//! Typed calls to a served [`Application`].

use chronon_app::{Application, decode, encode};
use chronon_client::{Client, ClientConfig, ClientError};
use chronon_core::codec;
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId};

/// The reason why a call to an application failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The application rejected the event or the query. Nothing changed.
    #[error("rejected: {0}")]
    Rejected(String),
    /// The reply does not have the application's types.
    #[error("the group runs another application: {0}")]
    Foreign(String),
    /// The cluster did not execute the call, or did not answer.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Applies `event` in `group`, and returns its [reply](Application::reply), if it has one.
///
/// # Errors
/// [`CallError`].
pub fn ask<A: Application>(
    client: &mut Client,
    group: u32,
    event: &A::Event,
) -> Result<Option<A::Answer>, CallError> {
    match client.ask(GroupId::new(group), Blob::from(encode(event))) {
        Ok((_, reply)) if reply.as_slice().is_empty() => Ok(None),
        Ok((_, reply)) => decode(reply.as_slice()).map(Some).map_err(CallError::Foreign),
        Err(ClientError::Refused(why)) => Err(match codec::decode(why.as_slice()) {
            Ok(why) => CallError::Rejected(why),
            Err(error) => CallError::Foreign(error.to_string()),
        }),
        Err(error) => Err(error.into()),
    }
}

/// Reads the state of `group`. The answer reflects every event that was applied before the call.
///
/// # Errors
/// [`CallError`].
pub fn query<A: Application>(
    nodes: &ClientConfig,
    group: u32,
    query: &A::Query,
) -> Result<A::Answer, CallError> {
    let request = Blob::from(encode(query));
    let (_, answer): (_, Result<Blob, String>) =
        chronon_client::query(nodes, GroupId::new(group), &request, Freshness::Linearizable)?;
    decode(answer.map_err(CallError::Rejected)?.as_slice()).map_err(CallError::Foreign)
}
