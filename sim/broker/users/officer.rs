//! The security officer, who makes one call at a time: to create the tenants' topics, to enable
//! access control, and then to hand out tokens and to take them away.

use std::collections::VecDeque;

use chronon_broker::api::{
    CreateToken, DeleteIdentity, EnableAccess, Refused, Request, Response, RevokeToken, SetIdentity,
};
use chronon_core::types::Nanos;
use chronon_db::catalog::access::{Action, Allotment, Identity, Pattern, Right, TokenId};

use super::super::names::{self, TENANT_GROUPS, TENANT_TOPICS};
use super::calls::{Caller, Turn};
use super::setup::create;
use crate::config::BrokerSetup;
use crate::random::Draw;
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Officer {
    /// Calls that are repeated until they succeed. The first may be open.
    duties: VecDeque<Request>,
    /// The number of tokens that it has begun to create. Each has an identity of its own.
    pub tokens: u64,
    /// The tokens below this number have been taken away, or left to expire.
    ended: u64,
    /// The time of the next call, or `None` while one is open or if the run has no access control.
    calls_at: Option<WorldTime>,
}

impl Officer {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let enable = EnableAccess { hash: names::admin_token() }.into();
        let duties = TENANT_TOPICS.iter().map(|topic| create(topic, 0, 0)).chain([enable]);
        let duties = if setup.access { duties.collect() } else { VecDeque::new() };
        Self { duties, tokens: 0, ended: 0, calls_at: setup.access.then_some(WorldTime::ZERO) }
    }

    /// Returns a call that it needs to enable access control.
    pub(super) fn pending(&self) -> Option<&Request> {
        if self.tokens == 0 { self.duties.front() } else { None }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.calls_at.is_none_or(|at| at > turn.now) {
            return;
        }
        if self.duties.is_empty() && !turn.is_healed {
            let is_enough = self.tokens - self.ended >= VALID_TOKENS;
            let duty = if is_enough { self.take_away(turn.draw) } else { Some(self.hand_out(turn.draw)) };
            self.duties.extend(duty);
        }
        if let Some(request) = self.duties.front().cloned() {
            self.calls_at = None;
            turn.call_for(Caller::Officer, request, PATIENCE_NS);
        }
    }

    pub(super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        // An earlier attempt may have revoked the token.
        if matches!(result, Ok(_) | Err(Refused::NotFound(_))) {
            self.duties.pop_front();
        }
        self.calls_at = Some(turn.in_about(200 * MILLISECOND));
    }

    fn hand_out(&mut self, draw: &mut Draw) -> Request {
        let name = names::tenant(self.tokens);
        let hash = names::tenant_token(self.tokens);
        let lifetime = expires(self.tokens).then(|| Nanos::from_millis(draw.between(500, 3000)));
        self.tokens += 1;
        let rights = (0..draw.between(1, 3)).map(|_| right(draw)).collect();
        CreateToken {
            hash,
            name,
            identity: Some(Identity { rights, ..Identity::default() }),
            allotment: Allotment::default(),
            lifetime,
        }
        .into()
    }

    fn take_away(&mut self, draw: &mut Draw) -> Option<Request> {
        let number = self.ended;
        self.ended += 1;
        (!expires(number)).then(|| match draw.below(3) {
            0 => RevokeToken { id: TokenId::of(&names::tenant_token(number)) }.into(),
            1 => DeleteIdentity { name: names::tenant(number) }.into(),
            _ => SetIdentity {
                name: names::tenant(number),
                identity: Identity::default(),
                allotment: Allotment::default(),
            }
            .into(),
        })
    }
}

fn expires(token: u64) -> bool {
    token % 4 == 3
}

fn right(draw: &mut Draw) -> Right {
    let action =
        *draw.pick(&[Action::Publish, Action::Consume, Action::Consume, Action::Read, Action::Manage]);
    let topics = *draw.pick(&[TENANT_TOPICS[0], TENANT_TOPICS[1], "tenant-*"]);
    let groups = if action == Action::Publish { "*" } else { *draw.pick(&["*", "*", TENANT_GROUPS[0]]) };
    Right { action, topics: Pattern(topics.to_owned()), groups: Pattern(groups.to_owned()) }
}

const VALID_TOKENS: u64 = 4;
/// So short that an abandoned attempt may take effect after later calls.
const PATIENCE_NS: u64 = 500 * MILLISECOND;
