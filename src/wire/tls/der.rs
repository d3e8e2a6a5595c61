//! Reads the fields of an X.509 certificate (RFC 5280) that the verifier does not expose.
//!
//! Nothing here validates a certificate. A malformed one yields fewer fields, or none.

use std::net::IpAddr;

/// Returns the first common name of a subject, which is given without its outer sequence.
pub(super) fn common_name(subject: &[u8]) -> Option<&str> {
    let mut attributes = elements(subject).flat_map(|(_, set)| elements(set));
    let value = attributes.find_map(|(_, attribute)| last_field_of(attribute, COMMON_NAME))?;
    str::from_utf8(value).ok()
}

/// Returns the IP addresses among a certificate's alternative names.
pub(super) fn ip_addresses(certificate: &[u8]) -> Vec<IpAddr> {
    let addresses = elements(alternative_names(certificate).unwrap_or_default());
    let parse = |bytes: &[u8]| {
        let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    };
    addresses.filter(|(tag, _)| *tag == IP_ADDRESS).filter_map(|(_, bytes)| parse(bytes)).collect()
}

fn alternative_names(certificate: &[u8]) -> Option<&[u8]> {
    let (_, extensions) = elements(first(first(certificate)?)?).find(|(tag, _)| *tag == EXTENSIONS)?;
    let mut extensions = elements(first(extensions)?);
    first(extensions.find_map(|(_, extension)| last_field_of(extension, ALTERNATIVE_NAMES))?)
}

/// Returns the last field of a sequence that starts with the object identifier `id`.
fn last_field_of<'a>(sequence: &'a [u8], id: &[u8]) -> Option<&'a [u8]> {
    let mut fields = elements(sequence).map(|(_, contents)| contents);
    fields.next().filter(|found| *found == id).and_then(|_| fields.last())
}

fn first(bytes: &[u8]) -> Option<&[u8]> {
    elements(bytes).next().map(|(_, contents)| contents)
}

/// Splits `bytes` into tags and contents, up to the first malformed element or one of 64 KiB.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match *bytes {
            [tag, length @ ..=0x7f, ref rest @ ..] | [tag, 0x81, length, ref rest @ ..] => {
                (tag, length.into(), rest)
            }
            [tag, 0x82, high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]).into(), rest),
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        bytes = rest;
        Some((tag, contents))
    })
}

/// Object identifiers.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
/// Tags.
const EXTENSIONS: u8 = 0xa3;
const IP_ADDRESS: u8 = 0x87;
