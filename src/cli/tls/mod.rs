//! `chronon tls`: creates a cluster's certificate authority, and issues and renews certificates.
//!
//! Each command checks its arguments and signs every certificate before it writes any file.

mod authority;
mod files;
pub(crate) mod hosts;
pub(crate) mod join_token;
mod summary;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use chronon_core::types::NodeId;
use chronon_server::net::peer_resolver::Place;
use chronon_wire::tls::{self, Identity};
use clap::{ArgGroup, Args, Subcommand};

use crate::args::parse_node_id;
use crate::output::Answer;
use crate::times::fixed_span;
pub(crate) use authority::Authority;
use authority::Signed;
use files::{AUTHORITY, Directory, FIRST_ADMIN, name_of};
use hosts::parse_host;
use summary::{Written, answer, instructions};

/// Create and renew the certificates of a cluster.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon tls init --node 1=10.0.0.1,2=10.0.0.2,3=10.0.0.3\n\
    chronon tls issue --client billing\n\
    chronon tls renew node-1")]
pub(crate) enum TlsVerb {
    /// Create an authority, a certificate for each node, and one for an administrator.
    ///
    /// Prints the configuration keys that turn TLS on. Overwrites no file.
    #[command(after_help = "\
        # Nodes 1, 2 and 3 on this machine\n\
        chronon tls init\n\
        chronon tls init --dir prod --node 1=a.example.com,2=b.example.com,3=c.example.com")]
    Init(InitArgs),
    /// Issue a certificate for another node, administrator or client.
    #[command(after_help = "\
        chronon tls issue --node 4=d.example.com,4=10.0.0.4\n\
        chronon tls issue --admin alice --valid-for 30d\n\
        chronon tls issue --client billing")]
    Issue(IssueArgs),
    /// Replace certificates and their keys with new ones for the same holders and hosts.
    ///
    /// The old certificates stay valid until they expire.
    #[command(after_help = "chronon tls renew node-1 node-2 node-3 admin")]
    Renew(RenewArgs),
}

#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    /// The nodes, each with a host name or IP address that its gRPC and HTTP clients use. Repeat an
    /// id for more hosts. Loopback is always included, and the value of `peers` is accepted.
    #[arg(long = "node", value_name = "ID[=HOST],...", value_delimiter = ',')]
    #[arg(default_value = "1,2,3", value_parser = node_and_host)]
    nodes: Vec<(NodeId, Option<String>)>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("holder").required(true))]
pub(crate) struct IssueArgs {
    /// A node, with a host name or IP address that its gRPC and HTTP clients use. Repeat the id for
    /// more hosts.
    #[arg(long = "node", group = "holder", value_name = "ID[=HOST],...", value_delimiter = ',')]
    #[arg(value_parser = node_and_host)]
    nodes: Vec<(NodeId, Option<String>)>,
    /// An administrator, who may also use the requests port, and so read and change everything.
    #[arg(long, group = "holder", value_name = "NAME", value_parser = holder_name)]
    admin: Option<String>,
    /// A client of the gRPC port.
    #[arg(long, group = "holder", value_name = "NAME", value_parser = holder_name)]
    client: Option<String>,
    /// Replace the holder's files if they exist, as when a node's hosts change.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RenewArgs {
    /// The certificates in --dir, such as node-1, admin or client-billing.
    #[arg(required = true, value_name = "NAME", num_args = 1..=HOLDERS_MAX, value_parser = file_name)]
    names: Vec<String>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args, Debug)]
struct CommonArgs {
    /// The directory of the authority and its certificates.
    #[arg(long, value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// The lifetime of the certificates, up to 1825d. An authority lasts ten years.
    #[arg(long, value_name = "SPAN", default_value = "365d", value_parser = validity)]
    valid_for: Duration,
}

/// A certificate to sign: the name of its files, its holder and its hosts.
type Wanted = (String, Identity, Vec<String>);

pub(crate) fn run(verb: &TlsVerb) -> anyhow::Result<Answer> {
    match verb {
        TlsVerb::Init(args) => init(args),
        TlsVerb::Issue(args) => issue(args),
        TlsVerb::Renew(args) => renew(args),
    }
}

fn init(args: &InitArgs) -> anyhow::Result<Answer> {
    let directory = Directory::at(&args.common.dir)?;
    let mut wanted = for_nodes(&args.nodes)?;
    wanted.push(for_person(Identity::Admin(FIRST_ADMIN.to_owned())));
    let mut names = std::iter::once(AUTHORITY).chain(wanted.iter().map(|(name, ..)| name.as_str()));
    if let Some(file) = names.find_map(|name| directory.existing(name)) {
        anyhow::bail!(
            "{} exists already; use `chronon tls issue` or `chronon tls renew` with this authority, or give \
             another --dir for a new one",
            file.display()
        );
    }
    let (authority, own) = Authority::create()?;
    let (written, signed) = sign(&authority, wanted, &args.common)?;
    directory.create(AUTHORITY, &own)?;
    written.iter().zip(&signed).try_for_each(|(it, signed)| directory.create(&it.name, signed))?;

    let mut closing = instructions(&directory, &written[0]);
    closing.extend(
        [
            "Each other node takes its own files. In a running cluster, first restart each node with",
            "node_tls = \"prefer\", and then without that key.",
            "",
        ]
        .map(str::to_owned),
    );
    closing.extend(instructions(&directory, &written[written.len() - 1]));
    let opening = format!(
        "Created an authority in {}. Keep ca.key off the nodes: it can sign for anyone.",
        directory.path().display()
    );
    Ok(answer(&directory, &written, &opening, &closing))
}

