//! `chronon format`: creates a node's data directory. Custom applications reuse it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use chronon_core::types::{ARCHIVE_CHUNK_BYTES, Archiving, ClusterId, GroupId, NodeId, Protocol, Protocols};
use clap::{Args, Command};
use serde_json::json;

use crate::args::Groups;
use crate::args::parse_node_id;
use crate::output::Answer;
use chronon_server::bootstrap::{SESSIONS_MAX, identity};
use chronon_server::config::{Given, ServeConfig, Source, flag, keys, parse_cluster, read_file};
use chronon_server::disk::sync_disk;

/// Create a node's data directory, once, before its first start.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon format --config /etc/chronon/chronon.toml\n\
    chronon format --data-dir /var/lib/chronon --cluster prod --node 1 --voters 1,2,3\n\
    # Run Raft in every consensus group\n\
    chronon format --config /etc/chronon/chronon.toml --consensus raft\n\
    # Prepare a fourth node for `chronon cluster add`\n\
    chronon format --data-dir /var/lib/chronon --cluster prod --node 4 --voters 1,2,3 --join")]
pub(super) struct FormatArgs {
    /// Read `data_dir`, `cluster`, `node` and `peers` from the configuration file of `serve`. Flags
    /// and variables override it.
    #[arg(long, env = "CHRONON_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The directory to create; it must not exist or be empty (`lost+found` is ignored).
    #[arg(long, env = "CHRONON_DATA_DIR", value_name = "DIR", required_unless_present = "config")]
    data_dir: Option<PathBuf>,
    /// The cluster's name or id, the same on all its nodes. Up to 32 hex digits are an id. Any
    /// other name stands for the first 128 bits of its BLAKE3 hash.
    #[arg(long, env = "CHRONON_CLUSTER", value_name = "NAME", required_unless_present = "config", value_parser = cluster)]
    cluster: Option<ClusterId>,
    /// This node's id, a number from 1.
    #[arg(long, env = "CHRONON_NODE", value_name = "ID", required_unless_present = "config", value_parser = parse_node_id)]
    node: Option<NodeId>,
    /// The ids of the cluster's initial nodes, separated by commas. They include this node, unless
    /// it has --join [default with --config: the nodes in `peers`].
    #[arg(long, value_delimiter = ',', value_name = "ID,...", required_unless_present = "config", value_parser = parse_node_id)]
    voters: Vec<NodeId>,
    /// Prepare the node to join an existing cluster through `chronon cluster add`. Give the same
    /// --voters, --consensus, --consensus-group, --sessions-max and --archive as for the initial
    /// nodes.
    #[arg(long)]
    join: bool,
    /// The protocol of the consensus groups that name none: vsr or raft. It must be the same on all
    /// nodes, and cannot be changed later.
    #[arg(long, value_name = "PROTOCOL", default_value_t)]
    consensus: Protocol,
    /// A consensus group, its application and optionally its protocol, as in 4:events or
    /// 3:catalog:raft. Repeat it for each one: it replaces the default list. New topics take
    /// the `events` groups in turn.
    #[arg(long = "consensus-group", value_name = "NUMBER:KIND[:PROTOCOL]", default_values = texts(GROUPS), value_parser = parser(GROUPS))]
    groups: Vec<GroupArg>,
    /// Keep at most this many client sessions per consensus group. Beyond that, or beyond 256 MiB of
    /// cached replies, the session that has been idle longest is evicted.
    #[arg(long, value_name = "N", default_value_t = SESSIONS_MAX, value_parser = clap::value_parser!(u32).range(1..))]
    sessions_max: u32,
    /// Archive each consensus group's committed entries; 4194304:256 keeps the last 256 chunks of 4 MiB.
    /// That is the default for `events` groups, which keep whatever their topics retain, and compact more
    /// beyond that length. By default the others keep only their state and the entries still in the
    /// journal.
    #[arg(long, value_name = "CHUNK_BYTES:CHUNKS", value_parser = archive)]
    archive: Option<Archiving>,
}

/// One value of `--consensus-group`.
#[derive(Clone, Debug, Eq, PartialEq)]
struct GroupArg {
    id: GroupId,
    kind: String,
    protocol: Option<Protocol>,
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
    let Member { data_dir, cluster, node, voters } = args.member()?;
    let is_voter = voters.contains(&node);
    anyhow::ensure!(
        is_voter || args.join,
        "--voters does not include node {node}: add it, or give --join if it joins an existing cluster"
    );
    anyhow::ensure!(
        !(is_voter && args.join),
        "node {node} is one of --voters, but has --join: list only the cluster's initial nodes in --voters"
    );
    let kinds = Vec::from_iter(args.groups.iter().map(|group| (group.id, group.kind.clone())));
    let identity = identity(cluster, node, &voters, &kinds, args.sessions_max, args.archive);
    let protocols = args.protocols();
    sync_disk::format_with(&data_dir, &identity, &protocols)?;
    let path = data_dir.display().to_string();
    let cluster = format!("{:032x}", cluster.get());
    let voters: Vec<u64> = voters.iter().map(|voter| voter.get()).collect();
    let mut text = format!("{path}: formatted for node {node} of cluster {cluster}");
    if args.voters.is_empty() {
        text += &format!(", with voters {}", Vec::from_iter(voters.iter().map(u64::to_string)).join(","));
    }
    if !protocols.are_all_vsr() {
        text += &format!("; format every other node with {}", args.consensus_flags());
    }
    let groups = Vec::from_iter(identity.groups.iter().map(|init| {
        json!({ "group": init.group.get(), "kind": init.kind, "protocol": protocols.of(init.group).name() })
    }));
    Ok(Answer::line(
        text,
        json!({ "data_dir": path, "cluster": cluster, "node": node.get(), "voters": voters, "groups": groups }),
    ))
}

