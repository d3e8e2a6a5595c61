//! The table of optional fields that may precede a command of the event database.

/// The index of each event that has optional fields, with their size. That of an origin does not count.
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
        let (fields, later_rows) = fields.split_at_checked(usize::try_from(length).ok()?)?;
        rest = later_rows;
        sizes.push((u32::from_le_bytes(*item) as usize, length - origin_bytes(fields).unwrap_or(0)));
    }
    Some((rest, sizes))
}

/// Returns the size of the origin among tagged fields, if they have one.
fn origin_bytes(mut fields: &[u8]) -> Option<u64> {
    loop {
        let (tag, field) = fields.split_first()?;
        let (length, value) = field.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        if *tag == ORIGIN_FIELD {
            return Some(5 + u64::from(length));
        }
        fields = value.get(length as usize..)?;
    }
}

const ORIGIN_FIELD: u8 = 8;
