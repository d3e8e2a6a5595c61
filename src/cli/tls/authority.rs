//! A certificate authority: creates one, loads one, and signs certificates with it.
//!
//! All keys are ECDSA P-256, which every gRPC library supports.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use chronon_text::format_time_seconds;
use chronon_wire::tls::{self, Identity};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData as _, SanType, date_time_ymd,
};

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The subject of its certificate, in DER.
    subject: Vec<u8>,
    expires: SystemTime,
}

/// A new certificate and its key, in PEM.
pub(super) struct Signed {
    pub certificate: String,
    pub key: String,
    pub expires: SystemTime,
}

impl Authority {
    pub(super) fn create() -> anyhow::Result<(Self, Signed)> {
        // Distinct names let verifiers tell two authorities apart during a rotation.
        let number = getrandom::u64().map_err(|error| anyhow::anyhow!("cannot get random bytes: {error}"))?;
        let (key, expires) = (KeyPair::generate()?, SystemTime::now() + AUTHORITY_VALIDITY);
        let mut params = params(&format!("Chronon authority {number:016x}"), Vec::new(), expires)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?;
        let subject = tls::describe(certificate.der()).context(UNREADABLE)?.subject;
        let signed = Signed { certificate: certificate.pem(), key: key.serialize_pem(), expires };
        Ok((Self { issuer: Issuer::new(params, key), subject, expires }, signed))
    }

    /// Loads the authority that `key_file` belongs to. During a rotation, `file` has several.
    pub(super) fn load(file: &Path, key_file: &Path) -> anyhow::Result<Self> {
        let key = KeyPair::try_from(&tls::private_key(key_file)?)
            .with_context(|| format!("{} is not a usable key", key_file.display()))?;
        let own = tls::certificates(file)?.into_iter().find_map(|certificate| {
            let fields =
                tls::describe(&certificate).filter(|it| it.public_key == key.subject_public_key_info())?;
            Some((fields.common_name?, tls::expiry(&certificate)?, fields.subject))
        });
        let (name, expires, subject) = own.with_context(|| {
            format!("{} is not the key of any authority in {}", key_file.display(), file.display())
        })?;
        let issuer = Issuer::new(params(&name, Vec::new(), expires)?, key);
        Ok(Self { issuer, subject, expires })
    }

    /// Signs a certificate for a new key. Only a node's is valid for servers.
    pub(super) fn sign(
        &self,
        holder: &Identity,
        hosts: &[String],
        validity: Duration,
    ) -> anyhow::Result<Signed> {
        let (key, expires) = (KeyPair::generate()?, SystemTime::now() + validity);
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

fn params(common_name: &str, hosts: Vec<String>, expires: SystemTime) -> anyhow::Result<CertificateParams> {
    let time = |at: SystemTime| at.duration_since(UNIX_EPOCH).map(|since| date_time_ymd(1970, 1, 1) + since);
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params.not_before, params.not_after) = (time(SystemTime::now() - BACKDATING)?, time(expires)?);
    Ok(params)
}

const UNREADABLE: &str = "the new certificate cannot be read back";
const AUTHORITY_VALIDITY: Duration = Duration::from_secs(3650 * 24 * 3600);
/// A new certificate is also valid on a machine whose clock is this far behind.
const BACKDATING: Duration = Duration::from_secs(3600);
