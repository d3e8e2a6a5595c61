//! The crash test's record of sent and acknowledged writes, stored beside the node's data.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use chronon_core::types::Op;
use serde::{Deserialize, Serialize};

use super::Tally;
use super::setup::Setup;

/// The number of writing sessions. Each has its own key and one write in flight.
pub(super) const KEYS: usize = 32;

/// The state of a crash test between its steps.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Notes {
    /// The number of times that the node was killed.
    round: u64,
    /// The highest op that was acknowledged.
    acknowledged_op: u64,
    keys: Vec<Key>,
    #[serde(default)]
    pub setup: Setup,
}

/// The known state of one key. Its writes are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
struct Key {
    /// The last write that was acknowledged, or read back.
    acknowledged: u64,
    /// The last write that was sent: `acknowledged`, or the one after it.
    asked: u64,
}

impl Notes {
    pub(super) fn new(setup: Setup) -> Self {
        Self { round: 0, acknowledged_op: 0, keys: vec![Key::default(); KEYS], setup }
    }

    /// Reads the notes of the test in `dir`.
    pub(super) fn read(dir: &Path) -> anyhow::Result<Self> {
        let path = file(dir);
        let text = chronon_server::small_file::read(&path).with_context(|| {
            format!(
                "{} is not a crash test directory; create one with `chronon crash-test clean`",
                dir.display()
            )
        })?;
        let notes: Self =
            serde_json::from_str(&text).with_context(|| format!("cannot read {}", path.display()))?;
        anyhow::ensure!(
            notes.keys.len() == KEYS,
            "{}: found {} keys, expected {KEYS}",
            path.display(),
            notes.keys.len()
        );
        Ok(notes)
    }

