//! Sends status and admin requests (leadership transfer, membership change) to nodes. These are
//! rare, so each uses its own connection.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use chronon_core::codec;
use chronon_core::codec::frame::{read_frame, write_frame};
use chronon_core::codec::wire::Decode;
use chronon_core::node::{AdminOp, AdminRequest, Answer, Reply};
use chronon_core::types::{GroupId, MembershipChange, NodeId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::topics::Refused;
use chronon_server::members;
use chronon_wire::protocol::{CLIENTS, GREETING, ORDER, REPLIES, STATUS_ANSWER, STATUS_QUESTION, write_one};
use chronon_wire::status::{GroupReport, StatusReport};

impl Cluster {
    /// Fetches every node's status; `None` for a node that does not respond in time.
    pub async fn statuses(&self) -> BTreeMap<NodeId, Option<StatusReport>> {
        let asked = self.nodes().into_iter().map(|(node, address)| {
            tokio::spawn(async move {
                let mut question = Vec::new();
                write_frame(CLIENTS, STATUS_QUESTION, &[], &mut question);
                (node, ask(address, &question, STATUS_ANSWER).await.ok())
            })
        });
        let mut statuses = BTreeMap::new();
        for asked in asked.collect::<Vec<_>>() {
            if let Ok((node, status)) = asked.await {
                statuses.insert(node, status);
            }
        }
        statuses
    }

    /// Transfers leadership of `group` to `to`, retrying until that node reports being primary.
    pub async fn transfer(&self, group: GroupId, to: NodeId) -> Result<(), Refused> {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        loop {
            let statuses = self.statuses().await;
            let reports = || statuses.values().flatten();
            let known = latest_report(reports(), group).ok_or_else(|| {
                Refused::NotFound(format!(
                    "no reachable node has a group {group}; `chronon status` lists the consensus groups"
                ))
            })?;
            let primary = known.primary.map(NodeId::new);
            if primary == Some(to) && leads(statuses.get(&to), group) {
                return Ok(());
            }
            if !known.members.iter().any(|member| member.node == to.get() && member.votes) {
                return Err(Refused::Invalid(format!(
                    "group {group} has no voter with node id {to}; `chronon cluster status` lists the \
                     voters"
                )));
            }
            let leader = primary.and_then(|node| Some((node, self.address(node)?)));
            let why = match leader {
                None => format!("group {group} has no known primary"),
                Some((node, address)) => {
                    match send_admin_request(address, AdminRequest { group, deed: AdminOp::Lead(to) }).await {
                        Ok(Answer::Declined { why }) if node != to => return Err(Refused::Invalid(why)),
                        Ok(answer) => format!("node {node} answered {answer:?}"),
                        Err(error) => format!("node {node}: {error}"),
                    }
                }
            };
            if Instant::now() >= deadline {
                return Err(Refused::Unavailable(why));
            }
            sleep(PAUSE).await;
        }
    }
}

impl Cluster {
    /// Returns the most recent report of each group.
    pub async fn group_reports(&self) -> Result<Vec<GroupReport>, Refused> {
        let statuses = self.statuses().await;
        let reports = || statuses.values().flatten();
        let groups: BTreeSet<u32> =
            reports().flat_map(|report| report.groups.iter().map(|group| group.group)).collect();
        if groups.is_empty() {
            return Err(Refused::Unavailable(
                "no node has reported its groups; check that the nodes are running".to_owned(),
            ));
        }
        Ok(groups
            .into_iter()
            .filter_map(|group| latest_report(reports(), GroupId::new(group)).cloned())
            .collect())
    }

    /// Requests a membership change. Returns `None` once it is done, or else the reason why it is
    /// pending.
    ///
    /// # Errors
    ///
    /// Fails if the group is unknown or the primary declines the change.
    pub async fn change(&self, group: GroupId, change: &MembershipChange) -> Result<Option<String>, Refused> {
        let statuses = self.statuses().await;
        let known = latest_report(statuses.values().flatten(), group).ok_or_else(|| {
            Refused::NotFound(format!(
                "no reachable node has a group {group}; `chronon status` lists the consensus groups"
            ))
        })?;
        if members::is_done(known, change) {
            return Ok(None);
        }
        let primary = known.primary.map(NodeId::new);
        let leader = primary.and_then(|node| Some((node, self.address(node)?)));
        let Some((node, address)) = leader else {
            return Ok(Some(format!("group {group} has no reachable primary")));
        };
        let waits_for =
            match send_admin_request(address, AdminRequest { group, deed: AdminOp::Change(change.clone()) })
                .await
            {
                Ok(Answer::Committed { .. }) => return Ok(None),
                // The change may have committed although its reply was lost.
                Ok(Answer::Declined { .. }) if self.is_done(group, change).await => return Ok(None),
                Ok(Answer::Declined { why }) => {
                    return Err(Refused::Invalid(format!("group {group}, {change}: {why}")));
                }
                Ok(Answer::NotYet { why }) => why,
                Ok(Answer::Busy) => {
                    format!("node {node} is busy, or another membership change is in progress")
                }
                Ok(answer) => format!("node {node} answered {answer:?}"),
                Err(error) => format!("node {node}: {error}"),
            };
        Ok(Some(waits_for))
    }

    async fn is_done(&self, group: GroupId, change: &MembershipChange) -> bool {
        let statuses = self.statuses().await;
        latest_report(statuses.values().flatten(), group).is_some_and(|known| members::is_done(known, change))
    }
}

/// Returns the report of `group` with the highest view, preferring the primary's.
pub fn latest_report<'a>(
    reports: impl Iterator<Item = &'a StatusReport>,
    group: GroupId,
) -> Option<&'a GroupReport> {
    let said = reports.flat_map(|report| &report.groups).filter(|known| known.group == group.get());
    said.max_by_key(|known| (known.view, known.role == "primary"))
}

fn leads(report: Option<&Option<StatusReport>>, group: GroupId) -> bool {
    let known = report.and_then(|report| latest_report(report.iter(), group));
    known.is_some_and(|known| known.role == "primary")
}

pub async fn send_admin_request(address: SocketAddr, send_admin_request: AdminRequest) -> io::Result<Answer> {
    let mut question = Vec::new();
    write_one(CLIENTS, ORDER, &send_admin_request, &mut question);
    let replies: Vec<Reply> = ask(address, &question, REPLIES).await?;
    let reply = replies.into_iter().next();
    reply.map(|reply| reply.answer).ok_or_else(|| io::Error::other("the node sent an empty reply"))
}

/// Sends `question` and decodes the first frame of kind `answer`.
async fn ask<T: Decode<()>>(address: SocketAddr, question: &[u8], answer: u16) -> io::Result<T> {
    let asked = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_all(question).await?;
        let mut incoming = BytesMut::new();
        loop {
            while let Some(frame) = read_frame(&mut incoming).map_err(io::Error::other)? {
                match frame.kind {
                    kind if kind == answer => return codec::decode(&frame.body).map_err(io::Error::other),
                    GREETING => {}
                    kind => {
                        return Err(io::Error::other(format!(
                            "the node sent an unexpected frame of kind {kind}"
                        )));
                    }
                }
            }
            if stream.read_buf(&mut incoming).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    };
    timeout(ANSWER_TIMEOUT, asked).await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);
