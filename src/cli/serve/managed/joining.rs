//! Enrols a machine in a self-managed cluster, and formats its data directory. It writes nothing before the
//! cluster has accepted its token.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use chronon_broker::membership::Applicant;
use chronon_client::ClientError;
use chronon_core::engine::Identity;
use chronon_core::node::Freshness;
use chronon_core::types::NodeId;
use chronon_db::placement::{Change, Map, PlacementError, Usage};
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::roster;
use chronon_wire::protocol::AuthorityFiles;

use super::folder::Folder;
use super::settings::Machine;
use crate::args::NodesArgs;
use crate::status::map::Catalog;
use crate::status::survey::Survey;
use crate::tls::join_token::JoinToken;

/// The reason why an attempt has failed.
pub(super) enum Setback {
    /// The cluster does not answer, or is not ready.
    Unavailable(anyhow::Error),
    /// A node has said no. That may pass if it has just started, or has just lost a peer.
    Refused(anyhow::Error),
    /// This machine cannot go on.
    Fatal(anyhow::Error),
}

pub(super) fn join(folder: &Folder, machine: &Machine, token: &JoinToken) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    let mut refusals = 0;
    loop {
        match attempt(folder, machine, token) {
            Ok(()) => return Ok(()),
            Err(Setback::Refused(_)) if refusals < REFUSALS_MAX => refusals += 1,
            Err(Setback::Unavailable(error)) if Instant::now() < deadline => {
                tracing::info!("waiting for the cluster: {error:#}");
            }
            Err(Setback::Unavailable(error) | Setback::Refused(error) | Setback::Fatal(error)) => {
                return Err(error.context("cannot join the cluster"));
            }
        }
        thread::sleep(PAUSE);
    }
}

pub(super) fn attempt(folder: &Folder, machine: &Machine, token: &JoinToken) -> Result<(), Setback> {
    let (address, authority) = fetch_authority(token)?;
    let nodes = NodesArgs::of(vec![address], token.connector());
    let survey = Survey::of_connected(&nodes);
    let catalog = Catalog::find(&survey, &nodes).map_err(Setback::Unavailable)?;
    let (node, map) = match folder.identity().map_err(Setback::Fatal)? {
        Some(identity) => {
            let map = read_map(&catalog)?;
            if identity != identity_in(&map, identity.node) {
                let reason =
                    format!("{folder} was being set up for another cluster; give an empty --data-dir");
                return Err(Setback::Fatal(anyhow::Error::msg(reason)));
            }
            (identity.node, map)
        }
        None => {
            let (node, map) = enrol(folder, machine, &authority, &survey, &catalog)?;
            let originals = map.groups.iter().filter(|(_, group)| group.usage == Usage::Original);
            let protocols = originals.map(|(id, group)| (*id, group.protocol)).collect();
            folder.format(&identity_in(&map, node), &protocols).map_err(Setback::Fatal)?;
            (node, map)
        }
    };
    let peers = map.nodes.into_iter().map(|(peer, entry)| (peer, entry.address)).collect();
    roster::seed(&folder.data_dir, peers)
        .context("cannot save the peer addresses")
        .map_err(Setback::Fatal)?;
    tracing::info!(%node, "this machine has joined the cluster");
    Ok(())
}

/// Returns the first node that accepts the token, and its answer.
fn fetch_authority(token: &JoinToken) -> Result<(SocketAddr, AuthorityFiles), Setback> {
    let mut setback = Setback::Unavailable(ClientError::NoAddress.into());
    for place in &token.addresses {
        match ask_for_authority(token, place) {
            Ok(answer) => return Ok(answer),
            Err(Setback::Unavailable(_)) if matches!(setback, Setback::Refused(_)) => {}
            Err(other) => setback = other,
        }
    }
    Err(setback)
}

fn ask_for_authority(token: &JoinToken, place: &Place) -> Result<(SocketAddr, AuthorityFiles), Setback> {
    let address =
        place.find().with_context(|| format!("cannot resolve {place}")).map_err(Setback::Unavailable)?;
    let reason = match token.connector().authority(address, ANSWER_TIMEOUT) {
        Ok(Some(authority)) => return Ok((address, authority)),
        Ok(None) => {
            format!("{place} is not in a cluster from `chronon serve --init`; use `chronon cluster add`")
        }
        Err(ClientError::Declined { what }) => {
            format!("{place} refuses the token ({what}); create another with `chronon cluster join-token`")
        }
        Err(ClientError::Protocol { what }) => format!("{place} is no node of the token's cluster ({what})"),
        Err(error) => return Err(Setback::Unavailable(error.into())),
    };
    Err(Setback::Refused(anyhow::Error::msg(reason)))
}

/// Returns the machine's id, and the map from before its enrolment.
fn enrol(
    folder: &Folder,
    machine: &Machine,
    authority: &AuthorityFiles,
    survey: &Survey,
    catalog: &Catalog,
) -> Result<(NodeId, Map), Setback> {
    let address = machine.peer_address().map_err(Setback::Fatal)?;
    let mut applicant = Applicant { address, zone: machine.zone.clone(), last_used: None };
    loop {
        let map = read_map(catalog)?;
        let planned = applicant.plan(&map, |node| survey.is_up(node.get()));
        let (node, change) = planned.map_err(|error| Setback::Refused(error.into()))?;
        // A directory that cannot be written fails here, before the cluster counts on the machine.
        folder.store_authority(authority).map_err(Setback::Fatal)?;
        let Err(error) = catalog.change(&change, &[]) else {
            if let Change::Enrol { replaces: Some(former), .. } = change {
                tracing::warn!(%node, %former, "this node replaces the one that had its address");
            }
            return Ok((node, map));
        };
        match error.downcast_ref() {
            Some(PlacementError::IdUsed { last }) if Some(*last) > applicant.last_used => {
                applicant.last_used = Some(*last)
            }
            Some(_) => return Err(Setback::Refused(error)),
            None => return Err(Setback::Unavailable(error)),
        }
    }
}

fn read_map(catalog: &Catalog) -> Result<Map, Setback> {
    let map = catalog.read(Freshness::Linearizable).map_err(Setback::Unavailable)?.map;
    Some(map)
        .filter(Map::is_enabled)
        .context("its first node is still starting")
        .map_err(Setback::Unavailable)
}

fn identity_in(map: &Map, node: NodeId) -> Identity {
    let originals = map.groups.values().filter(|group| group.usage == Usage::Original);
    let groups: Vec<_> = originals.map(|group| group.init.clone()).collect();
    Identity { cluster: groups.first().expect("a map with groups has the catalog").cluster, node, groups }
}

pub(super) const PAUSE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(120);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const REFUSALS_MAX: u32 = 3;
