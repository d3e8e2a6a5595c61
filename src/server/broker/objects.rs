//! Carries the broker's requests to object storage.

use std::time::Duration;

use chronon_broker::io::{Input, ObjectRequest, RequestId};
use chronon_core::types::Blob;
use tokio::sync::mpsc;

use super::handle::{self, Message};
use crate::object_store::{ObjectError, ObjectStore};

pub(super) fn send(
    store: ObjectStore,
    (id, request): (RequestId, ObjectRequest),
    timeout: Duration,
    outbox: mpsc::UnboundedSender<Message>,
) {
    tokio::spawn(async move {
        // The broker has its own deadline, so a late request needs no answer.
        if let Ok(result) = tokio::time::timeout(timeout, perform(&store, request)).await {
            handle::feed(&outbox, Input::Object { id, result: result.map_err(|error| error.to_string()) });
        }
    });
}

async fn perform(store: &ObjectStore, request: ObjectRequest) -> Result<Blob, ObjectError> {
    match request {
        ObjectRequest::Put { key, content } => store.put(&store.key_of(&key), content.0).await?,
        ObjectRequest::Get { key, start, end } => {
            return store.get(&store.key_of(&key), start..end).await.map(Blob);
        }
        ObjectRequest::Delete { key } => store.delete(&store.key_of(&key)).await?,
    }
    Ok(Blob::default())
}
