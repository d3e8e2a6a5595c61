//! Finds the names in an X.509 certificate (RFC 5280) that the verifier does not expose.
//!
//! Other fields stay undecoded, so that the verifier alone decides which of them are valid.

use std::net::IpAddr;

use der::asn1::AnyRef;
use der::{Decode as _, Length, Reader as _, SliceReader, Tag, TagNumber, Tagged as _};

/// Returns the first common name of a subject, if it is UTF-8. The subject lacks its outer sequence.
pub(super) fn common_name(subject: &[u8]) -> der::Result<Option<&str>> {
    for set in elements(subject)? {
        for attribute in elements(set.value())? {
            let mut fields = SliceReader::new(attribute.value())?;
            if AnyRef::decode(&mut fields)?.value() == COMMON_NAME {
                // Any string type will do, and `Tag` lacks some of them.
                fields.read_byte()?;
                let length = Length::decode(&mut fields)?;
                return Ok(str::from_utf8(fields.read_slice(length)?).ok());
            }
        }
    }
    Ok(None)
}

/// Returns the IP addresses among a certificate's alternative names. A malformed one has none.
pub(super) fn ip_addresses(certificate: &[u8]) -> Vec<IpAddr> {
    let names = extension(certificate, ALTERNATIVE_NAMES).and_then(sequence).unwrap_or_default();
    let parse = |name: &AnyRef<'_>| {
        let v4 = <[u8; 4]>::try_from(name.value()).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(name.value()).map(IpAddr::from)).ok()
    };
    names.iter().filter(|name| name.tag() == IP_ADDRESS).filter_map(parse).collect()
}

/// Returns the identifier of a certificate's own key, if it has one.
pub(super) fn key_identifier(certificate: &[u8]) -> Option<Vec<u8>> {
    Some(AnyRef::from_der(extension(certificate, KEY_IDENTIFIER)?).ok()?.value().to_vec())
}

fn extension<'a>(certificate: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    let signed_fields = elements(sequence(certificate)?.first()?.value()).ok()?;
    let extensions = signed_fields.iter().find(|field| field.tag() == EXTENSIONS)?;
    sequence(extensions.value())?.iter().find_map(|extension| match elements(extension.value()).ok()?[..] {
        [id, .., content] if id.value() == wanted => Some(content.value()),
        _ => None,
    })
}

fn sequence(encoded: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    elements(AnyRef::from_der(encoded).ok()?.value()).ok()
}

/// Decodes the contents of a sequence or a set, in their written order.
fn elements(contents: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(contents)?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| AnyRef::decode(&mut reader))).collect()
}

/// Object identifiers.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const KEY_IDENTIFIER: &[u8] = &[0x55, 29, 14];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];

const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };
