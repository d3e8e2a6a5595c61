//! A client's right to use the requests port, after its handshake.
//!
//! A port that does not require TLS judges a client at its first request while access control is on, which may be long
//! after it has connected. Anyone may ask for the status, as health checks do. A node is judged at each request.

use std::time::{Duration, Instant};

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::codec::frame::Frame;
use chronon_core::node::{About, Query};
use chronon_db::builtin::BuiltinQuery;
use chronon_wire::protocol::{CREDENTIAL, QUERIES, STATUS_QUESTION};
use chronon_wire::tls::Identity;

use super::super::connection::{Connection, ConnectionError};
use super::super::gate::Gate;
use super::super::handshakes::{INPUT_BYTES_MAX, NO_CREDENTIAL, NO_VERDICT};
use super::super::rights::Verdicts;

#[derive(Debug)]
pub(super) enum Standing {
    /// It has sent this credential, or none.
    Unjudged(Bytes),
    /// Its frame waits for the broker.
    Pending { verdicts: Box<dyn Verdicts>, frame: Frame, since: Instant },
    /// The verdicts report the end of its right. A node has none.
    Admitted(Option<Box<dyn Verdicts>>),
    /// It may still ask for the status.
    Refused(String),
}

impl Standing {
    pub(super) fn of(connection: &Connection, verdicts: Option<Box<dyn Verdicts>>) -> Self {
        let is_node = matches!(connection.layer().identity(), Some(Identity::Node(_)));
        if is_node || verdicts.is_some() { Self::Admitted(verdicts) } else { Self::Unjudged(Bytes::new()) }
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self, Self::Pending { .. })
    }

    /// Returns the reason if an admitted client has lost its right.
    pub(super) fn lapse(&mut self) -> Option<String> {
        if let Self::Admitted(Some(verdicts)) = self { verdicts.poll()?.err() } else { None }
    }

    /// Returns the client's next frame, once it may be served.
    pub(super) fn next_frame(
        &mut self,
        connection: &mut Connection,
        gate: &Gate,
    ) -> Result<Option<Frame>, ConnectionError> {
        let frame = if self.is_pending() { self.take_judged() } else { connection.next_frame()? };
        let Some(frame) = frame else { return Ok(None) };
        if let Some(&Identity::Node(node)) = connection.layer().identity()
            && let Err(reason) = gate.members().check(node)
            && !is_open_to_outsiders(&frame)
        {
            return Err(connection.turn_away(reason));
        }
        let is_public = frame.kind == STATUS_QUESTION;
        match self {
            Self::Unjudged(credential) if frame.kind == CREDENTIAL => {
                if frame.body.len() > INPUT_BYTES_MAX {
                    return Err(connection.turn_away(NO_CREDENTIAL.to_owned()));
                }
                *credential = Bytes::copy_from_slice(&frame.body);
            }
            Self::Unjudged(credential) if gate.asks() => {
                if !credential.is_empty() || connection.layer().identity().is_some() {
                    *self = Self::Pending {
                        verdicts: gate.judge(connection, credential),
                        frame,
                        since: Instant::now(),
                    };
                    return self.next_frame(connection, gate);
                }
                if !is_public {
                    return Err(connection.turn_away(NO_TOKEN.to_owned()));
                }
            }
            Self::Refused(reason) if !is_public => return Err(connection.turn_away(reason.clone())),
            Self::Unjudged(_) | Self::Pending { .. } | Self::Admitted(_) | Self::Refused(_) => {}
        }
        Ok(Some(frame))
    }

    /// Returns the waiting frame once its client has a verdict.
    fn take_judged(&mut self) -> Option<Frame> {
        let Self::Pending { verdicts, frame, since } = self else { return None };
        let timeout = if frame.kind == STATUS_QUESTION { STATUS_TIMEOUT } else { VERDICT_TIMEOUT };
        let verdict =
            verdicts.poll().or_else(|| (since.elapsed() >= timeout).then(|| Err(NO_VERDICT.to_owned())))?;
        let Self::Pending { verdicts, frame, .. } = std::mem::replace(self, Self::Admitted(None)) else {
            return None;
        };
        *self = verdict.map_or_else(Self::Refused, |()| Self::Admitted(Some(verdicts)));
        Some(frame)
    }
}

/// A node outside the cluster may read the status and the placement map, from which it learns that it has left.
fn is_open_to_outsiders(frame: &Frame) -> bool {
    let asks_for_map = |query: &Query| {
        query.about == About::State
            && codec::decode::<BuiltinQuery>(query.body.as_slice()).is_ok_and(|query| query.is_placement())
    };
    match frame.kind {
        CREDENTIAL | STATUS_QUESTION => true,
        QUERIES if frame.body.len() <= INPUT_BYTES_MAX => {
            codec::decode::<Vec<Query>>(&frame.body).is_ok_and(|queries| queries.iter().all(asks_for_map))
        }
        _ => false,
    }
}

const NO_TOKEN: &str = "access control is on, so the requests port needs an administrator's token; give --token, or \
    --token-file with the file `node-token` in a node's data directory";
/// It is shorter than a client's attempt, so that the client learns the reason.
const VERDICT_TIMEOUT: Duration = Duration::from_millis(800);
/// The status must come promptly even if the catalog has no quorum.
const STATUS_TIMEOUT: Duration = Duration::from_millis(100);