/// The settings that come from either the flags or the configuration file.
#[derive(Debug)]
struct Member {
    data_dir: PathBuf,
    cluster: ClusterId,
    node: NodeId,
    voters: Vec<NodeId>,
}

impl FormatArgs {
    fn protocols(&self) -> Protocols {
        self.groups.iter().map(|group| (group.id, group.protocol.unwrap_or(self.consensus))).collect()
    }

    /// Returns flags that select the same protocols.
    fn consensus_flags(&self) -> String {
        if self.groups.iter().all(|group| group.protocol.is_none()) {
            return format!("--consensus {}", self.consensus);
        }
        let protocols = self.protocols();
        let flag = |GroupArg { id, kind, .. }: &GroupArg| {
            format!("--consensus-group {id}:{kind}:{}", protocols.of(*id))
        };
        Vec::from_iter(self.groups.iter().map(flag)).join(" ")
    }

    fn member(&self) -> anyhow::Result<Member> {
        let flags = [
            ("data_dir", self.data_dir.as_ref().map(|dir| dir.display().to_string())),
            ("cluster", self.cluster.map(|cluster| format!("{:x}", cluster.get()))),
            ("node", self.node.map(|node| node.to_string())),
        ];
        // A command line that is complete does not depend on a CHRONON_CONFIG that is meant for
        // `serve`.
        let is_complete = flags.iter().all(|(_, text)| text.is_some()) && !self.voters.is_empty();
        let is_ambient = |path: &Path| std::env::var_os("CHRONON_CONFIG").is_some_and(|named| named == path);
        let config = self.config.as_deref().filter(|path| !(is_complete && is_ambient(path)));
        let flags = flags.into_iter().filter_map(|(key, text)| {
            Some((key, Given { text: text?, source: Source::Flag(format!("--{}", flag(key))) }))
        });
        let file = config.map(read_file).transpose()?.unwrap_or_default();
        let ServeConfig { data_dir, cluster, node, peers, .. } = ServeConfig::resolve(flags.collect(), file)?;
        let mut voters = self.voters.clone();
        if voters.is_empty() {
            // Guessing "this node alone" would make every node of the cluster a cluster of its own.
            voters = peers.keys().copied().filter(|peer| *peer != node).collect();
            anyhow::ensure!(
                !(peers.is_empty() || self.join && voters.is_empty()),
                "the configuration file lists no `peers`: add them, or give --voters (for a single node, \
                 --voters {node})"
            );
            voters.extend((!self.join).then_some(node));
            voters.sort_unstable();
        }
        // The flag's path may not be UTF-8, and then its text is lossy.
        Ok(Member { data_dir: self.data_dir.clone().unwrap_or(data_dir), cluster, node, voters })
    }
}

fn cluster(text: &str) -> Result<ClusterId, String> {
    let allowed = keys().find(|(key, _)| *key == "cluster").map_or("", |(_, allowed)| allowed);
    parse_cluster(text).ok_or_else(|| format!("expected {allowed}"))
}

