//! A certificate authority: creates one, loads one, and signs certificates with it.
//!
//! All keys are ECDSA P-256, which every gRPC library supports.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use chronon_text::format_time_seconds;
use chronon_wire::tls::{self, Identity};
use der::{AnyRef, Encode as _, Tag};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData as _, SanType, date_time_ymd,
};
use rustls::pki_types::PrivateKeyDer;

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The subject of its certificate, in DER.
    subject: Vec<u8>,
    expires: SystemTime,
}

/// A new certificate and its key, in PEM.
pub(crate) struct Signed {
    pub certificate: String,
    pub key: String,
    pub expires: SystemTime,
}

impl Authority {
    pub(crate) fn create() -> anyhow::Result<(Self, Signed)> {
        // Distinct names let verifiers tell two authorities apart during a rotation.
        let number = getrandom::u64().map_err(|error| anyhow::anyhow!("cannot get random bytes: {error}"))?;
        let key = KeyPair::generate()?;
        let expires = tls::clock::now() + AUTHORITY_VALIDITY;
        let mut params = params(&format!("Chronon authority {number:016x}"), Vec::new(), expires)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?;
        let subject = tls::describe(certificate.der()).context(UNREADABLE)?.subject;
        let signed = Signed { certificate: certificate.pem(), key: key.serialize_pem(), expires };
        Ok((Self { issuer: Issuer::new(params, key), subject, expires }, signed))
    }

    /// Loads the authority that `key_file` belongs to. During a rotation, `file` has several.
    pub(crate) fn load(file: &Path, key_file: &Path) -> anyhow::Result<Self> {
        let key = KeyPair::try_from(&to_pkcs8(tls::private_key(key_file)?)?)
            .with_context(|| format!("{} is not a usable key", key_file.display()))?;
        let own = tls::certificates(file)?.into_iter().find_map(|certificate| {
            let fields =
                tls::describe(&certificate).filter(|it| it.public_key == key.subject_public_key_info())?;
            Some((fields.common_name?, tls::expiry(&certificate)?, fields.subject, fields.key_identifier))
        });
        let (name, expires, subject, key_identifier) = own.with_context(|| {
            format!("{} is not the key of any authority in {}", key_file.display(), file.display())
        })?;
        let mut params = params(&name, Vec::new(), expires)?;
        // OpenSSL finds an issuer by this, and other tools compute it differently.
        if let Some(identifier) = key_identifier {
            params.key_identifier_method = KeyIdMethod::PreSpecified(identifier);
        }
        let issuer = Issuer::new(params, key);
        Ok(Self { issuer, subject, expires })
    }

    pub(crate) fn expires(&self) -> SystemTime {
        self.expires
    }

    /// Signs a certificate for a new key. Only a node's is valid for servers.
    pub(crate) fn sign(
        &self,
        holder: &Identity,
        hosts: &[String],
        validity: Duration,
    ) -> anyhow::Result<Signed> {
        let key = KeyPair::generate()?;
        let expires = tls::clock::now() + validity;
        anyhow::ensure!(
            expires <= self.expires,
            "the authority expires at {}, before this certificate would; give a shorter --valid-for, or move to \
             a new authority from `chronon tls init`",
            format_time_seconds(self.expires)
        );
        let name = match holder {
            Identity::Admin(name) | Identity::Client(name) => name.clone(),
            node => node.to_string(),
        };
        let mut params = params(&name, hosts.to_vec(), expires)?;
        params.subject_alt_names.push(SanType::URI(holder.uri().try_into()?));
        (params.is_ca, params.use_authority_key_identifier_extension) = (IsCa::ExplicitNoCa, true);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(holder, Identity::Node(_)) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let certificate = params.signed_by(&key, &self.issuer)?;
        // The issuer's name is rebuilt from its common name, which is all that `create` gives it.
        anyhow::ensure!(
            tls::describe(certificate.der()).context(UNREADABLE)?.issuer == self.subject,
            "the authority was not made by `chronon tls init`; issue the certificate with the authority's own \
             tools, and give it the alternative name URI:{}",
            holder.uri()
        );
        Ok(Signed { certificate: certificate.pem(), key: key.serialize_pem(), expires })
    }
}

/// Wraps a P-256 key in the form of SEC 1, as Helm writes it, in that of PKCS #8 (RFC 5208), which rcgen needs.
fn to_pkcs8(key: PrivateKeyDer<'static>) -> anyhow::Result<PrivateKeyDer<'static>> {
    let PrivateKeyDer::Sec1(sec1) = &key else { return Ok(key) };
    let wrap = |tag, content: &[u8]| {
        AnyRef::new(tag, content).and_then(|value| value.to_der()).map_err(anyhow::Error::msg)
    };
    let fields = [P256_HEADER, &wrap(Tag::OctetString, sec1.secret_sec1_der())?].concat();
    Ok(PrivateKeyDer::Pkcs8(wrap(Tag::Sequence, &fields)?.into()))
}

fn params(common_name: &str, hosts: Vec<String>, expires: SystemTime) -> anyhow::Result<CertificateParams> {
    let time = |at: SystemTime| at.duration_since(UNIX_EPOCH).map(|since| date_time_ymd(1970, 1, 1) + since);
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params.not_before, params.not_after) = (time(tls::clock::now() - BACKDATING)?, time(expires)?);
    Ok(params)
}

/// Version 0, and the algorithm `id-ecPublicKey` with the curve `prime256v1`, in DER.
const P256_HEADER: &[u8] =
    b"\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const UNREADABLE: &str = "the new certificate cannot be read back";
const AUTHORITY_VALIDITY: Duration = Duration::from_secs(3650 * 24 * 3600);
/// A new certificate is also valid on a machine whose clock is this far behind.
const BACKDATING: Duration = Duration::from_secs(3600);
