//! Parses the `PARTITION:SEQUENCE` names of dead letters, and reports names that matched nothing.

use anyhow::Context as _;

use chronon_wire::proto::ext;

/// Fails if the cluster found fewer dead letters than the user named.
pub(super) fn check_found(letters: &[String], found: u32) -> anyhow::Result<()> {
    let named = letters.len();
    anyhow::ensure!(
        named <= found as usize,
        "of the {named} named, {found} were dead letters of this group, and the command applied only to \
         those; `chronon dlq list` shows the group's dead letters"
    );
    Ok(())
}

pub(super) fn letter_name(text: &str) -> anyhow::Result<ext::LetterName> {
    let parts = text.split_once(':').and_then(|(partition, seq)| {
        Some(ext::LetterName { partition_id: partition.parse().ok()?, ready_seq: seq.parse().ok()? })
    });
    parts.with_context(|| format!("{text:?} is not a dead letter; expected PARTITION:SEQUENCE, as in 1000:7"))
}
