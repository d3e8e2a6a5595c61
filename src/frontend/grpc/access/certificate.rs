//! Reads the common name of an X.509 certificate (RFC 5280).

/// Returns the first common name of a DER certificate's subject.
pub(super) fn common_name(certificate: &[u8]) -> Option<&str> {
    let (_, signed) = elements(elements(certificate).next()?.1).next()?;
    // The subject follows the serial number, the signature algorithm, the issuer and the validity.
    let (_, subject) = elements(signed).skip_while(|(tag, _)| *tag == VERSION_TAG).nth(4)?;
    let mut attributes = elements(subject).flat_map(|(_, set)| elements(set));
    attributes.find_map(|(_, attribute)| {
        let mut fields = elements(attribute).map(|(_, contents)| contents);
        fields.next().filter(|id| *id == COMMON_NAME_ID)?;
        str::from_utf8(fields.next()?).ok()
    })
}

/// Splits `bytes` into tags and contents, up to the first malformed element or one of 64 KiB.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, length, rest) = match *bytes {
            [tag, length @ ..=0x7f, ref rest @ ..] | [tag, 0x81, length, ref rest @ ..] => {
                (tag, u16::from(length), rest)
            }
            [tag, 0x82, high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]), rest),
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(usize::from(length))?;
        bytes = rest;
        Some((tag, contents))
    })
}

const VERSION_TAG: u8 = 0xa0;
/// The object identifier 2.5.4.3.
const COMMON_NAME_ID: [u8; 3] = [0x55, 4, 3];
