//! The node tokens that a node knows: its own, and those that its peers have announced on their links.
//!
//! A node token admits its holder to the requests port without the catalog. Brokers without TLS present them, and so
//! does an operator who repairs a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronon_core::types::{Hash, NodeId};

use super::members::Members;

/// Clones share the tokens.
#[derive(Clone, Default)]
pub(crate) struct NodeTokens(Arc<Mutex<BTreeMap<NodeId, String>>>);

impl NodeTokens {
    pub(super) fn draw() -> Result<String, getrandom::Error> {
        let mut bytes = [0; DIGITS / 2];
        getrandom::fill(&mut bytes)?;
        Ok(format!("{PREFIX}{:0DIGITS$x}", u128::from_le_bytes(bytes)))
    }

    /// Records a node's token. Returns false if the text is none.
    pub(super) fn note(&self, node: NodeId, token: &str) -> bool {
        let digits = token.strip_prefix(PREFIX).unwrap_or_default();
        let is_valid = digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        if is_valid {
            self.known().insert(node, token.to_owned());
        }
        is_valid
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.known().remove(&node);
    }

    pub(super) fn of(&self, node: NodeId) -> Option<String> {
        self.known().get(&node).cloned()
    }

    /// Returns the credential for a node's requests port. A node without a link to this one may share a peer with it.
    pub(crate) fn credential_for(&self, node: NodeId) -> String {
        self.of(node)
            .unwrap_or_else(|| Vec::from_iter(self.known().values().take(PRESENTED_MAX).cloned()).join(" "))
    }

    /// Returns true if the credential has a member's token. It compares hashes, so that its timing reveals none.
    pub(super) fn admit(&self, credential: &[u8], members: &Members) -> bool {
        let tokens = self.known();
        let of_members = tokens.iter().filter(|(node, _)| !members.excludes(**node));
        let known: Vec<Hash> = of_members.map(|(_, token)| Hash::of(token.as_bytes())).collect();
        credential
            .split(|byte| *byte == b' ')
            .take(PRESENTED_MAX)
            .any(|token| known.contains(&Hash::of(token)))
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for NodeTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.known().keys()).finish()
    }
}

const PREFIX: &str = "chronon_node_";
const DIGITS: usize = 32;
/// This many fit into one credential.
const PRESENTED_MAX: usize = 128;
