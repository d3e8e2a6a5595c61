//! `chronon auth`: turns access control on and off, shows it, and recovers the administrator.

use std::path::PathBuf;

use anyhow::Context as _;
use chronon_client::ClientError;
use chronon_client::events::Token;
use chronon_core::codec;
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Hash};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::catalog::access::{ADMIN, AccessAnswer, AccessCommand, AccessQuery, TokenId};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::json;
use tonic::{Code, Status};

use super::token::shown_once;
use super::{ask, identity};
use crate::args::NodesArgs;
use crate::events::ServerArgs;
use crate::output::{Answer, rows, warn};
use crate::status::survey::Survey;
use chronon_frontend::shared::KeySet;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;

/// Turn access control on or off, and show its state.
///
/// With access control on, every gRPC call but a health check needs a token or another credential.
/// See also `chronon token` and `chronon identity`.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon auth enable | tail -1 > admin.token\n\
    chronon auth status")]
pub(crate) enum AuthVerb {
    /// Turn access control on for the whole cluster, and print an administrator's token.
    ///
    /// The token is the last line of the output, and is shown only once. Every node must be up, and
    /// run a version that supports access control. Earlier administrators are deleted, because anybody
    /// could have created them.
    #[command(after_help = "chronon auth enable")]
    Enable(ServerArgs),
    /// Turn access control off; identities and tokens stay.
    #[command(after_help = "chronon auth disable")]
    Disable(ServerArgs),
    /// Show whether access control is on, and your own rights.
    #[command(after_help = "chronon auth status")]
    Status(ServerArgs),
    /// Accept the JWTs of an issuer, for identities that have --jwt.
    #[command(after_help = "\
        chronon auth jwt --issuer https://login.example.com --audience chronon --keys jwks.json\n\
        chronon auth jwt --issuer https://login.example.com --audience chronon \\\n\
        --keys-url https://login.example.com/keys\n\
        chronon auth jwt --off")]
    Jwt(JwtArgs),
    /// Replace the tokens of the identity `admin` with a new one, through the requests port.
    ///
    /// Use it if the administrator's token is lost or has leaked. If the port requires TLS, run it on a
    /// node's machine, with that node's certificate and key.
    #[command(after_help = "chronon auth recover --nodes 127.0.0.1:9100")]
    Recover(NodesArgs),
}

#[derive(Args, Debug)]
pub(crate) struct JwtArgs {
    /// The `iss` claim that a JWT must have.
    #[arg(long, value_name = "TEXT", required_unless_present = "off")]
    issuer: Option<String>,
    /// A value that a JWT's `aud` claim must contain.
    #[arg(long, value_name = "TEXT", required_unless_present = "off")]
    audience: Option<String>,
    /// The issuer's public keys, as a JSON Web Key Set for RS256, ES256 or EdDSA.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["off", "keys_url"])]
    keys: Option<PathBuf>,
    /// Instead of --keys, the issuer's `jwks_uri`. The nodes fetch the keys from it, and follow their rotation.
    #[arg(long, value_name = "URL", conflicts_with = "keys", value_parser = NonEmptyStringValueParser::new())]
    keys_url: Option<String>,
    /// Accept no JWTs any more.
    #[arg(long, conflicts_with_all = ["issuer", "audience", "keys", "keys_url"])]
    off: bool,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) fn auth(verb: &AuthVerb) -> anyhow::Result<Answer> {
    match verb {
        AuthVerb::Enable(server) => enable(server).map(|(answer, _)| answer),
        AuthVerb::Disable(server) => {
            let request = ext::DisableAccessRequest {};
            ask(server, request, rpc!(AccessServiceClient::disable))?;
            Ok(Answer::line(OFF, json!({ "enabled": false })))
        }
        AuthVerb::Status(server) => status(server),
        AuthVerb::Jwt(args) => jwt(args),
        AuthVerb::Recover(nodes) => recover(nodes),
    }
}

pub(in crate::events) fn is_enabled(server: &ServerArgs) -> anyhow::Result<bool> {
    Ok(describe(server)?.enabled)
}

fn describe(server: &ServerArgs) -> anyhow::Result<ext::AccessDescription> {
    ask(server, ext::DescribeAccessRequest {}, rpc!(AccessServiceClient::describe))
}

/// Returns the answer that shows the new token, and the options that present it.
pub(in crate::events) fn enable(server: &ServerArgs) -> anyhow::Result<(Answer, ServerArgs)> {
    let token = Token::draw()?;
    let request = ext::EnableAccessRequest { secret: token.expose().to_owned() };
    // The new token authenticates a retry whose first attempt has taken effect.
    let server = ServerArgs { token: Some(token.expose().parse()?), token_file: None, ..server.clone() };
    let created = ask(&server, request, |channel, request| async move {
        AccessServiceClient::new(channel).enable(request).await.map_err(|status| match status.code() {
            Code::Unauthenticated => Status::failed_precondition(
                "access control is already on; if the administrator's token is lost, run `chronon auth recover`",
            ),
            _ => status,
        })
    })?;
    // The token is shown only once, so nothing may fail the command now.
    match describe(&server) {
        Ok(described) => described.warnings.iter().for_each(|warning| warn(format_args!("{warning}"))),
        Err(error) => warn(format_args!("cannot ask for open ports ({error}); `chronon health` names them")),
    }
    if let Err(error) = name_earlier_access(&server) {
        warn(format_args!("cannot list the earlier identities ({error}); check `chronon identity list`"));
    }
    Ok((shown_once("access control is on; created", &created, &token), server))
}

