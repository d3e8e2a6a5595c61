//! A worker that pulls side effects with the target `worker:QUEUE` and reports their results.
//!
//! ```text
//! claim -> execute -> complete, fail or refuse
//!             '-> renew, well before the lease ends
//! ```

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::kernel::{Attempt, AttemptResult, Held};
use chronon_core::node::{Work, WorkAnswer, WorkerRequest};
use chronon_core::types::{Blob, GroupId, Nanos};

use super::connector::Connector;
use super::link::{Link, LinkError, Refusals};
use super::{ClientConfig, ClientError, PAUSE, describe_halt};
use chronon_wire::protocol::{GREETING, WORK, WORKED, Worked};

/// Pulls side effects of one queue of one group.
#[derive(Debug)]
pub struct Worker {
    config: ClientConfig,
    connector: Connector,
    group: GroupId,
    queue: String,
    lease: Duration,
    /// The connection to the node that answered last. `at` selects its address.
    link: Option<Link>,
    at: usize,
    asked: u64,
}

impl Worker {
    /// Creates a worker for `queue`. It connects on the first claim. It holds each claimed side
    /// effect for `lease`, 100 ms to 1 hour, unless it renews it.
    pub fn new(config: ClientConfig, group: GroupId, queue: String, lease: Duration) -> Self {
        Self { config, connector: Connector::default(), group, queue, lease, link: None, at: 0, asked: 0 }
    }

    /// Makes the worker connect with `connector`.
    #[must_use]
    pub fn over(self, connector: Connector) -> Self {
        Self { connector, link: None, ..self }
    }

    /// Returns the lease duration.
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Claims up to `most` side effects, at most 16; the result is empty if there are none. Each
    /// has an id, the idempotency key of all its attempts, and a fencing token.
    ///
    /// # Errors
    /// [`ClientError`]. If a reply is lost, its side effects are granted again after their lease.
    pub fn claim(&mut self, most: u32) -> Result<Vec<Attempt>, ClientError> {
        let wish = WorkerRequest::Claim { queue: self.queue.clone(), most, lease: nanos(self.lease) };
        match self.ask(&wish)? {
            WorkAnswer::Granted(attempts) => Ok(attempts),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Restarts the lease of a side effect.
    ///
    /// # Errors
    /// [`ClientError::Stale`] if the worker no longer holds it. Another worker may then execute it.
    pub fn renew(&mut self, attempt: &Attempt) -> Result<(), ClientError> {
        let wish = WorkerRequest::Renew { held: held(attempt), lease: nanos(self.lease) };
        match self.ask(&wish)? {
            WorkAnswer::Renewed => Ok(()),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Reports success. The first 4 KiB of `answer` are stored. The result is committed when this
    /// returns.
    ///
    /// # Errors
    /// [`ClientError::Stale`] if the worker no longer holds the side effect, or the result may be
    /// lost. After other errors the outcome is unknown.
    pub fn complete(&mut self, attempt: &Attempt, answer: Vec<u8>) -> Result<(), ClientError> {
        self.end(attempt, AttemptResult::Done(Blob::from(answer)))
    }

    /// Reports a failure. The side effect is retried after a backoff of at least `rest`.
    ///
    /// # Errors
    /// As for [`Worker::complete`].
    pub fn fail(&mut self, attempt: &Attempt, why: Vec<u8>, rest: Duration) -> Result<(), ClientError> {
        self.end(attempt, AttemptResult::Failed { why: Blob::from(why), rest: nanos(rest) })
    }

    /// Reports a permanent failure. The side effect is dead-lettered.
    ///
    /// # Errors
    /// As for [`Worker::complete`].
    pub fn refuse(&mut self, attempt: &Attempt, why: Vec<u8>) -> Result<(), ClientError> {
        self.end(attempt, AttemptResult::Refused(Blob::from(why)))
    }

    fn end(&mut self, attempt: &Attempt, result: AttemptResult) -> Result<(), ClientError> {
        match self.ask(&WorkerRequest::End { held: held(attempt), result })? {
            WorkAnswer::Recorded => Ok(()),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Tries the nodes in turn until the group's primary answers.
    fn ask(&mut self, wish: &WorkerRequest) -> Result<WorkAnswer, ClientError> {
        let start = Instant::now();
        let mut last = None;
        let mut refusals = Refusals::default();
        while start.elapsed() < self.config.request_timeout {
            let addresses = &self.config.addresses;
            let Some(address) = addresses.get(self.at % addresses.len().max(1)).copied() else { break };
            let group = self.group;
            let why = match self.ask_at(address, wish) {
                Ok(WorkAnswer::Stale { why }) => return Err(ClientError::Stale { what: why }),
                Ok(WorkAnswer::Unknown) => {
                    let what = format!("{address} no longer leads group {group}, so the request may be lost");
                    return Err(ClientError::Stale { what });
                }
                Ok(WorkAnswer::UnknownGroup) => {
                    let holder = self.connector.find_holder(address, self.config.attempt_timeout, group)?;
                    self.config.index_of(holder.unwrap_or(address));
                    format!("{address} does not hold the group")
                }
                Ok(WorkAnswer::Halted(halt)) => {
                    return Err(ClientError::Declined {
                        what: format!("group {group} {}", describe_halt(&halt)),
                    });
                }
                Ok(WorkAnswer::NotPrimary { primary, .. }) => {
                    if let Some(found) =
                        self.connector.resolve_node(address, self.config.attempt_timeout, primary)
                    {
                        self.config.index_of(found);
                    }
                    format!("{address} is not the group's primary")
                }
                Ok(WorkAnswer::Busy) => format!("{address} was busy"),
                Ok(answer) => return Ok(answer),
                Err(error) if refusals.is_final(address, &error, &self.config.addresses) => {
                    self.link = None;
                    return Err(error.at(address));
                }
                Err(what) => format!("{address}: {what}"),
            };
            last = Some(why);
            self.link = None;
            self.at += 1;
            thread::sleep(PAUSE);
        }
        let last = last.ok_or(ClientError::NoAddress)?;
        Err(ClientError::TimedOut { after: self.config.request_timeout, last })
    }

    fn ask_at(&mut self, address: SocketAddr, wish: &WorkerRequest) -> Result<WorkAnswer, LinkError> {
        let start = Instant::now();
        let patience = self.config.attempt_timeout;
        self.asked += 1;
        let number = self.asked;
        let link = match &mut self.link {
            Some(link) => link,
            none => none.insert(Link::connect(&self.connector, address, patience)?),
        };
        let work = Work { number, group: self.group, wish: wish.clone() };
        link.ask_for(WORK, &work)?;
        while start.elapsed() < patience {
            for frame in link.receive()? {
                match frame.kind {
                    WORKED => {
                        let worked: Worked = codec::decode(&frame.body)
                            .map_err(|error| LinkError::Invalid(error.to_string()))?;
                        if worked.number == number {
                            return Ok(worked.answer);
                        }
                    }
                    GREETING => {}
                    kind => return Err(LinkError::Invalid(format!("it sent a frame of kind {kind}"))),
                }
            }
        }
        Err(LinkError::Silent(patience))
    }
}

fn held(attempt: &Attempt) -> Held {
    Held { place: attempt.place, number: attempt.number, token: attempt.token }
}

fn nanos(span: Duration) -> Nanos {
    Nanos::from_nanos(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX))
}

fn unexpected_reply(answer: &WorkAnswer) -> ClientError {
    ClientError::Protocol { what: format!("unexpected reply to a worker: {answer}") }
}
