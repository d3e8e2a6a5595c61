//! Hides the headers of scheduled webhooks in an encoded command.

use chronon_core::codec;
use chronon_core::types::Blob;
use chronon_db::events::Envelope;
use chronon_db::model::Form;

use super::meta::HEADERS_KEY;
use crate::units::usize_of;

/// Overwrites the headers of scheduled webhooks in the body of any command, for display.
pub fn hide_headers_in(body: &mut [u8]) {
    match masked(body) {
        Some(masked) if masked.0.len() == body.len() => body.copy_from_slice(&masked.0),
        // A field that this version cannot read may be a secret too.
        _ => body.fill(b'*'),
    }
}

fn masked(body: &[u8]) -> Option<Blob> {
    let (mut envelope, command) = Envelope::open(body).ok()?;
    for (name, value) in
        envelope.events.0.iter_mut().filter_map(|row| row.fields.webhook_headers.as_mut()).flatten()
    {
        mask(name);
        mask(value);
    }
    for terms in envelope.events.0.iter_mut().filter_map(|row| row.fields.webhook_terms.as_mut()) {
        mask(&mut terms.secret);
    }
    let mut command = command.to_vec();
    mask_after_keys(&mut command);
    Some(match Form::of(body) {
        Form::Folded => command.into(),
        Form::Tagged => envelope.seal(&command),
    })
}

fn mask(text: &mut String) {
    *text = "*".repeat(text.len());
}

/// Masks all that looks like folded headers, whether or not the bytes decode.
fn mask_after_keys(body: &mut [u8]) {
    let key = codec::encode(&HEADERS_KEY);
    // A payload may imitate the key, so all values are found before any is overwritten.
    let values: Vec<(usize, usize)> = (0..body.len())
        .filter_map(|at| {
            let (length, value) = body[at..].strip_prefix(key.as_slice())?.split_first_chunk()?;
            let start = body.len() - value.len();
            Some((start, start + usize_of(u64::from_le_bytes(*length)).min(value.len())))
        })
        .collect();
    let mut hidden_to = 0;
    for (start, end) in values {
        body[start.max(hidden_to).min(end)..end].fill(b'*');
        hidden_to = hidden_to.max(end);
    }
}
