//! Finishes interrupted topic deletions.
//!
//! The catalog retains a deleted topic until all its partitions are removed, so a deletion survives
//! the failure of the gateway that started it. The gateway on the catalog's primary completes it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::topics::Topics;
use chronon_server::status_cell::StatusCell;

/// Finishes pending deletions for as long as the gateway runs.
pub async fn run(topics: Arc<Topics>, status: StatusCell) {
    loop {
        sleep(POLL_INTERVAL).await;
        if !status.leads(topics.catalog()) {
            continue;
        }
        match topics.deleting().await {
            Ok(deleting) => {
                for topic in deleting {
                    if let Err(error) = topics.finish_deletion(&topic).await {
                        tracing::debug!(%error, topic = topic.name, "cannot finish deleting a topic yet; retrying");
                    }
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read from the catalog which topics are being deleted; retrying")
            }
        }
    }
}

/// The interval between checks for pending deletions.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
