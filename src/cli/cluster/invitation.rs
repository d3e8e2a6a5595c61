//! `chronon cluster join-token`: creates the token for `chronon serve --join`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use chronon_core::node::Freshness;
use chronon_core::types::{Hash, NodeId};
use chronon_db::catalog::access::TokenId;
use chronon_server::net::peer_resolver::Place;
use chronon_text::format_span;
use chronon_wire::status::StatusReport;
use clap::Args;
use serde_json::json;

use crate::args::NodesArgs;
use crate::output::Answer;
use crate::status::map::Catalog;
use crate::status::survey::Survey;
use crate::times::fixed_span;
use crate::tls::join_token::{JoinToken, LIFETIME_DEFAULT};

#[derive(Args, Debug)]
pub(crate) struct JoinTokenArgs {
    /// The time until the token expires, up to 365d.
    #[arg(long, value_name = "SPAN", default_value = format_span(LIFETIME_DEFAULT), value_parser = parse_lifetime)]
    expires: Duration,
    #[command(flatten)]
    nodes: NodesArgs,
}

pub(super) fn create(JoinTokenArgs { expires, nodes }: &JoinTokenArgs) -> anyhow::Result<Answer> {
    let authority_file = nodes.tls.authorities.as_ref().context(UNMANAGED)?;
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    let catalog = Catalog::find(&survey, nodes)?;
    let map = catalog.read(Freshness::Linearizable)?.map;
    // This command may reach a node through loopback or a tunnel, which the new machine cannot.
    let advertised = |(address, report): (SocketAddr, &StatusReport)| {
        let peer_address: Place = map.nodes.get(&NodeId::new(report.node))?.address.parse().ok()?;
        format!("{}:{}", peer_address.host(), address.port()).parse().ok()
    };
    let addresses: Vec<Place> = survey.own().filter_map(advertised).collect();
    anyhow::ensure!(!addresses.is_empty(), UNMANAGED);
    let token = JoinToken::issue(&catalog, authority_file, addresses, *expires)?;
    let id = TokenId::of(&Hash::of(token.secret.expose().as_bytes()));
    let text = format!(
        "created join token {id}, which expires in {}. It is shown only once:\n{}",
        format_span(*expires),
        token.expose()
    );
    Ok(Answer { text, json: json!({ "id": id.to_string(), "join_token": token.expose() }) })
}

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let span = fixed_span(text).map_err(|error| error.to_string())?;
    let allowed = Duration::from_secs(1)..=LIFETIME_MAX;
    allowed.contains(&span).then_some(span).ok_or_else(|| "a join token lasts from 1s to 365d".to_owned())
}

const LIFETIME_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const UNMANAGED: &str = "a join token needs a cluster from `chronon serve --init`, and its context or --tls-ca; \
    other clusters grow by `chronon cluster add`";
