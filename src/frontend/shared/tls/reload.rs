//! Reloads the TLS files when they change, so that certificates can be rotated without a restart.
//!
//! New connections use the new files, and open ones are unaffected. If the files are inconsistent,
//! as in the middle of a rotation, the previous configuration stays in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ServerConfig;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{Port, ServerTls};
use chronon_server::metrics::GatewayMetrics;
use chronon_wire::tls::clock;

/// Starts the reload task, and returns a receiver of the current configuration. The task ends when
/// that is dropped.
pub(super) fn watch_files(
    server_tls: ServerTls,
    metrics: GatewayMetrics,
) -> watch::Receiver<Arc<ServerConfig>> {
    let (sender, receiver) = watch::channel(Arc::clone(&server_tls.config));
    tokio::spawn(async move {
        let mut reloader =
            Reloader { server_tls: Arc::new(server_tls), metrics, refused: None, warned: None };
        loop {
            reloader.check_expiry();
            tokio::select! { () = sender.closed() => return, () = sleep(POLL_INTERVAL) => {} }
            if reloader.reload().await {
                sender.send_replace(Arc::clone(&reloader.server_tls.config));
            }
        }
    });
    receiver
}

struct Reloader {
    server_tls: Arc<ServerTls>,
    metrics: GatewayMetrics,
    /// The last reload error that was logged.
    refused: Option<String>,
    /// Time of the last warning about an expired certificate.
    warned: Option<Instant>,
}

impl Reloader {
    /// Reloads the files. Returns true if the configuration has changed.
    async fn reload(&mut self) -> bool {
        let before = Arc::clone(&self.server_tls);
        // Read on another thread, so that a hanging file system does not block clients.
        let read = match spawn_blocking(move || before.read_again()).await {
            Ok(read) => read,
            // The runtime is shutting down.
            Err(_) => return false,
        };
        match read {
            Ok(None) => self.refused = None,
            Ok(Some(server_tls)) => {
                (self.server_tls, self.refused, self.warned) = (Arc::new(server_tls), None, None);
                let expires = self.server_tls.expires().map(chronon_text::format_time_seconds);
                tracing::info!(expires, "reloaded the TLS files");
                return true;
            }
            Err(error) => {
                let why = error.to_string();
                if self.refused.as_ref() != Some(&why) {
                    tracing::warn!(
                        why,
                        "the changed TLS files cannot be used; the previous ones stay in use"
                    );
                    self.refused = Some(why);
                }
            }
        }
        false
    }

    fn check_expiry(&mut self) {
        let Some(expires) = self.server_tls.expires() else { return };
        let (port, key) = match self.server_tls.port {
            Port::Grpc => {
                self.metrics.certificate_expires(expires);
                ("gRPC", "grpc_certificate")
            }
            Port::Http => ("HTTP", "http_certificate"),
            Port::Kafka => ("Kafka", "kafka_certificate"),
        };
        self.metrics.certificate_file_expires(key, expires);
        if expires < clock::now() && self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            let expired = chronon_text::format_time_seconds(expires);
            let certificate = self.server_tls.files.certificate.display();
            tracing::warn!(expired, %certificate, "the certificate for {port} has expired: clients refuse it; replace the file that \
                 `{key}` names");
        }
    }
}

/// The interval between reads of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between warnings about an expired certificate.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);
