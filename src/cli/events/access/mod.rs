//! The commands of access control: `auth`, `identity`, `token` and `context`.

mod auth;
mod context;
mod identity;
mod token;

use tonic::transport::Channel;
use tonic::{Response, Status};

use super::{ServerArgs, block_on, connect};

pub(crate) use auth::{AuthVerb, auth};
pub(super) use auth::{enable, is_enabled};
pub(crate) use context::{ContextVerb, context};
pub(crate) use identity::{IdentityArgs, identity};
pub(crate) use token::{TokenArgs, token};

/// Connects, and makes one call.
fn ask<Q: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
    server: &ServerArgs,
    request: Q,
    call: impl Fn(Channel, Q) -> F,
) -> anyhow::Result<T> {
    block_on(async { Ok(connect(server).await?.call(request, call).await?) })
}
