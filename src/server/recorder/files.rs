//! Creates the files of one start, such as `node-2-start-3.broker.rec`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use chronon_broker::recording::{EXTENSION, Machine};
use chronon_core::types::NodeId;

/// Returns the number of this start and a new file for each machine, which only the owner can read.
pub(super) fn create(directory: &Path, node: NodeId, machines: &[Machine]) -> io::Result<(u64, Vec<File>)> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let prefix = format!("node-{node}-start-");
    let start_of = |name: &str| name.strip_prefix(&prefix)?.split('.').next()?.parse::<u64>().ok();
    let mut last = 0;
    for entry in fs::read_dir(directory)? {
        last = last.max(entry?.file_name().to_str().and_then(start_of).unwrap_or(0));
    }
    let start = last.saturating_add(1);
    let create = |machine: &Machine| {
        let path = directory.join(format!("{prefix}{start}.{}.{EXTENSION}", machine.name()));
        File::options().write(true).create_new(true).mode(0o600).open(path)
    };
    Ok((start, machines.iter().map(create).collect::<io::Result<_>>()?))
}
