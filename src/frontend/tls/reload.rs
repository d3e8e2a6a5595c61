//! Files for TLS are replaced while a node runs, as certificates expire: whoever connects from then on is shown what is in them. Connections
//! that are open go on. Files that do not go together, as in the middle of a change, leave in force what was.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rustls::ServerConfig;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::ServerTls;
use chronon_server::metrics::GatewayMetrics;

/// What is in force, for as long as somebody wants to know.
pub(super) fn follow(shown: ServerTls, metrics: GatewayMetrics) -> watch::Receiver<Arc<ServerConfig>> {
    let (sender, receiver) = watch::channel(Arc::clone(&shown.config));
    tokio::spawn(async move {
        let mut following = Following { shown: Arc::new(shown), metrics, refused: None, warned: None };
        loop {
            following.look_at_the_date();
            tokio::select! { () = sender.closed() => return, () = sleep(LOOK_EACH) => {} }
            if following.look_at_the_files().await {
                sender.send_replace(Arc::clone(&following.shown.config));
            }
        }
    });
    receiver
}

struct Following {
    shown: Arc<ServerTls>,
    metrics: GatewayMetrics,
    /// Why the files were of no use when that was last said.
    refused: Option<String>,
    /// When it was said that a certificate has expired.
    warned: Option<Instant>,
}

impl Following {
    /// Whether there is something new.
    async fn look_at_the_files(&mut self) -> bool {
        let before = Arc::clone(&self.shown);
        // A file system that hangs must not have clients wait.
        let read = match spawn_blocking(move || before.read_again()).await {
            Ok(read) => read,
            // The runtime ends.
            Err(_) => return false,
        };
        match read {
            Ok(None) => self.refused = None,
            Ok(Some(shown)) => {
                (self.shown, self.refused, self.warned) = (Arc::new(shown), None, None);
                let expires = self.shown.expires().map(chronon_text::format_time_seconds);
                tracing::info!(expires, "new files for TLS are in force");
                return true;
            }
            Err(error) => {
                let why = error.to_string();
                if self.refused.as_ref() != Some(&why) {
                    tracing::warn!(
                        why,
                        "the files for TLS have changed and are of no use; those before stay in force"
                    );
                    self.refused = Some(why);
                }
            }
        }
        false
    }

    fn look_at_the_date(&mut self) {
        let Some(expires) = self.shown.expires() else { return };
        self.metrics.certificate_expires(expires);
        if expires < SystemTime::now() && self.warned.is_none_or(|warned| warned.elapsed() >= WARN_EACH) {
            self.warned = Some(Instant::now());
            let expired = chronon_text::format_time_seconds(expires);
            let certificate = self.shown.files.certificate.display();
            tracing::warn!(expired, %certificate, "the certificate for gRPC has expired: clients refuse it");
        }
    }
}

/// How often the files are read.
const LOOK_EACH: Duration = Duration::from_secs(3);
/// How often it is said that a certificate has expired.
const WARN_EACH: Duration = Duration::from_secs(3600);
