//! `chronon format`: creates a node's data directory. Custom applications reuse it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use chronon_core::types::{ARCHIVE_CHUNK_BYTES, Archiving, ClusterId, GroupId, NodeId};
use clap::{Args, Command};
use serde_json::json;

use super::{Answer, Groups};
use chronon_server::bootstrap::{SESSIONS_MAX, identity};
use chronon_server::config::{parse_cluster, parse_node};
use chronon_server::disk::sync_disk;

/// Create a node's data directory, once, before its first start.
#[derive(Args, Debug)]
pub(super) struct FormatArgs {
    /// The directory to create; it must not exist or be empty (`lost+found` is ignored).
    #[arg(long, env = "CHRONON_DATA_DIR")]
    data_dir: PathBuf,
    /// The cluster's name or id, the same on all its nodes. Up to 32 hex digits are an id. Any
    /// other name stands for the first 128 bits of its BLAKE3 hash.
    #[arg(long, env = "CHRONON_CLUSTER", value_parser = cluster)]
    cluster: ClusterId,
    /// This node's id, a number from 1.
    #[arg(long, env = "CHRONON_NODE", value_parser = node)]
    node: NodeId,
    /// The ids of the cluster's initial nodes, separated by commas. They include this node, unless
    /// it has --join [default with --config: the nodes in `peers`].
    #[arg(long, value_delimiter = ',', required = true, value_parser = node)]
    voters: Vec<NodeId>,
    /// Prepare the node to join an existing cluster through `chronon cluster add`. Give the same
    /// --voters, --consensus-group, --sessions-max and --archive as for the initial nodes.
    #[arg(long)]
    join: bool,
    /// A consensus group and its application, as in 4:events; may be repeated. A topic has up to
    /// one partition in each `events` group.
    #[arg(long = "group", default_values = texts(GROUPS), value_parser = parser(GROUPS))]
    groups: Vec<(GroupId, String)>,
    /// Keep at most this many client sessions per group. Beyond that, or beyond 256 MiB of cached
    /// replies, the session that has been idle longest is evicted.
    #[arg(long, default_value_t = SESSIONS_MAX, value_parser = clap::value_parser!(u32).range(1..))]
    sessions_max: u32,
    /// Archive each group's committed entries; 4194304:256 keeps the last 256 chunks of 4 MiB. That
    /// is the default for `events` groups. By default other groups keep only their state and the
    /// entries still in the journal.
    #[arg(long, value_name = "CHUNK_BYTES:CHUNKS", value_parser = archive)]
    archive: Option<Archiving>,
}

/// The default groups. There are three `events` groups, so that each of three nodes can lead one.
const GROUPS: Groups =
    &[(0, "bank"), (1, "register"), (2, "post"), (3, "catalog"), (4, "events"), (5, "events"), (6, "events")];

/// Adds the arguments of `format` for a custom application. `groups` are the default groups, and
/// their kinds are the only ones allowed.
pub(super) fn command_of(command: Command, groups: Groups) -> Command {
    FormatArgs::augment_args(command)
        .mut_arg("groups", |argument| argument.default_values(texts(groups)).value_parser(parser(groups)))
}

pub(super) fn run(args: &FormatArgs) -> anyhow::Result<Answer> {
    let founds = args.voters.contains(&args.node);
    anyhow::ensure!(
        founds || args.join,
        "--voters does not name node {}: name it, or give --join for a node that is to join a cluster",
        args.node
    );
    anyhow::ensure!(
        !(founds && args.join),
        "node {} is one of --voters: a node that is to --join is none of those that the cluster was founded with",
        args.node
    );
    let identity =
        identity(args.cluster, args.node, &args.voters, &args.groups, args.sessions_max, args.archive);
    sync_disk::format(&args.data_dir, &identity)?;
    let (path, cluster) = (args.data_dir.display(), format!("{:032x}", args.cluster.get()));
    Ok(Answer {
        text: format!("{path}: formatted for node {} of cluster {cluster}", args.node),
        json: json!({ "data_dir": path.to_string(), "cluster": cluster, "node": args.node.get() }),
    })
}

fn cluster(text: &str) -> Result<ClusterId, String> {
    parse_cluster(text).ok_or_else(|| "a cluster id is up to 32 hex digits".to_owned())
}

fn node(text: &str) -> Result<NodeId, String> {
    parse_node(text.trim()).ok_or_else(|| "a node id is a whole number from 1".to_owned())
}

fn archive(text: &str) -> Result<Archiving, String> {
    let (least, most) = (ARCHIVE_CHUNK_BYTES.start(), ARCHIVE_CHUNK_BYTES.end());
    let allowed = || {
        format!(
            "an archive is CHUNK_BYTES:CHUNKS, of {least} to {most} bytes and at least 1 chunk, as in 4194304:256"
        )
    };
    let (bytes, chunks) = text.split_once(':').ok_or_else(allowed)?;
    let chunk_bytes =
        bytes.parse().ok().filter(|bytes| ARCHIVE_CHUNK_BYTES.contains(bytes)).ok_or_else(allowed)?;
    let chunks_max = chunks.parse().ok().filter(|chunks| *chunks > 0).ok_or_else(allowed)?;
    Ok(Archiving { chunk_bytes, chunks_max })
}

/// Formats groups as the command line spells them, as in `0:bank`.
fn texts(groups: Groups) -> impl Iterator<Item = String> {
    groups.iter().map(|(group, kind)| format!("{group}:{kind}"))
}

/// Returns a parser for `NUMBER:KIND` that accepts only the kinds in `groups`.
fn parser(groups: Groups) -> impl Fn(&str) -> Result<(GroupId, String), String> + Clone {
    move |text| {
        let allowed = || {
            let kinds: BTreeSet<&str> = groups.iter().map(|(_, kind)| *kind).collect();
            let (kinds, example) =
                (Vec::from_iter(kinds).join(", "), texts(groups).next().unwrap_or_default());
            format!("a group is a number and one of {kinds}, as in {example}")
        };
        let (number, kind) = text.split_once(':').ok_or_else(allowed)?;
        let number = number.parse().map_err(|_| allowed())?;
        if !groups.iter().any(|(_, known)| *known == kind) {
            return Err(allowed());
        }
        Ok((GroupId::new(number), kind.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::{FormatArgs, command_of};

    fn groups(more: &[&str]) -> Result<Vec<(u32, String)>, String> {
        let command = command_of(Command::new("own"), &[(0, "seats"), (3, "halls")]);
        let words =
            "own --data-dir d --cluster c1 --node 1 --voters 1,2,3".split(' ').chain(more.iter().copied());
        let given = command.try_get_matches_from(words).map_err(|error| error.to_string())?;
        let args = FormatArgs::from_arg_matches(&given).map_err(|error| error.to_string())?;
        Ok(args.groups.into_iter().map(|(group, kind)| (group.get(), kind)).collect())
    }

    #[test]
    fn a_program_of_ones_own_founds_groups_of_its_own_kinds() {
        assert_eq!(groups(&[]), Ok(vec![(0, "seats".to_owned()), (3, "halls".to_owned())]));
        assert_eq!(groups(&["--group", "7:halls"]), Ok(vec![(7, "halls".to_owned())]));
        let refused = groups(&["--group", "0:bank"]).expect_err("a bank is not its own");
        assert!(refused.contains("one of halls, seats, as in 0:seats"), "{refused}");
    }
}
