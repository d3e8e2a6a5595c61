//! The calls that open a connection of their own: queries, status, lookups and admin requests.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::engine::LookupResult;
use chronon_core::kernel::{DeadQuery, DeadView};
use chronon_core::node::{
    About, AdminRequest, Answer, Freshness, NodeFacts, Query, QueryAnswer, RepairRequest, Reply, Role,
};
use chronon_core::types::{Blob, GroupId, NodeId, Op};

use super::connector::Connector;
use super::link::{Link, LinkError, Refusals};
use super::{ClientConfig, ClientError, PAUSE, check_length, describe_halt};
use chronon_wire::protocol::{
    ANSWERS, AUTHORITY, Answered, AuthorityFiles, CLOCKS_DISAGREE, FOUND, GREETING, LOOK_UP, LookUp, ORDER,
    QUERIES, REPLIES, STATUS_ANSWER, STATUS_QUESTION,
};
use chronon_wire::status::{ConsensusReport, StatusReport};

impl Connector {
    /// Like [`query`](crate::query), with this connector.
    ///
    /// # Errors
    /// As for that function.
    pub fn query<A: Decode<()>>(
        &self,
        config: &ClientConfig,
        group: GroupId,
        question: &impl Encode,
        freshness: Freshness,
    ) -> Result<(Op, A), ClientError> {
        self.query_about(config, group, About::State, question, freshness)
    }

    /// Queries a group's dead-lettered side effects.
    ///
    /// # Errors
    /// As for [`query`](crate::query).
    pub fn query_dead(
        &self,
        config: &ClientConfig,
        group: GroupId,
        question: &DeadQuery,
        freshness: Freshness,
    ) -> Result<(Op, DeadView), ClientError> {
        self.query_about(config, group, About::Dead, question, freshness)
    }

    /// Returns the status of one node.
    ///
    /// # Errors
    /// [`ClientError`] if the node does not answer in time.
    pub fn status(&self, address: SocketAddr, timeout: Duration) -> Result<StatusReport, ClientError> {
        self.ask(address, timeout, |link| link.ask(STATUS_QUESTION), STATUS_ANSWER)
            .map_err(|error| error.at(address))
    }

