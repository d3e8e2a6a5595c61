//! Splits a history by the `key` of its operations, because each key is checked alone.

use std::collections::BTreeMap;

use super::findings::brief;
use crate::checker::history::{End, History, Operation};
use crate::checker::named::{CheckError, Part, unfit};
use crate::checker::value::Value;

/// The operations of a history that have the same `key`.
pub(super) struct Object<'h> {
    pub(super) history: &'h History,
    indexes: Vec<usize>,
}

impl<'h> Object<'h> {
    pub(super) fn all(history: &'h History) -> Vec<Self> {
        let mut keys: BTreeMap<&Value, Vec<usize>> = BTreeMap::new();
        for (index, operation) in history.operations().iter().enumerate() {
            keys.entry(&operation.key).or_default().push(index);
        }
        keys.into_values().map(|indexes| Self { history, indexes }).collect()
    }

    /// Returns the operations in invocation order, each with its index in the history.
    pub(super) fn operations(&self) -> impl Iterator<Item = (usize, &'h Operation)> {
        self.indexes.iter().map(|index| (*index, &self.history.operations()[*index]))
    }

    pub(super) fn success_count(&self) -> usize {
        self.operations().filter(|(_, operation)| matches!(operation.end, End::Ok { .. })).count()
    }

    /// Returns the error for an operation whose `f` is none of `supported`.
    pub(super) fn unsupported(&self, index: usize, supported: &str) -> CheckError {
        unfit(self.history, index, Part::F, format!("this model supports only {supported}"))
    }

    /// Returns the error for an argument or a result that has the wrong form.
    pub(super) fn malformed(&self, index: usize, part: Part, found: &Value, expected: &str) -> CheckError {
        unfit(self.history, index, part, format!("found {}; expected {expected}", brief(found)))
    }
}
