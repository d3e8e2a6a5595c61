//! `chronon token`: creates, lists and revokes API tokens.

use std::time::Duration;

use chronon_client::events::Token;
use chronon_text::{escape_line, format_time_ms};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::ask;
use super::identity::RightsArgs;
use crate::events::{ServerArgs, block_on, connect, lists};
use crate::output::{Answer, table};
use crate::times::{fixed_span, span_ms};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;

/// Manage API tokens, with which clients prove their identity.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon token create shop --publish 'orders*' --expires 90d\n\
    chronon token list")]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    verb: TokenVerb,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Subcommand)]
enum TokenVerb {
    /// Create a token, and print it on the last line; it is shown only once.
    ///
    /// With rights or quotas, this also creates the identity. Without them, it adds a token to an
    /// existing identity.
    #[command(after_help = "\
        chronon token create billing --consume 'orders*' --groups 'billing*' --expires 90d\n\
        # Add a second token, to replace the first\n\
        chronon token create billing --expires 90d")]
    Create {
        /// The name of the token's identity.
        identity: String,
        /// The time until the token expires, as in 12h or 90d [default: never].
        #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
        expires: Option<Duration>,
        #[command(flatten)]
        rights: Box<RightsArgs>,
    },
    /// List the tokens, without their secrets.
    #[command(after_help = "chronon token list")]
    List,
    /// Revoke a token; its open streams end within seconds.
    #[command(after_help = "chronon token revoke 5f3a9c0e71b2d846")]
    Revoke {
        /// The token's id, as `token list` shows it.
        id: String,
    },
}

pub(crate) fn token(TokenArgs { verb, server }: &TokenArgs) -> anyhow::Result<Answer> {
    match verb {
        TokenVerb::Create { identity, expires, rights } => {
            anyhow::ensure!(*expires != Some(Duration::ZERO), "--expires 0s is too short: use 1ms or more");
            let token = Token::draw()?;
            let request = ext::CreateTokenRequest {
                secret: token.expose().to_owned(),
                identity: Some(rights.identity(identity)?),
                lifetime_ms: span_ms::<i64>("--expires", expires.unwrap_or_default())?.unsigned_abs(),
            };
            let created = ask(server, request, rpc!(AccessServiceClient::create_token))?;
            Ok(shown_once("created", &created, &token))
        }
        TokenVerb::List => {
            let mut tokens = block_on(async { lists::tokens(&connect(server).await?).await })?;
            tokens.sort_by(|one, other| {
                (&one.identity, one.created_ts).cmp(&(&other.identity, other.created_ts))
            });
            let row = |token: &ext::TokenInfo| {
                [token.id.clone(), token.identity.clone(), format_time_ms(token.created_ts), expiry(token)]
            };
            let text = table(["id", "identity", "created", "expires"], tokens.iter().map(row));
            Ok(Answer { text, json: tokens.iter().map(json).collect() })
        }
        TokenVerb::Revoke { id } => {
            let request = ext::RevokeTokenRequest { id: id.clone() };
            let revoked = ask(server, request, rpc!(AccessServiceClient::revoke_token))?;
            Ok(Answer::line(format!("revoked token {} of {}", revoked.id, revoked.identity), json(&revoked)))
        }
    }
}

/// Returns the answer for a new token, whose secret is the last line of the text.
pub(super) fn shown_once(lead: &str, info: &ext::TokenInfo, token: &Token) -> Answer {
    let id = &info.id;
    let identity = escape_line(&info.identity);
    let expiry = expiry(info);
    let mut json = json(info);
    json["token"] = token.expose().into();
    let text = format!(
        "{lead} token {id} of {identity} (expires: {expiry}). It is shown only once:\n{}",
        token.expose()
    );
    Answer { text, json }
}

fn expiry(token: &ext::TokenInfo) -> String {
    if token.expires_ts == 0 { "never".to_owned() } else { format_time_ms(token.expires_ts) }
}

fn json(token: &ext::TokenInfo) -> Value {
    let time = |ms: i64| Some(ms).filter(|ms| *ms != 0);
    json!({ "id": token.id, "identity": token.identity, "created": time(token.created_ts), "expires": time(token.expires_ts) })
}
