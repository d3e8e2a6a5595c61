//! SASL PLAIN, SCRAM and OAUTHBEARER. An exchange yields a credential, which the broker then judges like any other.
//!
//! A connection has one attempt. With a JWT as its bearer token, it may later present another for the same subject
//! (KIP-368). Only a wrong credential gets an error, which clients take as final.
//! After any other failure, the connection closes without an answer.

use std::sync::Arc;

use chronon_broker::api::{Claims, Credential, GetScramKeys};
use chronon_frontend::shared::host::{SCRAM_ITERATIONS, ScramHash, ScramKeys, now_ms};
use kafka_protocol::ResponseError as Code;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::properties::ScramStoredPassword;
use rsasl::prelude::{Mechname, SASLConfig, SASLServer, SessionError, Validation};
use rsasl::property::{AuthId, AuthzId, Password};
use rsasl::validate::{Validate, ValidationError};

use crate::errors::Close;
use crate::session::Session;
use crate::wire::{end_frame, text};

/// The progress of a connection's authentication.
pub(crate) enum Sasl {
    Unused,
    Running {
        mechanism: Mechanism,
        /// True after SaslHandshake 0, whose messages follow without Kafka's headers.
        is_bare: bool,
        /// After SCRAM's first message, the exchange and the credential that it would prove.
        scram: Option<(Box<Exchange>, Option<Credential>)>,
        /// The JWT that this exchange replaces.
        renews: Option<Arc<Claims>>,
    },
    Done,
    /// The connection has this JWT, which it may replace.
    Renewable(Arc<Claims>),
    Failed(String),
}

#[derive(Clone, Copy)]
pub(crate) enum Method {
    Plain,
    Scram(ScramHash),
    Bearer,
}

