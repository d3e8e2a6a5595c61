//! Makes the values of transactions, and judges the values that a store returns.
//!
//! A transaction that was not acknowledged may appear or vanish at each opening, until a later one
//! is acknowledged: a recovery can read it from the cache, and a crash can then lose it.

use super::guest::Write;
use super::invariant::{ATOMIC, CURRENT, DURABLE, INTACT, Invariant};
use super::scenario::Transaction;
use crate::random::{Purpose, Randomness};
use crate::units::plural;

/// For each key, the index of the commit whose value it has.
type State = Vec<Option<u32>>;

pub(super) struct Violation {
    pub(super) invariant: Invariant,
    pub(super) what: String,
}

pub(super) struct Oracle<'a> {
    /// All keys of the scenario, sorted.
    pub(super) keys: Vec<&'a str>,
    /// The step and the writes of each commit that has begun.
    commits: Vec<(usize, &'a Transaction)>,
    /// Every state that whole transactions have led to, oldest first.
    states: Vec<State>,
    /// The index of the last acknowledged state. A recovery may find it or any later one.
    durable: usize,
    /// The index of the open store's state.
    current: usize,
}

impl<'a> Oracle<'a> {
    pub(super) fn new(keys: Vec<&'a str>) -> Self {
        Self { states: vec![vec![None; keys.len()]], keys, commits: Vec::new(), durable: 0, current: 0 }
    }

    /// Notes that a commit begins, and returns its writes.
    pub(super) fn begin(&mut self, step: usize, transaction: &'a Transaction) -> Vec<Write> {
        let commit = self.commits.len() as u32;
        self.commits.push((step, transaction));
        let mut state = self.states[self.current].clone();
        let mut writes = Vec::new();
        for (key, size) in transaction {
            let index = self.keys.binary_search(&key.as_str()).expect("the scenario has the key");
            state[index] = size.map(|_| commit);
            writes.push(Write { key: key.clone(), value: size.map(|size| value_of(commit, key, size)) });
        }
        self.states.push(state);
        writes
    }

    /// Notes that the last commit succeeded.
    pub(super) fn acknowledge(&mut self) {
        let newest = self.states.len() - 1;
        assert!(self.current < newest, "a commit has begun");
        // A store need not sync for a transaction that changes nothing.
        if self.states[newest] != self.states[self.current] {
            self.durable = newest;
        }
        self.current = newest;
    }

    /// Judges the value of every key. Later commits build on these values, even if they are wrong,
    /// so that a run can ignore an invariant.
    pub(super) fn judge(&mut self, values: &[Option<Vec<u8>>], has_reopened: bool) -> Vec<Violation> {
        let found = match self.state_of(values) {
            Ok(state) => state,
            Err(what) => return vec![Violation { invariant: INTACT, what }],
        };
        let allowed =
            if has_reopened { self.durable..self.states.len() } else { self.current..self.current + 1 };
        if let Some(index) = allowed.clone().find(|index| self.states[*index] == found) {
            self.current = index;
            return Vec::new();
        }
        let allowed = &self.states[allowed];
        let is_whole = self.states.contains(&found);
        let has_stale_key = (0..found.len()).any(|key| allowed.iter().all(|state| state[key] != found[key]));
        let mut violations = Vec::new();
        if is_whole || has_stale_key {
            let invariant = if has_reopened { DURABLE } else { CURRENT };
            violations.push(Violation { invariant, what: self.difference(&found, &allowed[0]) });
        }
        if !is_whole {
            let nearest = self.states.iter().rev().min_by_key(|state| differing_keys(&found, state).count());
            let difference = self.difference(&found, nearest.expect("the empty state exists"));
            let what = format!("the keys show a mix of transactions: {difference}");
            violations.push(Violation { invariant: ATOMIC, what });
        }
        self.current = self.states.len();
        self.states.push(found);
        violations
    }

    fn state_of(&self, values: &[Option<Vec<u8>>]) -> Result<State, String> {
        assert_eq!(values.len(), self.keys.len(), "every key was read");
        let pairs = self.keys.iter().zip(values);
        pairs.map(|(key, value)| value.as_ref().map(|value| self.writer_of(key, value)).transpose()).collect()
    }

    fn writer_of(&self, key: &str, value: &[u8]) -> Result<u32, String> {
        let length = plural(value.len(), "byte");
        let unknown = || format!("{key} has {length} that no step wrote to it");
        let commit = !u32::from_le_bytes(*value.first_chunk().ok_or_else(unknown)?);
        let (step, transaction) = self.commits.get(commit as usize).ok_or_else(unknown)?;
        let size = transaction.get(key).copied().flatten().ok_or_else(unknown)?;
        let written = value_of(commit, key, size);
        if written != value {
            let offset = written.iter().zip(value).take_while(|(expected, found)| expected == found).count();
            return Err(format!(
                "{key} has {length}, which differ from the {size} of step {step} at byte {offset}"
            ));
        }
        Ok(commit)
    }

    fn difference(&self, found: &State, expected: &State) -> String {
        let in_words = |commit: Option<u32>| match commit {
            Some(commit) => format!("the value of step {}", self.commits[commit as usize].0),
            None => "no value".to_owned(),
        };
        let mut keys = differing_keys(found, expected);
        let key = keys.next().expect("the states differ");
        let text =
            format!("{} has {} instead of {}", self.keys[key], in_words(found[key]), in_words(expected[key]));
        match keys.count() {
            0 => text,
            count => format!("{text} ({} keys differ)", count + 1),
        }
    }
}

fn differing_keys(state: &State, other: &State) -> impl Iterator<Item = usize> {
    (0..state.len()).filter(|key| state[*key] != other[*key])
}

/// Returns bytes that name their commit. The number is inverted, so that zeros name none.
fn value_of(commit: u32, key: &str, size: usize) -> Vec<u8> {
    let key_words: Vec<u64> = key.bytes().map(u64::from).collect();
    let mut draw = Randomness::new(0, 0).draw(Purpose::Workload, commit.into(), &key_words);
    let mut pattern = (!commit).to_le_bytes().to_vec();
    while pattern.len() < size.min(PATTERN_BYTES) {
        pattern.extend_from_slice(&draw.word().to_le_bytes());
    }
    pattern.truncate(PATTERN_BYTES);
    let mut value = pattern.repeat(size.div_ceil(PATTERN_BYTES));
    value.truncate(size);
    value
}

/// A prime, so that the pages of a long value differ from each other.
const PATTERN_BYTES: usize = 1021;
