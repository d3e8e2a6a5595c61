//! The token with which a machine joins a self-managed cluster.
//!
//! ```text
//! chronon-join_ base64url( secret | authority's subject | authority's public key | addresses | checksum )
//! ```
//!
//! The joining machine trusts only that authority, so it shows the secret to no other cluster. The secret is an
//! API token, which the catalog expires and revokes like any other.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use chronon_broker::membership::join_token_command;
use chronon_client::Connector;
use chronon_client::events::Token;
use chronon_core::codec;
use chronon_core::types::{Hash, Nanos};
use chronon_db::catalog::access::AccessAnswer;
use chronon_server::net::peer_resolver::Place;
use chronon_wire::tls;
use rustls::RootCertStore;
use rustls::pki_types::TrustAnchor;

use crate::status::map::Catalog;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct JoinToken {
    pub secret: Token,
    pub authority: TrustAnchor<'static>,
    /// The requests addresses of some nodes.
    pub addresses: Vec<Place>,
}

type Fields = (String, Vec<u8>, Vec<u8>, Vec<String>);

impl JoinToken {
    /// Draws a token, and stores its hash in the catalog.
    pub(crate) fn issue(
        catalog: &Catalog,
        authority_file: &Path,
        mut addresses: Vec<Place>,
        lifetime: Duration,
    ) -> anyhow::Result<Self> {
        addresses.truncate(ADDRESSES_MAX);
        let authority = read_anchor(authority_file)?;
        let secret = Token::draw()?;
        let lifetime = Nanos::from_nanos(lifetime.as_nanos().try_into()?);
        let command = join_token_command(Hash::of(secret.expose().as_bytes()), lifetime);
        catalog.execute::<AccessAnswer>(command.body())??;
        Ok(Self { secret, authority, addresses })
    }

    /// Reads a token as it is pasted, with any quotes around it or line breaks in it. No error repeats it.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        anyhow::ensure!(text.len() <= TEXT_BYTES_MAX, "a join token has at most {TEXT_BYTES_MAX} bytes");
        let text = text.replace(|letter: char| letter.is_whitespace() || "\u{feff}\"'".contains(letter), "");
        let encoded = text.strip_prefix(PREFIX).with_context(|| {
            format!("a join token starts with {PREFIX}; create one with `chronon cluster join-token`")
        })?;
        Self::decode(encoded).context("the join token is incomplete or mistyped; copy it again")
    }

    pub(crate) fn expose(&self) -> String {
        let fields: Fields = (
            self.secret.expose().to_owned(),
            self.authority.subject.to_vec(),
            self.authority.subject_public_key_info.to_vec(),
            self.addresses.iter().map(Place::to_string).collect(),
        );
        let mut bytes = codec::encode(&fields);
        let checksum = Hash::of(&bytes);
        bytes.extend_from_slice(&checksum.as_bytes()[..CHECKSUM_BYTES]);
        format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }

    pub(crate) fn connector(&self) -> Connector {
        Connector::trusting(RootCertStore { roots: vec![self.authority.clone()] })
            .with_token(self.secret.expose())
    }

    fn decode(encoded: &str) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        if !Hash::of(body).as_bytes().starts_with(checksum) {
            return None;
        }
        let (secret, subject, public_key, addresses): Fields = codec::decode(body).ok()?;
        Some(Self {
            secret: Token::new(&secret).ok()?,
            authority: TrustAnchor {
                subject: subject.into(),
                subject_public_key_info: public_key.into(),
                name_constraints: None,
            },
            addresses: addresses.iter().map(|address| address.parse().ok()).collect::<Option<_>>()?,
        })
    }
}

/// Reads the name and the public key of the one authority in a file.
pub(crate) fn read_anchor(file: &Path) -> anyhow::Result<TrustAnchor<'static>> {
    let mut anchors = tls::authorities(file)?.roots;
    anyhow::ensure!(anchors.len() == 1, "{} must hold only the cluster's own authority", file.display());
    Ok(anchors.remove(0))
}

pub(crate) const LIFETIME_DEFAULT: Duration = Duration::from_secs(24 * 3600);
const PREFIX: &str = "chronon-join_";
const ADDRESSES_MAX: usize = 3;
const CHECKSUM_BYTES: usize = 4;
const TEXT_BYTES_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_token_survives_pasting_and_fails_if_it_is_cut(key: Vec<u8>, cut: prop::sample::Index) {
            let token = JoinToken {
                secret: Token::new("secret").unwrap(),
                authority: TrustAnchor {
                    subject: vec![1].into(),
                    subject_public_key_info: key.into(),
                    name_constraints: None,
                },
                addresses: vec!["node-1:9100".parse().unwrap(), "[fd00::1]:9100".parse().unwrap()],
            };
            let text = token.expose();
            let (head, tail) = text.split_at(cut.index(text.len()));
            prop_assert_eq!(JoinToken::parse(&format!("\u{feff}\"{head}\r\n  {tail}\"\n")).unwrap(), token);
            prop_assert!(JoinToken::parse(head).is_err());
        }
    }
}