fn issue(args: &IssueArgs) -> anyhow::Result<Answer> {
    let (directory, authority) = open(&args.common)?;
    let mut wanted = for_nodes(&args.nodes)?;
    wanted.extend(args.admin.clone().map(Identity::Admin).map(for_person));
    wanted.extend(args.client.clone().map(Identity::Client).map(for_person));
    if let Some(file) =
        wanted.iter().find_map(|(name, ..)| directory.existing(name)).filter(|_| !args.replace)
    {
        anyhow::bail!("{} exists already; use `chronon tls renew`, or give --replace", file.display());
    }
    let (written, signed) = sign(&authority, wanted, &args.common)?;
    let write = if args.replace { Directory::replace } else { Directory::create };
    written.iter().zip(&signed).try_for_each(|(it, signed)| write(&directory, &it.name, signed))?;
    let opening = format!("Issued in {}:", directory.path().display());
    Ok(answer(&directory, &written, &opening, &instructions(&directory, &written[0])))
}

fn renew(args: &RenewArgs) -> anyhow::Result<Answer> {
    let (directory, authority) = open(&args.common)?;
    let read = |name: &String| {
        let path = directory.certificate(name);
        let old = tls::certificates(&path)?.swap_remove(0);
        let holder = tls::identity(&old).filter(|holder| name_of(holder) == *name);
        let (holder, fields) = holder.zip(tls::describe(&old)).with_context(|| {
            format!("{} was not issued under this name; use `chronon tls issue`", path.display())
        })?;
        anyhow::Ok((name.clone(), holder, fields.hosts))
    };
    let wanted = args.names.iter().map(read).collect::<Result<_, _>>()?;
    let (written, signed) = sign(&authority, wanted, &args.common)?;
    written.iter().zip(&signed).try_for_each(|(it, signed)| directory.replace(&it.name, signed))?;
    let opening = format!("Renewed in {}:", directory.path().display());
    let closing = "Copy both files over the holder's old ones. A node reloads them without a restart.";
    Ok(answer(&directory, &written, &opening, &[closing.to_owned()]))
}

fn open(args: &CommonArgs) -> anyhow::Result<(Directory, Authority)> {
    let directory = Directory::at(&args.dir)?;
    let authority = Authority::load(&directory.certificate(AUTHORITY), &directory.key(AUTHORITY))
        .context("cannot load the authority; give the --dir that `chronon tls init` created")?;
    Ok((directory, authority))
}

fn sign(
    authority: &Authority,
    wanted: Vec<Wanted>,
    args: &CommonArgs,
) -> anyhow::Result<(Vec<Written>, Vec<Signed>)> {
    let sign = |(name, holder, hosts): Wanted| {
        let signed = authority.sign(&holder, &hosts, args.valid_for)?;
        Ok((Written { name, holder, hosts, expires: signed.expires }, signed))
    };
    wanted.into_iter().map(sign).collect()
}

fn for_person(holder: Identity) -> Wanted {
    (name_of(&holder), holder, Vec::new())
}

fn for_nodes(given: &[(NodeId, Option<String>)]) -> anyhow::Result<Vec<Wanted>> {
    let mut nodes: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (node, host) in given {
        let hosts = nodes.entry(*node).or_default();
        hosts.extend(host.clone().filter(|host| !hosts.contains(host) && !LOOPBACK.contains(&host.as_str())));
        anyhow::ensure!(hosts.len() <= HOSTS_MAX, "--node gives node {node} more than {HOSTS_MAX} hosts");
        anyhow::ensure!(nodes.len() <= HOLDERS_MAX, "--node has more than {HOLDERS_MAX} nodes");
    }
    let wanted = |(node, mut hosts): (NodeId, Vec<String>)| {
        hosts.extend(LOOPBACK.map(str::to_owned));
        (name_of(&Identity::Node(node)), Identity::Node(node), hosts)
    };
    Ok(nodes.into_iter().map(wanted).collect())
}

/// Parses `ID`, `ID=HOST` or `ID=HOST:PORT`. A certificate has no ports.
fn node_and_host(text: &str) -> Result<(NodeId, Option<String>), String> {
    let Some((node, address)) = text.split_once('=') else {
        let hint = |error| format!("{error}; give each host with its node, as in 1=a.example.com,1=10.0.0.1");
        return Ok((parse_node_id(text).map_err(hint)?, None));
    };
    let place = address.trim().parse::<Place>().ok();
    let host = parse_host(place.as_ref().map_or(address, Place::host))?;
    Ok((parse_node_id(node)?, Some(host)))
}

fn holder_name(text: &str) -> Result<String, String> {
    Identity::is_name(text)
        .then(|| text.to_owned())
        .ok_or_else(|| format!("a name is {}", Identity::NAME_RULE))
}

fn file_name(text: &str) -> Result<String, String> {
    match text.strip_suffix(".pem").unwrap_or(text) {
        AUTHORITY => Err("an authority is not renewed; move to a new one from `chronon tls init`".to_owned()),
        name if name.contains('/') => Err("give the directory with --dir, and only the name here".to_owned()),
        name => Ok(name.to_owned()),
    }
}

fn validity(text: &str) -> Result<Duration, String> {
    let span = fixed_span(text).map_err(|error| error.to_string())?;
    VALIDITY.contains(&span).then_some(span).ok_or_else(|| "the lifetime is from 1s to 1825d".to_owned())
}

pub(crate) const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// Certificates that one command signs.
const HOLDERS_MAX: usize = 256;
/// Hosts of one node, beside loopback.
pub(crate) const HOSTS_MAX: usize = 32;
const VALIDITY: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(1825 * 24 * 3600);
