//! Initialises a new data directory by writing its first manifest.

use alloc::vec;
use alloc::vec::Vec;

use crate::engine::disk::{DiskOp, DiskOpId, FileId};
use crate::engine::identity::{FormatError, Identity};
use crate::engine::manifest::{FILE_BYTES, Manifest};
use crate::types::{Protocols, u64_of};

/// Returns the operations that format an empty directory for `identity`. Run them one at a time, in
/// order. All groups run VSR.
///
/// # Errors
/// [`FormatError`] if the identity is invalid or has too many groups.
pub fn format(identity: &Identity) -> Result<Vec<DiskOp>, FormatError> {
    format_with(identity, &Protocols::default())
}

/// Like [`format`], with a consensus protocol for each group.
///
/// # Errors
/// [`FormatError`] if the identity is invalid or has too many groups.
pub fn format_with(identity: &Identity, protocols: &Protocols) -> Result<Vec<DiskOp>, FormatError> {
    identity.validate()?;
    let area_of = |mut manifest: Manifest| {
        let hosted = identity.groups.iter().map(|init| (init.group, protocols.of(init.group)));
        manifest.body.protocols = hosted.collect();
        manifest.to_area()
    };
    let too_large = |what| FormatError::TooLarge { groups: identity.groups.len(), what };
    area_of(Manifest::fullest(identity.clone())).map_err(too_large)?;
    let area = area_of(Manifest::first(identity.clone())).map_err(too_large)?;
    let file = FileId::Manifest;
    Ok(vec![
        DiskOp::Allocate { id: DiskOpId(1), file, bytes: u64_of(FILE_BYTES) },
        DiskOp::Write { id: DiskOpId(2), file, offset: 0, data: area.repeat(2).into() },
        DiskOp::Barrier { id: DiskOpId(3) },
    ])
}
