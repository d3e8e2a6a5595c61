//! The UDP listener. Each datagram becomes one call of the broker, which decides about rights and
//! quotas. `docs/guides/import.md` is its manual.
//!
//! * Each datagram is counted once, as accepted or as dropped.
//! * Only a committed event gets a reply, and the reply is shorter than its datagram.
//! * The listener never waits for the broker, so overload becomes counted drops.

mod datagram;
mod socket_drops;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use chronon_db::events::Published;
use tokio::net::UdpSocket;
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval};

use crate::shared::{Gateway, Serving};
use chronon_broker::api::{ErrorCode, Publish, Receipt, Refused, WhenFull};
use chronon_broker::drain::CallClass;
use chronon_server::metrics::{DatagramDrop, UdpMetrics};
use datagram::{DATAGRAM_BYTES_MAX, Datagram, Tag};
use socket_drops::SocketDrops;

struct Listener {
    socket: UdpSocket,
    gateway: Arc<Gateway>,
    metrics: UdpMetrics,
    in_flight: Arc<Semaphore>,
}

/// Publishes the datagrams of `socket` from a new thread, until the process ends.
///
/// # Errors
/// The thread cannot be started, or the operating system provides no random bytes.
pub fn start(socket: std::net::UdpSocket, serving: &Serving, metrics: UdpMetrics) -> io::Result<()> {
    let mut first_id = [0; 16];
    getrandom::fill(&mut first_id).map_err(|error| io::Error::other(error.to_string()))?;
    let drops = SocketDrops::of(&socket)
        .inspect_err(|error| tracing::warn!(%error, "datagrams that the kernel drops will not be counted"));
    socket.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = {
        let _entered = runtime.enter();
        UdpSocket::from_std(socket)?
    };
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let listener = Arc::new(Listener { socket, gateway: serving.gateway(), metrics, in_flight });
    thread::Builder::new().name("udp".to_owned()).spawn(move || {
        let Err(error) = runtime.block_on(listener.run(u128::from_be_bytes(first_id), drops.ok()));
        tracing::error!(%error, "the UDP listener has stopped, so this node takes no datagrams until it is restarted");
    })?;
    Ok(())
}

impl Listener {
    async fn run(self: Arc<Self>, mut id: u128, mut drops: Option<SocketDrops>) -> io::Result<Infallible> {
        // The kernel cuts a datagram to the buffer, so one more byte reveals a long one.
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX + 1];
        let mut ticks = interval(DROPS_EVERY);
        let mut has_received = false;
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                received = self.socket.recv_from(&mut buffer) => {
                    let (length, sender) = match received {
                        // Some systems report here that an earlier reply has bounced.
                        Err(error) if BOUNCES.contains(&error.kind()) => continue,
                        received => received?,
                    };
                    (id, has_received) = (id.wrapping_add(1), true);
                    if let Err(reason) = self.begin(&buffer[..length], sender, id) {
                        self.drop_datagram(reason, sender);
                    }
                }
                _ = ticks.tick(), if has_received => {
                    has_received = false;
                    match drops.as_mut().map(SocketDrops::take) {
                        Some(Ok(count)) => self.metrics.dropped(DatagramDrop::SocketFull, count),
                        Some(Err(error)) => tracing::debug!(%error, "cannot read the kernel's count of drops yet"),
                        None => {}
                    }
                }
            }
        }
    }

    /// Calls the broker at once, so that events keep the order of their arrival.
    fn begin(self: &Arc<Self>, bytes: &[u8], sender: SocketAddr, id: u128) -> Result<(), DatagramDrop> {
        let permit = Arc::clone(&self.in_flight).try_acquire_owned().map_err(|_| DatagramDrop::Overloaded)?;
        let now = self.gateway.status.wall_time() + self.gateway.status.dev_clock().ahead();
        let Datagram { topic, event, credential, tag } = Datagram::parse(bytes, id, now)?;
        if self.gateway.broker.state().rejection(CallClass::Other).is_some() {
            return Err(DatagramDrop::Unavailable);
        }
        let call = Publish { topic, event, when_full: WhenFull::Refuse };
        let pending = self.gateway.broker.begin(credential, None, call);
        let listener = Arc::clone(self);
        let started = Instant::now();
        tokio::spawn(async move {
            if let Err(reason) = listener.finish(pending.reply().await, started, tag, sender).await {
                listener.drop_datagram(reason, sender);
            }
            drop(permit);
        });
        Ok(())
    }

    async fn finish(
        &self,
        result: Result<Receipt, Refused>,
        started: Instant,
        tag: Option<Tag>,
        sender: SocketAddr,
    ) -> Result<(), DatagramDrop> {
        let published = result.map_err(|refused| reason(&refused))?.published;
        let (status, is_duplicate) = match published {
            Published::Accepted { .. } => ("accepted", Ok(false)),
            Published::Duplicate { .. } => ("duplicate", Ok(true)),
            Published::KeyMoved => unreachable!("no receipt has a moved key"),
            Published::Refused(_) => ("refused", Err(DatagramDrop::Refused)),
        };
        self.gateway.metrics.published(status, 1, started.elapsed());
        let is_duplicate = is_duplicate?;
        self.metrics.accepted();
        if let Some(tag) = tag
            && let Err(error) = self.socket.send_to(tag.reply(is_duplicate).as_bytes(), sender).await
        {
            tracing::debug!(%error, %sender, "cannot reply to a datagram");
            self.metrics.reply_failed();
        }
        Ok(())
    }

    fn drop_datagram(&self, reason: DatagramDrop, sender: SocketAddr) {
        tracing::debug!(?reason, %sender, "dropped a datagram");
        self.metrics.dropped(reason, 1);
    }
}

fn reason(refused: &Refused) -> DatagramDrop {
    match refused.code() {
        ErrorCode::Unavailable => DatagramDrop::Unavailable,
        ErrorCode::Overloaded => DatagramDrop::Overloaded,
        ErrorCode::NotFound => DatagramDrop::UnknownTopic,
        ErrorCode::Unauthenticated => DatagramDrop::Unauthenticated,
        ErrorCode::Denied => DatagramDrop::Denied,
        ErrorCode::OverQuota => DatagramDrop::OverQuota,
        ErrorCode::Invalid | ErrorCode::NotScheduled | ErrorCode::NotAMember | ErrorCode::Replaced => {
            DatagramDrop::Refused
        }
    }
}

/// The number of datagrams that may wait for their commit.
const IN_FLIGHT_MAX: usize = 4096;
/// The interval at which the kernel's count of drops is read, while datagrams arrive.
const DROPS_EVERY: Duration = Duration::from_secs(1);
const BOUNCES: [io::ErrorKind; 2] = [io::ErrorKind::ConnectionRefused, io::ErrorKind::ConnectionReset];
