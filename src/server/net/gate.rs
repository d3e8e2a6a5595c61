//! Knows whether the requests port asks for a credential even without TLS, and judges credentials.
//!
//! It asks while access control is on. The file with the node token exists for just that long, so a restarted node
//! asks from its first moment, before it has read the catalog.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use chronon_core::types::NodeId;

use super::connection::Connection;
use super::members::Members;
use super::node_tokens::NodeTokens;
use super::rights::{Decided, Rights, Verdicts};
use crate::small_file;

#[derive(Debug)]
pub(crate) struct Gate {
    file: PathBuf,
    node: NodeId,
    tokens: NodeTokens,
    rights: Rights,
    is_protected: bool,
}

impl Gate {
    pub(crate) fn load(
        data_dir: &Path,
        node: NodeId,
        tokens: NodeTokens,
        rights: Rights,
    ) -> io::Result<Self> {
        let file = data_dir.join(FILE);
        let stored = match small_file::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // A damaged token is replaced below.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(String::new()),
            read => Some(read?),
        };
        rights.remember(stored.is_some());
        let gate = Self { file, node, tokens, rights, is_protected: stored.is_some() };
        if !stored.is_some_and(|token| gate.tokens.note(node, token.trim())) {
            gate.tokens.note(node, &NodeTokens::draw().map_err(|error| io::Error::other(error.to_string()))?);
            if gate.is_protected {
                gate.store();
            }
        }
        Ok(gate)
    }

    /// Follows the broker's knowledge of access control.
    pub(crate) fn refresh(&mut self) {
        let is_on = self.rights.is_protected();
        if std::mem::replace(&mut self.is_protected, is_on) != is_on {
            self.rights.remember(is_on);
            self.store();
        }
    }

    pub(crate) fn members(&self) -> &Members {
        &self.rights.members
    }

    pub(super) fn asks(&self) -> bool {
        self.is_protected
    }

    /// Starts to judge the credential that a client has sent.
    pub(super) fn judge(&self, client: &Connection, credential: &[u8]) -> Box<dyn Verdicts> {
        if self.tokens.admit(credential, self.members()) {
            return Box::new(Decided(Some(Ok(()))));
        }
        self.rights.ask(client.address(), client.layer().identity(), credential)
    }

    /// Returns the warning for a node that does not require TLS.
    pub(crate) fn warning(&self) -> Option<String> {
        self.is_protected.then(|| OPEN_PEER_PORT.to_owned())
    }

    fn store(&self) {
        let stored = if self.is_protected { self.write_token() } else { fs::remove_file(&self.file) };
        if let Err(error) = stored {
            tracing::warn!(%error, "cannot update {}", self.file.display());
        }
    }

    fn write_token(&self) -> io::Result<()> {
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&self.file)?;
        writeln!(file, "{}", self.tokens.of(self.node).expect("a node has its own token"))?;
        file.sync_all()
    }
}

const FILE: &str = "node-token";
pub(crate) const OPEN_PEER_PORT: &str = "the peer port is still open, so whoever reaches it can pose as a node and \
    bypass access control; run `chronon tls init`, and require TLS with `node_certificate`, `node_key` and `node_ca`";