    pub(super) fn save(&self, dir: &Path) -> anyhow::Result<()> {
        let path = file(dir);
        let text = serde_json::to_string(self).context("cannot encode the state of the crash test")?;
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Removes an earlier test from `dir`, and returns true if there was one. Fails, and removes
    /// nothing, if `dir` holds anything else.
    pub(super) fn remove_test(dir: &Path) -> anyhow::Result<bool> {
        if file(dir).is_file() {
            super::empty(dir).with_context(|| format!("cannot empty {}", dir.display()))?;
            return Ok(true);
        }
        let is_empty =
            chronon_server::disk::contents(dir).map_or(true, |mut entries| entries.next().is_none());
        anyhow::ensure!(is_empty, "{} is neither empty nor a crash test directory", dir.display());
        Ok(false)
    }

    pub(super) fn round(&self) -> u64 {
        self.round
    }

    pub(super) fn acknowledged_op(&self) -> Op {
        Op::new(self.acknowledged_op)
    }

    /// Starts a round of writes.
    pub(super) fn begin_round(&mut self) {
        self.round += 1;
    }

    /// Records that the next write to a key is sent, and returns its number.
    pub(super) fn ask(&mut self, key: usize) -> u64 {
        let key = &mut self.keys[key];
        key.asked = key.acknowledged + 1;
        key.asked
    }

    /// Records that the last write sent to a key was acknowledged.
    pub(super) fn acknowledge(&mut self, key: usize, op: Op) {
        let key = &mut self.keys[key];
        key.acknowledged = key.asked;
        self.acknowledged_op = self.acknowledged_op.max(op.get());
    }

    /// Checks the recovered values against the notes. A write that survived counts as acknowledged
    /// from now on.
    pub(super) fn judge(&mut self, values: &[Option<Vec<u8>>]) -> anyhow::Result<Tally> {
        let mut tally = Tally::default();
        for (index, (key, value)) in self.keys.iter_mut().zip(values).enumerate() {
            let found = match value {
                None => 0,
                Some(value) => number_of(index, value).with_context(|| {
                    format!("key {index} holds {} bytes that were never written to it", value.len())
                })?,
            };
            anyhow::ensure!(
                found >= key.acknowledged,
                "LOST: key {index} holds write {found}, but write {} was acknowledged",
                key.acknowledged
            );
            anyhow::ensure!(
                found <= key.asked,
                "INVENTED: key {index} holds write {found}, but write {} was the last one sent",
                key.asked
            );
            if key.asked > key.acknowledged {
                *(if found == key.asked { &mut tally.survived } else { &mut tally.gone }) += 1;
            }
            *key = Key { acknowledged: found, asked: found };
        }
        Ok(tally)
    }
}

/// Returns the value of a write: its number, then bytes derived from the key and the number.
pub(super) fn value(key: usize, number: u64) -> Vec<u8> {
    let word = (key as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ number.wrapping_mul(0xff51_afd7_ed55_8ccd);
    let is_long = (word >> 40).is_multiple_of(LONG_EVERY);
    let words = 1 + (word >> 8) as usize % VALUE_WORDS_MAX + if is_long { LONG_WORDS } else { 0 };
    let mut value = number.to_le_bytes().to_vec();
    (0..words as u64).for_each(|index| value.extend_from_slice(&word.wrapping_add(index).to_le_bytes()));
    value
}

/// Returns the number of the write that produced this value, or `None` if no write did.
fn number_of(key: usize, found: &[u8]) -> Option<u64> {
    let number = u64::from_le_bytes(found.get(..8)?.try_into().ok()?);
    (value(key, number) == found).then_some(number)
}

fn file(dir: &Path) -> PathBuf {
    dir.join("crash-test.json")
}

/// The length limit of a normal value, in 8-byte words.
const VALUE_WORDS_MAX: usize = 500;
/// One value in `LONG_EVERY` has `LONG_WORDS` more words, close to a register's limit. An entry
/// with two such values takes the journal's zero-copy path.
const LONG_EVERY: u64 = 32;
const LONG_WORDS: usize = 7500;

#[cfg(test)]
mod tests {
    use super::{KEYS, Notes, Op, Setup, value};

    fn read_back(numbers: impl Fn(usize) -> u64) -> Vec<Option<Vec<u8>>> {
        let held = |key| Some(numbers(key)).filter(|number| *number > 0).map(|number| value(key, number));
        (0..KEYS).map(held).collect()
    }

    fn after_two_writes_and_a_third() -> Notes {
        let mut notes = Notes::new(Setup::default());
        for op in 1..=2 {
            notes.ask(5);
            notes.acknowledge(5, Op::new(op));
        }
        notes.ask(5);
        notes
    }

    #[test]
    fn a_sent_write_may_survive_and_an_acknowledged_one_must() {
        for (found, survived) in [(2, 0), (3, 1)] {
            let values = read_back(|key| if key == 5 { found } else { 0 });
            let tally = after_two_writes_and_a_third().judge(&values).unwrap();
            assert_eq!((tally.survived, tally.gone), (survived, 1 - survived));
        }
        let lost = read_back(|key| u64::from(key == 5));
        let error = after_two_writes_and_a_third().judge(&lost).unwrap_err().to_string();
        assert!(error.starts_with("LOST: key 5 holds write 1"), "{error}");
    }

    #[test]
    fn a_value_that_was_never_written_is_reported() {
        let values = read_back(|key| if key == 5 { 4 } else { 0 });
        let error = after_two_writes_and_a_third().judge(&values).unwrap_err().to_string();
        assert!(error.starts_with("INVENTED: key 5 holds write 4"), "{error}");
        let mut values = read_back(|key| if key == 5 { 2 } else { 0 });
        values[5].as_mut().unwrap()[20] ^= 1;
        let error = after_two_writes_and_a_third().judge(&values).unwrap_err().to_string();
        assert!(error.contains("were never written"), "{error}");
        let elsewhere = read_back(|key| u64::from(key == 6));
        assert!(Notes::new(Setup::default()).judge(&elsewhere).is_err());
    }
}