    /// Like [`Self::status`], with the protocols of the node's groups and the peers that it refuses.
    ///
    /// # Errors
    /// [`ClientError`] if the node does not answer in time.
    pub fn status_with_consensus(
        &self,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<(StatusReport, ConsensusReport), ClientError> {
        self.ask(address, timeout, |link| link.ask_for(STATUS_QUESTION, &1_u8), STATUS_ANSWER)
            .map_err(|error| error.at(address))
    }

    /// Reads a log entry that the node at `address` has committed and applied.
    ///
    /// # Errors
    /// [`ClientError`] if the node does not answer in time.
    pub fn look_up(
        &self,
        address: SocketAddr,
        timeout: Duration,
        look_up: LookUp,
    ) -> Result<LookupResult, ClientError> {
        self.ask(address, timeout, |link| link.ask_for(LOOK_UP, &look_up), FOUND)
            .map_err(|error| error.at(address))
    }

    /// Sends an admin request to its group's primary. Returns the op at which it was committed.
    ///
    /// # Errors
    /// [`ClientError::Declined`] if the group refuses it; other errors if no primary answers in time.
    pub fn order(&self, config: &ClientConfig, order: AdminRequest) -> Result<Op, ClientError> {
        let start = Instant::now();
        let mut last = None;
        let mut primary_at = None;
        let mut refusals = Refusals::default();
        let mut in_turn = config.in_turn();
        while let Some(address) = primary_at.take().or_else(|| in_turn.next()) {
            let left = config.request_timeout.saturating_sub(start.elapsed());
            if left.is_zero() {
                break;
            }
            let patience = left.min(config.attempt_timeout);
            let asked: Result<Vec<Reply>, _> =
                self.ask(address, patience, |link| link.ask_for(ORDER, &order), REPLIES);
            if asked.is_ok() {
                config.note_answer(address);
            }
            let why = match asked.map(|replies| replies.into_iter().next().map(|reply| reply.answer)) {
                Ok(Some(Answer::Committed { op, .. })) => return Ok(op),
                Ok(Some(Answer::Halted(halt))) => {
                    let what = format!("group {} {}", order.group, describe_halt(&halt));
                    return Err(ClientError::Declined { what });
                }
                Ok(Some(Answer::Declined { why })) => {
                    return Err(ClientError::Declined {
                        what: format!("consensus group {} declined the admin request: {why}", order.group),
                    });
                }
                // This node is the primary, so retry it directly.
                Ok(Some(Answer::NotYet { why })) => {
                    primary_at = Some(address);
                    why
                }
                Ok(Some(Answer::UnknownGroup)) => {
                    primary_at = self.find_holder(address, patience, order.group)?;
                    format!("{address} does not hold the group")
                }
                Ok(Some(Answer::NotPrimary { primary, .. })) => {
                    primary_at = self.resolve_node(address, patience, primary).filter(|at| *at != address);
                    format!("{address} is not the group's primary; it redirects to node {primary}")
                }
                Ok(Some(Answer::NoTime)) => CLOCKS_DISAGREE.to_owned(),
                Ok(Some(Answer::Busy | Answer::Full)) => format!("{address} was busy"),
                Ok(Some(Answer::TooLong { .. }) | None) => {
                    return Err(ClientError::Protocol {
                        what: "an admin request got the reply of a command".to_owned(),
                    });
                }
                Err(error) if refusals.is_final(address, &error, &config.addresses) => {
                    return Err(error.at(address));
                }
                // The deadline cut this attempt short, so the previous reason is the real one.
                Err(_) if last.is_some() && start.elapsed() >= config.request_timeout => break,
                Err(error) => error.at(address).to_string(),
            };
            last = Some(why);
            thread::sleep(PAUSE);
        }
        let last = last.ok_or(ClientError::NoAddress)?;
        Err(ClientError::TimedOut { after: config.request_timeout, last })
    }

    /// Unstable: asks a node for the authority of its cluster. Only a self-managed cluster has one to give.
    ///
    /// # Errors
    /// [`ClientError::Protocol`] if TLS fails, and [`ClientError::Declined`] if the node refuses the caller.
    #[doc(hidden)]
    pub fn authority(
        &self,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<Option<AuthorityFiles>, ClientError> {
        self.ask(address, timeout, |link| link.ask(AUTHORITY), AUTHORITY).map_err(|error| match error {
            LinkError::Tls(_) => ClientError::Protocol { what: error.to_string() },
            LinkError::Refused(what) => ClientError::Declined { what },
            _ => error.at(address),
        })
    }

    /// Asks the node at `address` for the request address of `node`.
    pub(crate) fn resolve_node(
        &self,
        address: SocketAddr,
        timeout: Duration,
        node: NodeId,
    ) -> Option<SocketAddr> {
        let report = self.status(address, timeout).ok()?;
        report.peers.iter().find(|peer| peer.node == node.get())?.requests.as_ref()?.parse().ok()
    }

    /// Finds a node that holds `group`, among the peers of the node at `address`. With placement, a
    /// node holds only some groups.
    ///
    /// # Errors
    /// [`ClientError::UnknownGroup`] if no node holds it. The result is `None` if a node that may hold it
    /// does not answer.
    pub fn find_holder(
        &self,
        address: SocketAddr,
        timeout: Duration,
        group: GroupId,
    ) -> Result<Option<SocketAddr>, ClientError> {
        let Ok(own) = self.status(address, timeout) else { return Ok(None) };
        let mut is_certain = true;
        for peer in &own.peers {
            let at = peer.requests.as_ref().filter(|_| peer.linked).and_then(|at| at.parse().ok());
            match at.map(|at| self.status(at, timeout / 4)) {
                Some(Ok(report))
                    if report.groups.iter().any(|of| of.group == group.get() && !of.is(Role::Outside)) =>
                {
                    return Ok(at);
                }
                Some(Ok(_)) => {}
                // Without placement, a peer is a member of the same groups.
                Some(Err(_)) | None => {
                    is_certain &= !own.groups.is_empty()
                        && own
                            .groups
                            .iter()
                            .all(|of| of.members.iter().any(|member| member.node == peer.node))
                }
            }
        }
        if is_certain { Err(ClientError::UnknownGroup { group: group.get() }) } else { Ok(None) }
    }

    /// Unstable: sends a repair request to one node, once.
    ///
    /// # Errors
    /// The node does not answer, or refuses the request.
    #[doc(hidden)]
    pub fn repair(
        &self,
        address: SocketAddr,
        timeout: Duration,
        request: &RepairRequest,
    ) -> Result<NodeFacts, ClientError> {
        let answer =
            self.ask_for_state(address, timeout, &request.to_query(0)).map_err(|error| error.at(address))?;
        let answer = answer.ok_or_else(|| LinkError::Silent(timeout).at(address))?.to_repair();
        let what = "a repair request got the answer of a query".to_owned();
        let answer = answer.ok_or(ClientError::Protocol { what })?;
        answer.map_err(|what| ClientError::Declined { what })
    }

    fn query_about<A: Decode<()>>(
        &self,
        config: &ClientConfig,
        group: GroupId,
        about: About,
        question: &impl Encode,
        freshness: Freshness,
    ) -> Result<(Op, A), ClientError> {
        let start = Instant::now();
        let query = Query { number: 0, group, about, body: Blob::from(codec::encode(question)), freshness };
        check_length(&query.body)?;
        let mut last = None;
        let mut refusals = Refusals::default();
        let mut in_turn = config.in_turn();
        let mut holder = None;
        while let Some(address) = holder.take().or_else(|| in_turn.next()) {
            let left = config.request_timeout.saturating_sub(start.elapsed());
            if left.is_zero() {
                break;
            }
            let why = match self.ask_for_state(address, left.min(config.attempt_timeout), &query) {
                Ok(Some(QueryAnswer::State { op, body })) => {
                    config.note_answer(address);
                    let answer = codec::decode(body.as_slice());
                    return answer
                        .map(|answer| (op, answer))
                        .map_err(|error| ClientError::Protocol { what: error.to_string() });
                }
                Ok(Some(QueryAnswer::UnknownGroup)) => {
                    holder = self.find_holder(address, config.attempt_timeout, group)?;
                    format!("{address} does not hold the group")
                }
                Ok(Some(QueryAnswer::Malformed)) => {
                    let what = "the group's application cannot decode the query".to_owned();
                    return Err(ClientError::Protocol { what });
                }
                Ok(Some(QueryAnswer::TooLong { max })) => return Err(ClientError::AnswerTooLong { max }),
                Ok(Some(QueryAnswer::Panicked { what })) => {
                    return Err(ClientError::Panicked { what });
                }
                Ok(Some(QueryAnswer::Busy)) => format!("{address} was busy, or cannot reach a quorum"),
                Ok(Some(QueryAnswer::Halted(halt))) => {
                    format!("group {group} {} at {address}", describe_halt(&halt))
                }
                Err(error) if refusals.is_final(address, &error, &config.addresses) => {
                    return Err(error.at(address));
                }
                // The deadline cut this attempt short, so the previous reason is the real one.
                Ok(None) | Err(_) if last.is_some() && start.elapsed() >= config.request_timeout => break,
                Ok(None) => format!("{address} did not answer"),
                Err(error) => error.at(address).to_string(),
            };
            last = Some(why);
            thread::sleep(PAUSE);
        }
        let last = last.ok_or(ClientError::NoAddress)?;
        Err(ClientError::TimedOut { after: config.request_timeout, last })
    }

    /// Sends a query to one node. Returns `None` if it does not answer in time.
    fn ask_for_state(
        &self,
        address: SocketAddr,
        timeout: Duration,
        query: &Query,
    ) -> Result<Option<QueryAnswer>, LinkError> {
        let batch = std::slice::from_ref(query);
        match self.ask::<Vec<Answered>>(address, timeout, |link| link.ask_for(QUERIES, &batch), ANSWERS) {
            Ok(mut answers) => Ok(answers.pop().map(|answered| answered.answer)),
            Err(LinkError::Silent(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends one request on a new connection, and decodes the first frame of kind `answer`.
    fn ask<T: Decode<()>>(
        &self,
        address: SocketAddr,
        timeout: Duration,
        question: impl FnOnce(&mut Link) -> Result<(), LinkError>,
        answer: u16,
    ) -> Result<T, LinkError> {
        let start = Instant::now();
        let mut link = Link::connect(self, address, timeout)?;
        question(&mut link)?;
        while start.elapsed() < timeout {
            for frame in link.receive()? {
                match frame.kind {
                    kind if kind == answer => {
                        return codec::decode(&frame.body)
                            .map_err(|error| LinkError::Invalid(error.to_string()));
                    }
                    GREETING => {}
                    kind => return Err(LinkError::Invalid(format!("it sent a frame of kind {kind}"))),
                }
            }
        }
        Err(LinkError::Silent(timeout))
    }
}