fn archive(text: &str) -> Result<Archiving, String> {
    let least = ARCHIVE_CHUNK_BYTES.start();
    let most = ARCHIVE_CHUNK_BYTES.end();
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

/// Returns a parser for `NUMBER:KIND[:PROTOCOL]` that accepts only the kinds in `groups`.
fn parser(groups: Groups) -> impl Fn(&str) -> Result<GroupArg, String> + Clone {
    move |text| {
        let allowed = || {
            let kinds: BTreeSet<&str> = groups.iter().map(|(_, kind)| *kind).collect();
            let kinds = Vec::from_iter(kinds).join(", ");
            let example = texts(groups).next().unwrap_or_default();
            format!(
                "a group is a number and one of {kinds}, as in {example}, or {example}:raft with its protocol"
            )
        };
        let (number, kind) = text.split_once(':').ok_or_else(allowed)?;
        let number = number.parse().map_err(|_| allowed())?;
        let is_known = |kind| groups.iter().any(|(_, known)| *known == kind);
        // A custom application's kind may itself contain a colon.
        let (kind, protocol) = match kind.rsplit_once(':') {
            _ if is_known(kind) => (kind, None),
            Some((kind, protocol)) if is_known(kind) => {
                (kind, Some(protocol.parse::<Protocol>().map_err(|error| error.to_string())?))
            }
            _ => return Err(allowed()),
        };
        Ok(GroupArg { id: GroupId::new(number), kind: kind.to_owned(), protocol })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};

    use super::{FormatArgs, GroupArg, command_of, parser};

    fn parse(more: &[&str]) -> Result<FormatArgs, String> {
        let command = command_of(Command::new("own"), &[(0, "seats"), (3, "halls")]);
        let words =
            "own --data-dir d --cluster c1 --node 1 --voters 1,2,3".split(' ').chain(more.iter().copied());
        let given = command.try_get_matches_from(words).map_err(|error| error.to_string())?;
        FormatArgs::from_arg_matches(&given).map_err(|error| error.to_string())
    }

    fn groups(more: &[&str]) -> Result<Vec<(u32, String)>, String> {
        Ok(parse(more)?.groups.into_iter().map(|group| (group.id.get(), group.kind)).collect())
    }

    /// Returns the directory, cluster, node and voters for a configuration file and flags.
    fn configured(file: &str, flags: &str) -> Result<String, String> {
        let config = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&config, format!("data_dir = 'd'\ncluster = 'c1'\nnode = 2\n{file}")).unwrap();
        let words =
            ["own", "--config", config.path().to_str().unwrap()].into_iter().chain(flags.split_whitespace());
        let given = command_of(Command::new("own"), super::GROUPS).get_matches_from(words);
        let member =
            FormatArgs::from_arg_matches(&given).unwrap().member().map_err(|error| error.to_string())?;
        let voters: Vec<u64> = member.voters.iter().map(|voter| voter.get()).collect();
        Ok(format!("{} {:x} {} {voters:?}", member.data_dir.display(), member.cluster.get(), member.node))
    }

    #[test]
    fn the_configuration_file_supplies_what_the_flags_omit() {
        let all = "peers = { 1 = 'a:1', 2 = 'b:1', 3 = 'c:1' }";
        assert_eq!(configured(all, "").unwrap(), "d c1 2 [1, 2, 3]");
        assert_eq!(configured("peers = { 1 = 'a:1', 3 = 'c:1' }", "").unwrap(), "d c1 2 [1, 2, 3]");
        assert_eq!(configured(all, "--join").unwrap(), "d c1 2 [1, 3]");
        assert_eq!(configured(all, "--data-dir e --cluster c2 --node 1 --voters 1").unwrap(), "e c2 1 [1]");
        assert!(configured("", "").unwrap_err().contains("--voters 2"));
        assert!(configured("peers = 'x'", "").unwrap_err().contains(":4:9: key `peers`"));
    }

    #[test]
    fn a_groups_protocol_overrides_the_default_and_the_hint_selects_the_same() {
        let parse = |flags: &str| parse(&Vec::from_iter(flags.split_whitespace()));
        for (flags, raft) in [
            ("", &[][..]),
            ("--consensus Raft", &[0, 3]),
            ("--consensus-group 1:seats --consensus-group 2:halls:RAFT", &[2]),
            ("--consensus raft --consensus-group 1:seats --consensus-group 2:halls:vsr", &[1]),
        ] {
            let args = parse(flags).unwrap();
            assert_eq!(Vec::from_iter(args.protocols().raft_groups().map(|group| group.get())), raft);
            assert_eq!(parse(&args.consensus_flags()).unwrap().protocols(), args.protocols());
        }
        for flags in ["--consensus paxos", "--consensus-group 1:seats:paxos", "--consensus-group 1:seats:"] {
            assert!(parse(flags).unwrap_err().contains("use vsr or raft"), "{flags}");
        }
    }

    #[test]
    fn every_accepted_group_prints_as_it_was_given() {
        let parse = parser(&[(0, "a"), (1, "a:b")]);
        let pieces = ["7", "a", "b", "raft", "vsr", "", "-1", "é"];
        let mut texts = Vec::from(pieces.map(str::to_owned));
        let mut accepted = 0;
        for _ in 0..4 {
            texts = texts.iter().flat_map(|text| pieces.map(|piece| format!("{text}:{piece}"))).collect();
            for text in &texts {
                let Ok(GroupArg { id, kind, protocol }) = parse(text) else { continue };
                let protocol = protocol.map(|protocol| format!(":{protocol}")).unwrap_or_default();
                assert_eq!(*text, format!("{id}:{kind}{protocol}"));
                accepted += 1;
            }
        }
        assert_eq!(accepted, 6, "two kinds, each with no protocol or one of two");
    }

    #[test]
    fn a_custom_application_formats_only_groups_of_its_own_kinds() {
        assert_eq!(groups(&[]), Ok(vec![(0, "seats".to_owned()), (3, "halls".to_owned())]));
        assert_eq!(groups(&["--consensus-group", "7:halls"]), Ok(vec![(7, "halls".to_owned())]));
        let refused = groups(&["--consensus-group", "0:bank"]).expect_err("the application has no bank kind");
        assert!(refused.contains("one of halls, seats, as in 0:seats"), "{refused}");
    }
}
