//! Unstable: the peer addresses from the placement map. A file keeps them, so that a restarted node finds the
//! catalog even if all the nodes of its configuration have left.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use chronon_core::types::NodeId;

use crate::small_file;

/// The nodes of the last map, each with its address or an empty text.
#[derive(Debug)]
pub(crate) struct Roster {
    file: PathBuf,
    pub nodes: BTreeMap<NodeId, String>,
}

impl Roster {
    /// Reads the file of a data directory. It is only a cache, so a node starts without it.
    pub(crate) fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let read = small_file::read(&file)
            .and_then(|text| Ok(serde_json::from_str::<BTreeMap<u64, String>>(&text)?));
        let nodes = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = %file.display(), "cannot read the saved peer addresses; using the key `peers`");
            }
            BTreeMap::new()
        });
        Self { file, nodes: nodes.into_iter().map(|(node, address)| (NodeId::new(node), address)).collect() }
    }

    /// Replaces the nodes, and saves them if they have changed.
    pub(crate) fn set(&mut self, nodes: BTreeMap<NodeId, String>) {
        if std::mem::replace(&mut self.nodes, nodes) != self.nodes
            && let Err(error) = self.save()
        {
            tracing::warn!(%error, "cannot save the peer addresses; after a restart, the key `peers` must name a running node");
        }
    }

    fn save(&self) -> io::Result<()> {
        let nodes: BTreeMap<u64, &String> =
            self.nodes.iter().map(|(node, address)| (node.get(), address)).collect();
        let next = self.file.with_extension("next");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(&nodes)?)?;
        file.sync_all()?;
        fs::rename(&next, &self.file)
    }
}

/// Saves the addresses with which a node starts for the first time.
pub fn seed(data_dir: &Path, nodes: BTreeMap<NodeId, String>) -> io::Result<()> {
    Roster { file: data_dir.join(FILE), nodes }.save()?;
    File::open(data_dir)?.sync_all()
}

const FILE: &str = "peers.json";
