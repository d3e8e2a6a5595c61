//! Pipelined read-only queries over one connection to one node.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::node::Query;

use super::connector::Connector;
use super::link::Link;
use super::{ClientError, check_length};
use chronon_wire::protocol::{ANSWERS, Answered, CLIENTS, GREETING, Packer, QUERIES};

/// A connection to one node that keeps many queries in flight.
#[derive(Debug)]
pub struct Reader {
    address: SocketAddr,
    connector: Connector,
    link: Link,
    questions: Packer,
    timeout: Duration,
    /// The time of connecting, until the first query is queued.
    unused_since: Option<Instant>,
}

impl Reader {
    /// Connects to a node.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if that fails or takes longer than `timeout`.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Self, ClientError> {
        Self::connect_over(Connector::default(), address, timeout)
    }

    /// Like [`Reader::connect`], with `connector`.
    ///
    /// # Errors
    /// As for [`Reader::connect`].
    pub fn connect_over(
        connector: Connector,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let link =
            Link::connect(&connector, address, timeout).map_err(|error| unreachable(address, &error))?;
        Ok(Self {
            address,
            connector,
            link,
            questions: Packer::new(CLIENTS, QUERIES),
            timeout,
            unused_since: Some(Instant::now()),
        })
    }

    /// Queues a query for the next [`Reader::poll`].
    ///
    /// # Errors
    /// [`ClientError::TooLong`], or [`ClientError::Unreachable`] if a long unused connection cannot
    /// be renewed.
    pub fn ask(&mut self, query: &Query) -> Result<(), ClientError> {
        check_length(&query.body)?;
        self.renew_if_unused()?;
        self.unused_since = None;
        self.link.pack(&mut self.questions, query);
        Ok(())
    }

    /// Sends the queued queries and returns the results that have arrived, waiting only briefly.
    /// There is no failover: a caller that gets no result should try another node.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if the connection has failed.
    pub fn poll(&mut self) -> Result<Vec<Answered>, ClientError> {
        self.renew_if_unused()?;
        let Self { address, link, questions, .. } = self;
        link.send(questions).map_err(|error| unreachable(*address, &error))?;
        let mut answers = Vec::new();
        for frame in link.receive().map_err(|error| unreachable(*address, &error))? {
            match frame.kind {
                ANSWERS => {
                    let told: Vec<Answered> =
                        codec::decode(&frame.body).map_err(|error| unreachable(*address, &error))?;
                    answers.extend(told);
                }
                GREETING => {}
                kind => return Err(unreachable(*address, &format!("it sent a frame of kind {kind}"))),
            }
        }
        Ok(answers)
    }

    fn renew_if_unused(&mut self) -> Result<(), ClientError> {
        if self.unused_since.is_some_and(|since| since.elapsed() > UNUSED_MAX) {
            *self = Self::connect_over(self.connector.clone(), self.address, self.timeout)?;
        }
        Ok(())
    }
}

/// Half the time after which a node closes a connection that has sent no request.
const UNUSED_MAX: Duration = Duration::from_secs(10);

fn unreachable(address: SocketAddr, error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Unreachable { address, what: error.to_string() }
}
