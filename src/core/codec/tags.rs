//! Tags: the `u32` at the start of a body that tells its family.

/// The node's own answers and requests, which travel as those of an application do.
pub(crate) const FREEZE_ANSWER: u32 = 0x46 << 16;
pub(crate) const EXCERPT_ANSWER: u32 = 0x58 << 16;
pub(crate) const REPAIR: u32 = 0x52 << 16;

/// Splits a body into its tag and the rest.
#[inline]
pub fn split(body: &[u8]) -> Option<(u32, &[u8])> {
    body.split_first_chunk().map(|(tag, rest)| (u32::from_le_bytes(*tag), rest))
}

/// Returns the rest of a body, if it has this tag.
#[inline]
pub fn strip(body: &[u8], tag: u32) -> Option<&[u8]> {
    body.strip_prefix(&tag.to_le_bytes())
}
