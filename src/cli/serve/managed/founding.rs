//! Founds a self-managed cluster. The node first runs without its broker on private ports, so that no client
//! reaches it before access control is on.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use chronon_broker::membership::{founding_access, founding_placement};
use chronon_core::engine::Identity;
use chronon_core::node::Freshness;
use chronon_core::types::{ClusterId, GroupId, Hash, NodeId, Protocol};
use chronon_db::catalog::access::AccessAnswer;
use chronon_db::placement::{Change, PlacementError};
use chronon_frontend::assembly::Assembly;
use chronon_server::allowed::Allowed;
use chronon_server::any_runtime::{AnyRuntime, start_builtin};
use chronon_server::bootstrap::{self, SESSIONS_MAX};
use chronon_server::broker::ClusterMap;
use chronon_server::disk::DataDirectory;
use chronon_server::net::address_book::AddressBook;
use chronon_server::net::tls::{NodeTls, NodeTlsFiles, TlsMode};
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Receivers;
use chronon_server::runtime::{Listeners, RuntimeError};
use chronon_wire::protocol::AuthorityFiles;

use super::certificate;
use super::folder::{CERTIFICATE, Folder};
use super::settings::Machine;
use crate::args::NodesArgs;
use crate::status::map::Catalog;
use crate::tls::Authority;

pub(super) fn new_authority() -> anyhow::Result<AuthorityFiles> {
    let (_, signed) = Authority::create()?;
    Ok(AuthorityFiles { certificate: signed.certificate, key: signed.key })
}

/// Founds the cluster with the folder's secrets, and then calls `finish` while its catalog still runs.
pub(super) fn found<T: Send>(
    folder: &Folder,
    machine: &Machine,
    protocol: Option<Protocol>,
    finish: impl FnOnce(ClusterId, &Catalog) -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    let identity = match folder.identity()? {
        Some(identity) => identity,
        None => format(folder, protocol.unwrap_or_default())?,
    };
    certificate::renew_if_due(folder, FOUNDER, &machine.hosts)?;
    let (runtime, address) = start_privately(folder, machine, &identity)?;
    let catalog =
        Catalog { group: CATALOG, holders: NodesArgs::of(vec![address], certificate::connector(folder)?) };
    let stop = runtime.stop();
    let finished = thread::scope(|scope| {
        let founder = scope.spawn(|| {
            let finished =
                protect(folder, machine, &catalog).and_then(|()| finish(identity.cluster, &catalog));
            stop.stop();
            finished
        });
        match runtime.run_within() {
            RuntimeError::Stopped => founder.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            error => Err(error.into()),
        }
    });
    let finished = finished.context("cannot found the cluster; repeat the command to go on")?;
    await_unlocked(folder)?;
    Ok(finished)
}

fn format(folder: &Folder, protocol: Protocol) -> anyhow::Result<Identity> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(bootstrap::FoundingError::Entropy)?;
    let groups = GROUPS.map(|(group, kind)| (group, kind.to_owned()));
    let cluster = ClusterId::new(u128::from_le_bytes(random));
    let identity = bootstrap::identity(cluster, FOUNDER, &[FOUNDER], &groups, SESSIONS_MAX, None);
    let protocols = groups.iter().map(|(group, _)| (*group, protocol)).collect();
    folder.format(&identity, &protocols)?;
    Ok(identity)
}

fn start_privately(
    folder: &Folder,
    machine: &Machine,
    identity: &Identity,
) -> anyhow::Result<(Box<dyn AnyRuntime>, SocketAddr)> {
    let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen on loopback");
    let listeners = Listeners { requests: listen()?, peers: listen()? };
    let address = listeners.requests.local_addr()?;
    let key = folder.path.join(CERTIFICATE);
    let files = NodeTlsFiles { certificate: key.clone(), key, authorities: folder.authority_file() };
    let tls = NodeTls::start(files, TlsMode::Require, Some(FOUNDER))?;
    let nodes = AddressBook::new([(FOUNDER, address)].into()).with_tls(Some(tls));
    let map = ClusterMap { local: FOUNDER, nodes, groups: identity.groups.clone() };
    let webhooks = Receivers::new(Allowed::default());
    let mut assembly = Assembly::new(identity.cluster, map, webhooks, ConnectionLimits::claim());
    assembly.runtime.disk = machine.disk;
    let (parts, _) = assembly.finish(DataDirectory::open_to_serve(&folder.data_dir)?, listeners);
    Ok((start_builtin(parts)?, address))
}

/// Turns access control and placement on, unless an earlier attempt has.
fn protect(folder: &Folder, machine: &Machine, catalog: &Catalog) -> anyhow::Result<()> {
    if catalog.read(Freshness::Linearizable)?.map.settings.is_none() {
        for command in founding_access(Hash::of(folder.admin_token()?.expose().as_bytes())) {
            catalog.execute::<AccessAnswer>(command.body())??;
        }
        for command in founding_placement(FOUNDER, GROUPS.len() as u64) {
            catalog.execute::<Result<(), PlacementError>>(command.body())??;
        }
    }
    catalog.change(
        &Change::Add { node: FOUNDER, address: machine.peer_address()?, zone: machine.zone.clone() },
        &[],
    )
}

/// The threads of a stopped node's disk hold its directory until their last operations end.
fn await_unlocked(folder: &Folder) -> anyhow::Result<()> {
    let deadline = Instant::now() + UNLOCK_TIMEOUT;
    loop {
        match folder.identity() {
            Err(_) if Instant::now() < deadline => thread::sleep(Duration::from_millis(20)),
            identity => return identity.map(drop),
        }
    }
}

pub(super) const FOUNDER: NodeId = NodeId::new(1);
const CATALOG: GroupId = GroupId::new(3);
/// The numbers are those of `chronon format`.
const GROUPS: [(GroupId, &str); 4] = [
    (CATALOG, "catalog"),
    (GroupId::new(4), "events"),
    (GroupId::new(5), "events"),
    (GroupId::new(6), "events"),
];
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(60);
