//! A violation of an event invariant, before its node and group are attached.

use std::panic::Location;

use crate::oracle::Violation;
use crate::oracle::prose::in_words;

/// A violated invariant, its message and the source line that detected it.
#[derive(Debug)]
pub(super) struct Broken {
    pub invariant: &'static str,
    what: String,
    site: &'static Location<'static>,
}

impl Broken {
    #[track_caller]
    pub(super) fn new(invariant: &'static str, what: String) -> Self {
        Self { invariant, what, site: Location::caller() }
    }

    pub(super) fn violation(self) -> Violation {
        let node = None;
        let group = None;
        Violation { invariant: self.invariant, node, group, what: in_words(&self.what), site: self.site }
    }
}