/// Names those who have access although no administrator has granted it: anybody could create them before.
fn name_earlier_access(server: &ServerArgs) -> anyhow::Result<()> {
    for earlier in identity::all(server)?.iter().filter(|identity| !identity.admin) {
        warn(format_args!(
            "this identity from before stays; delete it unless it is yours: {}",
            identity::line(earlier)
        ));
    }
    let issuer = describe(server)?.jwt_issuer;
    if !issuer.is_empty() {
        warn(format_args!("the JWTs of {issuer} are accepted, as was set before; see `chronon auth jwt`"));
    }
    Ok(())
}

fn status(server: &ServerArgs) -> anyhow::Result<Answer> {
    let ext::AccessDescription { enabled, caller, jwt_issuer, jwt_keys_url, warnings: _ } = describe(server)?;
    let jwt_issuer = Some(jwt_issuer).filter(|issuer| !issuer.is_empty());
    let jwt_keys_url = Some(jwt_keys_url).filter(|url| !url.is_empty());
    let lines = [
        Some(if enabled { "access control is on" } else { OFF }.to_owned()),
        caller.as_ref().map(|caller| format!("you are {}", identity::line(caller))),
        jwt_issuer.as_ref().map(|issuer| format!("JWTs of {issuer} are accepted")),
        jwt_keys_url.as_ref().map(|url| format!("their keys come from {url}")),
    ];
    let json = json!({
        "enabled": enabled,
        "caller": caller.as_ref().map(identity::json),
        "jwt_issuer": jwt_issuer,
        "jwt_keys_url": jwt_keys_url,
    });
    Ok(Answer { text: rows(lines.into_iter().flatten()), json })
}

fn jwt(args: &JwtArgs) -> anyhow::Result<Answer> {
    let mut request = ext::SetJwtIssuerRequest {
        issuer: args.issuer.clone().unwrap_or_default(),
        audience: args.audience.clone().unwrap_or_default(),
        key_set: String::new(),
        key_set_url: args.keys_url.clone().unwrap_or_default(),
    };
    if let Some(path) = &args.keys {
        let is_url = path.starts_with("https:") || path.starts_with("http:");
        anyhow::ensure!(!is_url || path.exists(), "--keys takes a file; give a URL with --keys-url");
        request.key_set = chronon_text::read_text(path, KEY_SET_BYTES_MAX)
            .with_context(|| format!("cannot read {}", path.display()))?;
        anyhow::ensure!(
            !request.key_set.is_empty(),
            "{} is empty; give a file with a key set",
            path.display()
        );
        for reason in KeySet::parse(&request.key_set).map_err(anyhow::Error::msg)?.skipped {
            warn(format_args!("{reason}, so the JWTs that it signs will be refused"));
        }
    }
    ask(&args.server, request, rpc!(AccessServiceClient::set_jwt_issuer))?;
    let text = args
        .issuer
        .as_ref()
        .map_or("no JWTs are accepted".to_owned(), |of| format!("JWTs of {of} are accepted"));
    Ok(Answer::line(text, json!({ "accepts_jwt": !args.off, "jwt_issuer": args.issuer })))
}

fn recover(nodes: &NodesArgs) -> anyhow::Result<Answer> {
    let catalog = find_catalog(nodes)?;
    let token = Token::draw()?;
    let hash = Hash::of(token.expose().as_bytes());
    let answer = match nodes.session().ask(catalog, Blob::from(AccessCommand::Recover { hash }.body())) {
        Err(ClientError::Refused(_)) => {
            anyhow::bail!("this cluster has never had access control; turn it on with `chronon auth enable`")
        }
        other => other?.1,
    };
    codec::decode::<AccessAnswer>(answer.as_slice())??;
    let created = ext::TokenInfo {
        id: TokenId::of(&hash).to_string(),
        identity: ADMIN.to_owned(),
        ..Default::default()
    };
    Ok(shown_once("revoked the administrator's tokens; created", &created, &token))
}

/// Returns the first group of kind `catalog`, which is the one that brokers use.
fn find_catalog(nodes: &NodesArgs) -> anyhow::Result<GroupId> {
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    let query = BuiltinQuery::access(&AccessQuery::default());
    let mut failure = None;
    for (_, report) in survey.groups() {
        let group = GroupId::new(report.group);
        match nodes.connector().query::<BuiltinView>(&nodes.client(), group, &query, Freshness::Stale) {
            Ok((_, view)) if view.access().is_some() => return Ok(group),
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    }
    let missing = "no consensus group answers as a catalog with access control; see `chronon status`";
    Err(failure.map_or_else(|| anyhow::anyhow!(missing), |error| anyhow::Error::new(error).context(missing)))
}

const OFF: &str = "access control is off: every client may do everything";
const KEY_SET_BYTES_MAX: u64 = 64 << 10;
