//! The commands of access control: `auth`, `identity`, `token` and `context`.

mod auth;
mod context;
mod identity;
mod token;

use tonic::transport::Channel;
use tonic::{Response, Status};

use super::{ServerArgs, block_on, connect};
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;

pub(crate) use auth::{AuthVerb, auth};
pub(super) use auth::{enable, is_enabled};
pub(crate) use context::{ContextVerb, context};
pub(crate) use identity::{IdentityArgs, identity};
pub(crate) use token::{TokenArgs, token};

/// Makes one call of the `AccessService`.
fn ask<Q: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
    server: &ServerArgs,
    request: Q,
    method: impl Fn(AccessServiceClient<Channel>, Q) -> F,
) -> anyhow::Result<T> {
    let call = |channel, request| method(AccessServiceClient::new(channel), request);
    block_on(async { Ok(connect(server).await?.call(request, call).await?) })
}
