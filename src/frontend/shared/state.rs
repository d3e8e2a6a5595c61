//! The state that the front ends share: the broker and the node that it runs on.

use std::convert::Infallible;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::sync::{Semaphore, oneshot, watch};

use super::access::KeyFetcher;
use super::budget::Budget;
use super::transport::Schema;
use chronon_broker::api::{Field, Refused, WebhookUrl};
use chronon_broker::config::Config;
use chronon_server::broker::BrokerHandle;
use chronon_server::disk::usage::DiskUsage;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Poster;
use chronon_server::status_cell::StatusCell;

/// The parts of a node that its gateway uses.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    /// The node's latest status report.
    pub status: StatusCell,
    /// The disk usage of its data directory.
    pub disk: DiskUsage,
    /// The metrics that the gateway updates.
    pub metrics: GatewayMetrics,
    /// The connection limits.
    pub room: ConnectionLimits,
}

/// The state shared by all front ends.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(crate) broker: BrokerHandle,
    pub(crate) config: Config,
    pub(crate) metrics: GatewayMetrics,
    pub(crate) status: StatusCell,
    pub(crate) disk: DiskUsage,
    pub(crate) poster: Arc<Poster>,
    pub(crate) keys: Arc<KeyFetcher>,
    /// The memory for events that publish streams have read and the broker has not answered, in KiB.
    pub(crate) streamed_kib: Arc<Semaphore>,
    /// The memory for requests that are being read or handled.
    pub(crate) requests: Budget,
    /// The shapes of the requests.
    pub(crate) schema: Arc<Schema>,
    /// Each open request of the HTTP API holds a receiver.
    pub(crate) http_calls: watch::Sender<()>,
}

impl Gateway {
    /// Returns a function that gives the refusal of a webhook its exact cause, if the allow-list
    /// forbids `url`. The broker knows only that it does. A caller without the right learns nothing.
    pub(crate) fn webhook_refusal(&self, url: &str) -> impl FnOnce(Refused) -> Refused + use<> {
        let explanation = WebhookUrl::read(url).ok().and_then(|url| {
            let objection = self.poster.objection(&url.text)?;
            Some(format!("this node may not post to that URL of {}: {objection}", url.origin))
        });
        move |refusal| match (refusal, explanation) {
            (refusal, Some(explanation)) if refusal.field() == Some(Field::Url) => {
                Refused::invalid_field(Field::Url, explanation)
            }
            (refusal, _) => refusal,
        }
    }
}

/// A handle to the thread of the broker and gRPC. Dropping it shuts both down gracefully: open calls
/// finish, and consumers leave their groups so that their unseen deliveries go to others.
#[derive(Debug)]
pub struct Serving(Option<(oneshot::Sender<Infallible>, JoinHandle<()>)>, Arc<Gateway>);

impl Serving {
    /// `thread` must finish once `end` is dropped.
    pub(crate) fn new(
        end: oneshot::Sender<Infallible>,
        thread: JoinHandle<()>,
        gateway: Arc<Gateway>,
    ) -> Self {
        Self(Some((end, thread)), gateway)
    }

    pub(crate) fn gateway(&self) -> Arc<Gateway> {
        Arc::clone(&self.1)
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.0.take() {
            drop(end);
            // The panic hook has already printed any panic.
            let _ = thread.join();
        }
    }
}
