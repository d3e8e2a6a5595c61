//! The refusals of access commands, and the limits that they name.

use alloc::string::String;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The reason why an [`AccessCommand`](super::AccessCommand) was refused. The state is unchanged.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum AccessError {
    /// A value is outside its limits.
    #[error("{0}")]
    Invalid(String),
    /// Checking is on already.
    #[error("access control is already enabled; create further tokens with `chronon token create`")]
    AlreadyEnabled,
    /// There is no identity of this name.
    #[error("no such identity; give its rights to create it")]
    UnknownIdentity,
    /// The identity exists with other rights or quotas.
    #[error("identity {0} exists with other rights or quotas; change them with `chronon identity set`")]
    IdentityDiffers(String),
    /// Another token has the same id, or had it until its revocation.
    #[error("a token with this id exists or was revoked; create the token again with a new secret")]
    TokenExists,
    /// The cluster has reached its limit of identities.
    #[error("the limit of {IDENTITIES_MAX} identities has been reached; delete one first")]
    TooManyIdentities,
    /// The cluster has reached its limit of tokens.
    #[error("the limit of {TOKENS_MAX} tokens has been reached; revoke one first")]
    TooManyTokens,
}

pub(super) const IDENTITIES_MAX: usize = 1000;
pub(super) const TOKENS_MAX: usize = 10_000;
