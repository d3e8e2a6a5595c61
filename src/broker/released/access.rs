//! The calls about access control, as version 0.2.0 has them.

use chronon_core::catalog::access::JwtIssuer;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

use crate::api::internal::{self, KeySource};

/// Sets or removes the issuer whose JWTs are accepted.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetJwtIssuer {
    pub issuer: Option<JwtIssuer>,
}

impl From<SetJwtIssuer> for internal::SetJwtIssuer {
    fn from(SetJwtIssuer { issuer }: SetJwtIssuer) -> Self {
        Self { issuer, source: KeySource::Given }
    }
}
