//! Tells the operator what a restore has left out. The texts travel in a gRPC header, so they are short and ASCII.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

use super::RestoreProgress;

#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct Notices {
    texts: Vec<String>,
    /// The number of notices for which there was no room.
    further: u64,
    /// True if one of them tells of something that the cluster lacks, or has otherwise than the backup.
    has_loss: bool,
}

impl RestoreProgress {
    /// Returns true if the restore has left something out or changed it. [`Self::warning`] says what.
    pub fn is_incomplete(&self) -> bool {
        self.notices.has_loss || self.schedules_from_now > 0
    }
}

impl Notices {
    pub(crate) fn add(&mut self, text: &str) {
        self.has_loss = true;
        let text = printable(text);
        if self.texts.contains(&text) {
            return;
        }
        if self.texts.iter().map(String::len).sum::<usize>() < TOTAL_BYTES_MAX {
            self.texts.push(text);
        } else {
            self.further += 1;
        }
    }

    /// Adds a notice that others must not crowd out.
    pub(crate) fn add_first(&mut self, text: &str) {
        self.has_loss = true;
        self.inform(text);
    }

    /// Like [`Self::add_first`], for a notice that tells of no loss.
    pub(crate) fn inform(&mut self, text: &str) {
        let text = printable(text);
        if !self.texts.contains(&text) {
            self.texts.insert(0, text);
        }
    }

    pub(super) fn texts(&self) -> Vec<String> {
        let further =
            (self.further > 0).then(|| format!("{} more such warnings are not shown", self.further));
        self.texts.iter().cloned().chain(further).collect()
    }
}

fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars().take(TEXT_BYTES_MAX) {
        match character {
            ' '..='~' => escaped.push(character),
            _ => escaped.extend(character.escape_default()),
        }
    }
    escaped.truncate(TEXT_BYTES_MAX);
    escaped
}

const TEXT_BYTES_MAX: usize = 1000;
const TOTAL_BYTES_MAX: usize = 4000;

#[cfg(test)]
mod tests {
    use super::Notices;

    #[test]
    fn any_notices_fit_into_a_header() {
        let mut notices = Notices::default();
        for number in 0..100 {
            notices.add(&format!("{number}{}", "\u{e9}\n".repeat(999)));
        }
        notices.add_first("first");
        let text = notices.texts().concat();
        assert!(text.starts_with("first") && text.ends_with("96 more such warnings are not shown"));
        assert!(text.len() < 5000 && text.bytes().all(|byte| (b' '..=b'~').contains(&byte)));
    }
}
