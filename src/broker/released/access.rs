//! The calls about access control, as version 0.2.0 has them.

use chronon_core::catalog::access::{Allotment, Identity, JwtIssuer};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Hash, Nanos};

use crate::api::internal::{self, KeySource};

/// Sets or removes the issuer whose JWTs are accepted.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetJwtIssuer {
    pub issuer: Option<JwtIssuer>,
}

/// The result of a [`DescribeAccess`](crate::api::DescribeAccess).
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AccessDescription {
    pub is_enabled: bool,
    /// `None` if the call was not checked.
    pub caller: Option<(String, Identity)>,
    pub jwt_issuer: Option<String>,
}

/// Creates an identity, or replaces its rights and quotas.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetIdentity {
    pub name: String,
    pub identity: Identity,
}

/// Adds a token to an identity.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreateToken {
    pub hash: Hash,
    pub name: String,
    /// The identity to create, which must equal an existing one. With `None`, it must exist.
    pub identity: Option<Identity>,
    pub lifetime: Option<Nanos>,
}

impl From<internal::AccessDescription> for AccessDescription {
    fn from(working: internal::AccessDescription) -> Self {
        Self { is_enabled: working.is_enabled, caller: working.caller, jwt_issuer: working.jwt_issuer }
    }
}

impl From<SetIdentity> for internal::SetIdentity {
    fn from(SetIdentity { name, identity }: SetIdentity) -> Self {
        Self { name, identity, allotment: Allotment::default() }
    }
}

impl From<CreateToken> for internal::CreateToken {
    fn from(CreateToken { hash, name, identity, lifetime }: CreateToken) -> Self {
        Self { hash, name, identity, allotment: Allotment::default(), lifetime }
    }
}

impl From<SetJwtIssuer> for internal::SetJwtIssuer {
    fn from(SetJwtIssuer { issuer }: SetJwtIssuer) -> Self {
        Self { issuer, source: KeySource::Given }
    }
}
