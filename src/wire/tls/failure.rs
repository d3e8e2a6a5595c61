//! Explains a failed TLS handshake with its cause and its remedy. "It" is the other side.

use std::io;

use rustls::{AlertDescription, CertificateError, InvalidMessage};

use super::remedy;
use super::verifier::WrongHolder;

/// Returns the cause of a TLS failure, and the remedy if there is a usual one.
pub fn explain(error: &rustls::Error) -> String {
    let text = match error {
        _ if is_plain_text(error) => NO_TLS,
        _ if let Some(remedy) = remedy(error) => remedy,
        rustls::Error::InvalidCertificate(CertificateError::Other(other))
            if let Some(holder) = other.0.downcast_ref::<WrongHolder>() =>
        {
            return holder.to_string();
        }
        rustls::Error::InvalidCertificate(cause) if let Some(text) = of_certificate(cause) => text,
        rustls::Error::AlertReceived(alert) if let Some(text) = of_alert(*alert) => text,
        rustls::Error::NoCertificatesPresented => {
            "it presented no certificate; it needs --tls-certificate and --tls-key, or their equivalents"
        }
        _ => return format!("TLS failed: {error}"),
    };
    text.to_owned()
}

/// Returns true if the other side has sent something other than TLS.
pub fn is_plain_text(error: &rustls::Error) -> bool {
    matches!(error, rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType))
}

/// Returns the TLS error that an I/O error wraps.
pub fn cause_of(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn of_certificate(cause: &CertificateError) -> Option<&'static str> {
    use CertificateError as Cause;
    Some(match cause {
        Cause::UnknownIssuer | Cause::BadSignature => {
            "its certificate is from an unknown authority; issue it with this cluster's authority, or add its \
             authority to this side's CA file (`node_ca` on a node, --tls-ca for a command)"
        }
        Cause::Expired | Cause::ExpiredContext { .. } => {
            "its certificate has expired; renew it with `chronon tls renew`"
        }
        Cause::NotValidYet | Cause::NotValidYetContext { .. } => {
            "its certificate is not valid yet; check the clocks of both machines"
        }
        Cause::InvalidPurpose | Cause::InvalidPurposeContext { .. } => {
            "its certificate is not for this use; a node needs one for both server and client authentication, \
             as from `chronon tls issue --node`"
        }
        _ => return None,
    })
}

fn of_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "it does not trust the authority of this side's certificate; use a certificate of its authority, or \
             add this one to its CA file (`node_ca` on a node, --tls-ca for a command)"
        }
        AlertDescription::CertificateExpired => {
            "it finds this side's certificate expired or not valid yet; renew it with `chronon tls renew`, or \
             check the clocks"
        }
        AlertDescription::CertificateRequired => {
            "it requires a client certificate; give --tls-certificate and --tls-key"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => {
            "it rejects this side's certificate as another holder's, or as not for this use; its log has the \
             details"
        }
        _ => return None,
    })
}

const NO_TLS: &str = "it does not use TLS; turn TLS on there (`node_certificate`, `node_key` and `node_ca`), or \
    allow plain TCP here (`node_tls = \"prefer\"` on a node, no --tls-ca for a command)";
