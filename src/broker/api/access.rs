//! Credentials, and the calls about access control. No secret enters the broker: a front end passes
//! the hash of a token, or the claims of a JWT whose signature it has verified.
//!
//! A front end first calls `Authorize`, unless checking is off. That refuses a request before its body is read, and
//! covers the methods that the front end answers by itself. The requests port calls `Administer` for each
//! connection, and closes the connection when that stream fails.

use std::sync::Arc;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Hash, Nanos, Timestamp};
use chronon_db::catalog::access::{Allotment, Identity, JwtIssuer, JwtKey, TokenId};

/// The proof of identity that comes with a call.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Credential {
    #[default]
    None,
    /// The hash of an API token.
    Token(Hash),
    Jwt(Arc<Claims>),
    /// A name in a client certificate that the TLS handshake has verified.
    Certificate(Arc<String>),
    /// The front end has rejected the credential for this reason.
    Rejected(Arc<String>),
    /// A JWT that the front end has not verified, because checking was off.
    Unverified,
}

/// The content of a JWT with a valid signature.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Claims {
    pub subject: String,
    pub issuer: String,
    /// The audience among the token's that the cluster required.
    pub audience: String,
    /// The key that has signed it.
    pub key: JwtKey,
    pub not_before: Timestamp,
    pub expires: Timestamp,
}

/// The driver's id for a client's connection. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ConnectionId(pub u64);

/// Checks a client's request before the front end reads its body, and counts its connection. It is
/// the only check of a request that the front end answers by itself.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Authorize {
    /// The front end's name for the request, for the audit trail.
    pub method: String,
    pub connection: ConnectionId,
    /// True if the answer shows the state of the cluster, as that of a `ClusterStatus` does.
    pub shows_cluster: bool,
}

/// Fails as soon as the caller's credential is no longer valid, and never succeeds. A front end
/// makes this call for a stream that has no other open call while it is idle.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct WatchCredential;

/// Admits a client to the requests port, whose users can read and change everything. The stream has
/// one item, and fails as soon as the caller is no longer an administrator.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Administer {
    /// The client's address, for the audit trail.
    pub client: String,
    /// True if the client has shown an administrator's certificate.
    pub is_certified: bool,
}

/// Reads the keys with which a front end verifies a JWT. It needs no credential.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetJwtIssuer;

/// Sets or removes the issuer whose JWTs are accepted.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetJwtIssuer {
    pub issuer: Option<JwtIssuer>,
    pub source: KeySource,
}

/// The origin of the keys in a [`SetJwtIssuer`].
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum KeySource {
    /// The caller has given them.
    Given,
    /// The front end has fetched them from the caller's URL.
    Url(String),
    /// The node has fetched them again. This needs no credential, so a client must never be able to choose it.
    Rotation { url: String, replaces: Box<JwtIssuer> },
}

/// Turns checking on, and adds the first administrator's token.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EnableAccess {
    pub hash: Hash,
}

/// Turns checking off.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DisableAccess;

/// Asks whether checking is on, and who the caller is.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeAccess;

/// The result of a [`DescribeAccess`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AccessDescription {
    pub is_enabled: bool,
    /// `None` if the call was not checked.
    pub caller: Option<(String, Identity)>,
    /// The caller's allotment.
    pub allotment: Allotment,
    pub jwt_issuer: Option<String>,
}

/// Creates an identity, or replaces its rights and quotas.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetIdentity {
    pub name: String,
    pub identity: Identity,
    pub allotment: Allotment,
}

/// Lists identities by name.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListIdentities {
    pub page: String,
}

/// Deletes an identity with its tokens.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeleteIdentity {
    pub name: String,
}

/// Adds a token to an identity.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreateToken {
    pub hash: Hash,
    pub name: String,
    /// The identity to create, which must equal an existing one. With `None`, it must exist.
    pub identity: Option<Identity>,
    /// The allotment of `identity`, if that is given.
    pub allotment: Allotment,
    pub lifetime: Option<Nanos>,
}

/// Lists all tokens by id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListTokens;

/// Deletes a token.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RevokeToken {
    pub id: TokenId,
}

/// Stores the salted keys with which a token authenticates by SASL SCRAM.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SetScramKeys {
    pub id: TokenId,
    pub keys: Blob,
}

/// Reads the unexpired tokens with SCRAM keys whose id or identity is `user`, newest first. It needs no
/// credential, so a front end must never show the reply.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GetScramKeys {
    pub user: String,
}