type Mechanism = (&'static str, Method);
type Exchange = rsasl::prelude::Session<Callback>;

/// Gives the library a user's SCRAM keys, and takes the result of a successful exchange.
pub(crate) struct Callback(Option<ScramKeys>);

impl Sasl {
    pub(crate) fn expects_bare_message(&self) -> bool {
        matches!(self, Self::Running { is_bare: true, .. })
    }

    pub(crate) fn failure(&self) -> Option<Close> {
        if let Self::Failed(why) = self { Some(refused(why)) } else { None }
    }

    pub(crate) fn handshake(
        &mut self,
        session: &Session,
        version: i16,
        request: &SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        let failed = |code: Code, why: &str| (Self::Failed(why.to_owned()), code.code());
        let running =
            |mechanism, renews| (Self::Running { mechanism, is_bare: version == 0, scram: None, renews }, 0);
        let mechanism = MECHANISMS.into_iter().find(|(name, _)| *name == request.mechanism.as_str());
        let code;
        (*self, code) = match (&*self, mechanism) {
            (Self::Renewable(claims), Some(mechanism @ (_, Method::Bearer))) if version > 0 => {
                running(mechanism, Some(Arc::clone(claims)))
            }
            (state, _) if session.is_admitted() || !matches!(state, Self::Unused) => {
                failed(Code::IllegalSaslState, OUT_OF_TURN)
            }
            (_, Some(mechanism)) => running(mechanism, None),
            (_, None) => failed(
                Code::UnsupportedSaslMechanism,
                "the SASL mechanism must be PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER",
            ),
        };
        SaslHandshakeResponse::default()
            .with_error_code(code)
            .with_mechanisms(MECHANISMS.map(|(name, _)| name.into()).into())
    }

    pub(crate) async fn authenticate(
        &mut self,
        session: &Session,
        request: &SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, Close> {
        let code = if let Self::Running { .. } = self {
            Code::SaslAuthenticationFailed
        } else {
            Code::IllegalSaslState
        };
        let response = SaslAuthenticateResponse::default().with_error_message(None);
        match self.step(session, &request.auth_bytes).await {
            Ok(reply) => {
                Ok(response.with_auth_bytes(reply.into()).with_session_lifetime_ms(self.lifetime_ms()))
            }
            Err(Close::Unauthenticated(why)) => {
                *self = Self::Failed(why.clone());
                Ok(response.with_error_code(code.code()).with_error_message(Some(text(why))))
            }
            Err(close) => Err(close),
        }
    }

    /// Returns the frame that answers a message without a header.
    pub(crate) async fn bare_message(&mut self, session: &Session, message: &[u8]) -> Result<Vec<u8>, Close> {
        end_frame([vec![0; 4], self.step(session, message).await?].concat())
    }

    /// Returns the time within which the client must authenticate again, or zero.
    fn lifetime_ms(&self) -> i64 {
        let Self::Renewable(claims) = self else { return 0 };
        let expires_ms = (claims.expires.as_nanos() / 1_000_000).cast_signed();
        (expires_ms - now_ms()).max(1)
    }

    async fn step(&mut self, session: &Session, message: &[u8]) -> Result<Vec<u8>, Close> {
        let Self::Running { mechanism: (name, method), scram, renews, .. } = self else {
            return Err(refused(OUT_OF_TURN));
        };
        let message = str::from_utf8(message).ok().filter(|message| message.len() <= MESSAGE_BYTES_MAX);
        let message = message.ok_or_else(|| refused(MALFORMED))?;
        let (reply, credential) = match (*method, scram.take()) {
            (Method::Bearer, _) => {
                (Vec::new(), bearer_credential(session, message, renews.as_deref()).await?)
            }
            (Method::Plain, _) => {
                let mut exchange = start(name, None)?;
                let reply = advance(&mut exchange, message)?;
                let password = exchange
                    .validation()
                    .ok_or_else(|| refused("the authorization id must be empty or the user name"))?;
                (reply, session.node.host.credential(&password).await?)
            }
            (Method::Scram(hash), None) => {
                let user = scram_user(message).ok_or_else(|| refused(MALFORMED))?;
                let call = GetScramKeys { user: user.clone() };
                let tokens = session.node.host.broker().begin(Credential::None, None, call).reply().await?;
                let known = tokens
                    .first()
                    .and_then(|token| Some((ScramKeys::of(token, hash)?, Credential::Token(token.hash))));
                let (keys, credential) = known.unzip();
                let mut exchange = start(name, Some(keys.unwrap_or_else(|| ScramKeys::decoy(&user, hash))))?;
                let reply = advance(&mut exchange, message)?;
                *scram = Some((Box::new(exchange), credential));
                return Ok(reply);
            }
            (Method::Scram(_), Some((mut exchange, credential))) if has_attributes(message) => {
                let reply = advance(&mut exchange, message)?;
                (reply, exchange.validation().and(credential).ok_or_else(|| refused(WRONG_PROOF))?)
            }
            (Method::Scram(_), Some(_)) => return Err(refused(MALFORMED)),
        };
        let done = match (*method, &credential) {
            (Method::Bearer, Credential::Jwt(claims)) => Self::Renewable(Arc::clone(claims)),
            _ => Self::Done,
        };
        session.sign_in(credential).await?;
        *self = done;
        Ok(reply)
    }
}

impl Validation for Callback {
    /// The password of PLAIN. It is empty for SCRAM.
    type Value = String;
}

impl SessionCallback for Callback {
    fn callback(&self, _: &SessionData, _: &Context, request: &mut Request) -> Result<(), SessionError> {
        if let Some(ScramKeys { salt, stored_key, server_key }) = &self.0 {
            let stored = ScramStoredPassword::new(SCRAM_ITERATIONS.get(), salt, stored_key, server_key);
            request.satisfy::<ScramStoredPassword>(&stored)?;
        }
        Ok(())
    }

    fn validate(
        &self,
        _: &SessionData,
        context: &Context,
        validate: &mut Validate<'_>,
    ) -> Result<(), ValidationError> {
        let acts_as = context.get_ref::<AuthzId>().filter(|name| !name.is_empty());
        if acts_as.is_none() || acts_as == context.get_ref::<AuthId>() {
            validate.finalize::<Self>(
                String::from_utf8_lossy(context.get_ref::<Password>().unwrap_or_default()).into_owned(),
            );
        }
        Ok(())
    }
}

fn start(mechanism: &str, keys: Option<ScramKeys>) -> Result<Exchange, Close> {
    let name = Mechname::parse(mechanism.as_bytes()).expect("the table has valid names");
    let config = SASLConfig::builder().with_defaults().with_callback(Callback(keys));
    let started = config.and_then(|config| SASLServer::<Callback>::new(config).start_suggested(name));
    started.map_err(|error| Close::Internal(format!("cannot start SASL: {error}")))
}

fn advance(exchange: &mut Exchange, message: &str) -> Result<Vec<u8>, Close> {
    let mut reply = Vec::new();
    // The library's error may quote a part of the password.
    exchange.step(Some(message.as_bytes()), &mut reply).map_err(|_| refused(MALFORMED))?;
    Ok(reply)
}

async fn bearer_credential(
    session: &Session,
    message: &str,
    renews: Option<&Claims>,
) -> Result<Credential, Close> {
    let (acts_as, token) = bearer_token(message).ok_or_else(|| refused(NO_BEARER))?;
    let credential = session.node.host.credential(token).await?;
    let subject = match &credential {
        Credential::Jwt(claims) => Some(claims.subject.as_str()),
        Credential::Token(_) => None,
        // The broker names the fault, unless access control is off.
        _ => return Ok(credential),
    };
    if renews.is_some_and(|earlier| subject != Some(&earlier.subject)) {
        return Err(refused("a connection authenticates again only with a JWT for the same subject"));
    }
    if !acts_as.is_empty() && subject != Some(&unescaped(acts_as)) {
        return Err(refused("the authorization id must be empty or the JWT's subject"));
    }
    Ok(credential)
}

/// Reads the authorization id and the token of RFC 7628's first message. Other keys have no meaning here.
fn bearer_token(message: &str) -> Option<(&str, &str)> {
    let (acts_as, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let acts_as = if acts_as.is_empty() { acts_as } else { acts_as.strip_prefix("a=")? };
    let pairs = rest.strip_prefix('\u{1}')?.strip_suffix("\u{1}\u{1}")?;
    let mut values = pairs.split('\u{1}').filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = values.next()?.split_once(' ')?;
    let token = token.trim();
    let is_valid = scheme.eq_ignore_ascii_case("Bearer") && !token.is_empty() && values.next().is_none();
    is_valid.then_some((acts_as, token))
}

fn unescaped(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}

/// Reads the user of a well-formed first message. The library cannot wait for the keys by itself.
fn scram_user(message: &str) -> Option<String> {
    let (acts_as, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let (user, _) = rest.strip_prefix("n=")?.split_once(',')?;
    let is_valid = (acts_as.is_empty() || has_attributes(acts_as)) && has_attributes(rest);
    is_valid.then(|| unescaped(user))
}

/// Returns true for a list of `name=value`. rsasl 2.3 panics on an attribute of fewer than two bytes.
fn has_attributes(list: &str) -> bool {
    list.split(',').all(|attribute| attribute.find('=').is_some_and(|at| at > 0))
}

fn refused(why: &str) -> Close {
    Close::Unauthenticated(why.to_owned())
}

const MECHANISMS: [Mechanism; 4] = [
    ("PLAIN", Method::Plain),
    ("SCRAM-SHA-256", Method::Scram(ScramHash::Sha256)),
    ("SCRAM-SHA-512", Method::Scram(ScramHash::Sha512)),
    ("OAUTHBEARER", Method::Bearer),
];
const MESSAGE_BYTES_MAX: usize = 36 << 10;
const MALFORMED: &str = "the SASL message is malformed, or its user name or password is missing or has a control \
    character, such as a final newline";
const NO_BEARER: &str = "the OAUTHBEARER message is malformed, or has no token";
const OUT_OF_TURN: &str = "a connection authenticates once, beginning with SaslHandshake";
const WRONG_PROOF: &str = "wrong user name or password: give a token's id and the token, or an identity and its \
    newest token; with librdkafka before 2.6.1, use PLAIN";

#[cfg(test)]
mod tests {
    use proptest::test_runner::{Config, RngSeed, TestRunner};

    use super::{ScramHash, ScramKeys, advance, bearer_token, has_attributes, scram_user, start};

    #[test]
    fn a_bearer_token_is_found_among_other_keys_and_only_in_a_whole_message() {
        let config = Config { rng_seed: RngSeed::Fixed(57), failure_persistence: None, ..Config::default() };
        let others = "([b-z]{1,4}=[ -~]{0,6}\u{1}){0,2}";
        let parts = ("[a-z]{0,3}", others, "[Bb]earer {1,2}", "[A-Za-z0-9._=-]{1,20}", others);
        let outcome = TestRunner::new(config).run(&parts, |(name, before, scheme, token, after)| {
            let acts_as = if name.is_empty() { String::new() } else { format!("a={name}") };
            let message = format!("n,{acts_as},\u{1}{before}auth={scheme}{token}\u{1}{after}\u{1}");
            assert_eq!(bearer_token(&message), Some((name.as_str(), token.as_str())));
            assert!((0..message.len()).all(|length| bearer_token(&message[..length]).is_none()));
            Ok(())
        });
        outcome.unwrap();
    }

    #[test]
    fn arbitrary_scram_messages_prove_nothing() {
        let config = Config { rng_seed: RngSeed::Fixed(57), failure_persistence: None, ..Config::default() };
        let messages = ("n,(a=?)?,n=u?(,r?=?x?){1,2}", "c=(biws)?(,[rp]=?[xA=]{0,4}){0,3}");
        let outcome = TestRunner::new(config).run(&messages, |(first, last)| {
            let mut exchange =
                start("SCRAM-SHA-256", Some(ScramKeys::decoy("u", ScramHash::Sha256))).unwrap();
            if scram_user(&first).is_some() && advance(&mut exchange, &first).is_ok() && has_attributes(&last)
            {
                assert!(!advance(&mut exchange, &last).is_ok_and(|reply| reply.starts_with(b"v=")));
            }
            assert_eq!(exchange.validation(), None);
            Ok(())
        });
        outcome.unwrap();
    }
}
