//! SASL PLAIN and SCRAM. An exchange yields a credential, which the broker then judges like any other.
//!
//! A connection has one attempt. Only a wrong credential gets an error, which clients take as final.
//! After any other failure, the connection closes without an answer.

use chronon_broker::api::internal::{Credential, GetScramKeys};
use chronon_frontend::shared::host::{SCRAM_ITERATIONS, ScramHash, ScramKeys};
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
    },
    Done,
    Failed(String),
}

type Mechanism = (&'static str, Option<ScramHash>);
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
        let code;
        (*self, code) = match MECHANISMS.into_iter().find(|(name, _)| *name == request.mechanism.as_str()) {
            _ if session.is_admitted() || !matches!(self, Self::Unused) => {
                failed(Code::IllegalSaslState, OUT_OF_TURN)
            }
            Some(mechanism) => (Self::Running { mechanism, is_bare: version == 0, scram: None }, 0),
            None => failed(
                Code::UnsupportedSaslMechanism,
                "the SASL mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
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
            Ok(reply) => Ok(response.with_auth_bytes(reply.into())),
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

    async fn step(&mut self, session: &Session, message: &[u8]) -> Result<Vec<u8>, Close> {
        let Self::Running { mechanism: (name, hash), scram, .. } = self else {
            return Err(refused(OUT_OF_TURN));
        };
        let message = str::from_utf8(message).ok().filter(|message| message.len() <= MESSAGE_BYTES_MAX);
        let message = message.ok_or_else(|| refused(MALFORMED))?;
        let (reply, credential) = match (*hash, scram.take()) {
            (None, _) => {
                let mut exchange = start(name, None)?;
                let reply = advance(&mut exchange, message)?;
                let password = exchange
                    .validation()
                    .ok_or_else(|| refused("the authorization id must be empty or the user name"))?;
                (reply, session.node.host.credential(&password).await?)
            }
            (Some(hash), None) => {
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
            (Some(_), Some((mut exchange, credential))) if has_attributes(message) => {
                let reply = advance(&mut exchange, message)?;
                (reply, exchange.validation().and(credential).ok_or_else(|| refused(WRONG_PROOF))?)
            }
            (Some(_), Some(_)) => return Err(refused(MALFORMED)),
        };
        session.sign_in(credential).await?;
        *self = Self::Done;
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

/// Reads the user of a well-formed first message. The library cannot wait for the keys by itself.
fn scram_user(message: &str) -> Option<String> {
    let (acts_as, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let (user, _) = rest.strip_prefix("n=")?.split_once(',')?;
    let is_valid = (acts_as.is_empty() || has_attributes(acts_as)) && has_attributes(rest);
    is_valid.then(|| user.replace("=2C", ",").replace("=3D", "="))
}

/// Returns true for a list of `name=value`. rsasl 2.3 panics on an attribute of fewer than two bytes.
fn has_attributes(list: &str) -> bool {
    list.split(',').all(|attribute| attribute.find('=').is_some_and(|at| at > 0))
}

fn refused(why: &str) -> Close {
    Close::Unauthenticated(why.to_owned())
}

const MECHANISMS: [Mechanism; 3] =
    [("PLAIN", None), ("SCRAM-SHA-256", Some(ScramHash::Sha256)), ("SCRAM-SHA-512", Some(ScramHash::Sha512))];
const MESSAGE_BYTES_MAX: usize = 36 << 10;
const MALFORMED: &str = "the SASL message is malformed, or its user name or password is missing or has a control \
    character, such as a final newline";
const OUT_OF_TURN: &str = "a connection authenticates once, beginning with SaslHandshake";
const WRONG_PROOF: &str = "wrong user name or password: give a token's id and the token, or an identity and its \
    newest token; with librdkafka before 2.6.1, use PLAIN";

#[cfg(test)]
mod tests {
    use proptest::test_runner::{Config, RngSeed, TestRunner};

    use super::{ScramHash, ScramKeys, advance, has_attributes, scram_user, start};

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
