//! The table of optional fields that may precede a command of the event database.

/// The index of each event that has optional fields, with their size.
pub(crate) type FieldSizes = Vec<(usize, u64)>;

/// Returns the command in a body. A body without a whole table is returned as it is.
pub(crate) fn open(body: &[u8]) -> (&[u8], FieldSizes) {
    split_table(body).unwrap_or((body, Vec::new()))
}

fn split_table(body: &[u8]) -> Option<(&[u8], FieldSizes)> {
    let (count, mut rest) = body.strip_prefix(&[0, 0, 4, 0])?.split_first_chunk()?;
    let mut sizes = Vec::new();
    for _ in 0..u64::from_le_bytes(*count) {
        let (item, row) = rest.split_first_chunk()?;
        let (length, fields) = row.split_first_chunk()?;
        let length = u64::from_le_bytes(*length);
        rest = fields.get(usize::try_from(length).ok()?..)?;
        sizes.push((u32::from_le_bytes(*item) as usize, length));
    }
    Some((rest, sizes))
}
