//! Calls between nodes. A TCP connection carries one call at a time.

use std::time::Duration;
use std::{fmt, io};

use chronon_testbed::runtime::{TcpStream, timeout};
use openraft::raft::AppendEntriesRequest;
use openraft::{EmptyNode, RaftNetworkFactory};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::codec::{self, Command};
use crate::store::Machine;
use crate::types::{AppendResponse, Register, Types, Vote, VoteRequest, VoteResponse};

#[derive(Deserialize, Serialize)]
pub enum Message {
    Append(AppendEntriesRequest<Types>),
    Appended(AppendResponse),
    Vote(VoteRequest),
    Voted(VoteResponse),
    Snapshot(Vote, Machine),
    Installed(Vote),
    /// A client's request, on its way to the leader.
    Forward(Command),
    Executed(Outcome),
}

#[derive(Debug, Deserialize, Serialize)]
pub enum Outcome {
    Done(Register),
    NotLeader,
    Unknown,
}

/// The factory of [`Client`]s.
pub struct Network;

pub struct Client {
    peer: u64,
    idle: Option<TcpStream>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, peer: u64, _: &EmptyNode) -> Client {
        Client::new(peer)
    }
}

impl Client {
    pub fn new(peer: u64) -> Self {
        Self { peer, idle: None }
    }

    pub async fn request_vote(&mut self, request: VoteRequest) -> io::Result<VoteResponse> {
        match self.call(Message::Vote(request)).await? {
            Message::Voted(response) => Ok(response),
            other => unreachable!("a vote request got the response {other}"),
        }
    }

    pub async fn send_snapshot(&mut self, vote: Vote, machine: Machine) -> io::Result<Vote> {
        match self.call(Message::Snapshot(vote, machine)).await? {
            Message::Installed(vote) => Ok(vote),
            other => unreachable!("a snapshot got the response {other}"),
        }
    }

    pub async fn call(&mut self, request: Message) -> io::Result<Message> {
        let exchange = async {
            // A failed or cancelled call drops its stream, so that no later call reads its response.
            let mut stream = match self.idle.take() {
                Some(stream) => stream,
                None => TcpStream::connect(self.peer, PORT).await?,
            };
            send(&mut stream, &request).await?;
            let response = receive(&mut stream).await?;
            self.idle = Some(stream);
            Ok(response)
        };
        timeout(CALL_TIMEOUT, exchange).await?
    }
}

pub async fn send(stream: &mut TcpStream, message: &Message) -> io::Result<()> {
    stream.write_all(&codec::encode(message)).await
}

pub async fn receive(stream: &mut TcpStream) -> io::Result<Message> {
    let mut bytes = Vec::new();
    while stream.read_buf(&mut bytes).await? > 0 {
        if let Some((message, _)) = codec::decode(&bytes) {
            return Ok(message);
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append(request) => {
                let first = request.prev_log_id.map_or(0, |id| id.index + 1);
                write!(f, "Append {} first={first} entries={}", request.vote, request.entries.len())?;
                request.leader_commit.map_or(Ok(()), |id| write!(f, " commit={}", id.index))
            }
            Self::Appended(response) => write!(f, "Appended {response}"),
            Self::Vote(request) => write!(f, "Vote {request}"),
            Self::Voted(response) => write!(f, "Voted {} granted={}", response.vote, response.vote_granted),
            Self::Snapshot(vote, machine) => {
                write!(f, "Snapshot {vote}")?;
                machine.applied.map_or(Ok(()), |id| write!(f, " last={id}"))
            }
            Self::Installed(vote) => write!(f, "Installed {vote}"),
            Self::Forward(command) => write!(f, "Forward {command}"),
            Self::Executed(outcome) => write!(f, "Executed {outcome:?}"),
        }
    }
}

pub const PORT: u16 = 7000;
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
