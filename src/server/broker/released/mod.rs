//! The handle of version 0.2.0. It converts calls to the working API, and their replies and items back.

use chronon_broker::api::{Administer, Call, CallId, Credential, Item, Refused, Request, Response};
use chronon_broker::drain::ServingState;
use tokio::sync::watch;

use super::handle::{self, Caller, Connection};
use crate::net::rights::{Judge, Verdicts};

/// A front end's access to the broker.
#[derive(Clone, Debug)]
pub struct BrokerHandle(pub(super) handle::BrokerHandle);

/// A call that has been sent. Dropping it cancels the call.
#[derive(Debug)]
pub struct Pending<C>(handle::Pending<C>);

/// The items of a streaming call. Dropping it cancels the call.
#[derive(Debug)]
pub struct Items(handle::Items);

impl BrokerHandle {
    /// Sends a call. The broker takes calls in the order in which they were sent.
    pub fn begin<C: Call>(&self, credential: Credential, caller: Option<Caller>, call: C) -> Pending<C> {
        let request: Request = call.into();
        Pending(self.0.begin_request(credential, caller, request.into()))
    }

    /// Sends a streaming call.
    pub fn stream(&self, credential: Credential, caller: Option<Caller>, call: impl Call) -> Items {
        let request: Request = call.into();
        Items(self.0.stream_request(credential, caller, request.into()))
    }

    /// Returns true if the broker knows that access control is off. It checks each call in any case.
    pub fn is_unrestricted(&self) -> bool {
        self.0.is_unrestricted()
    }

    /// Names a new connection.
    pub fn connection(&self) -> Connection {
        self.0.connection()
    }

    /// Returns the current serving state.
    pub fn state(&self) -> watch::Ref<'_, ServingState> {
        self.0.state()
    }

    /// Waits until the serving state satisfies `is_so`, and returns its reason for clients.
    pub async fn until(&self, is_so: impl Fn(&ServingState) -> bool) -> String {
        self.0.until(is_so).await
    }

    /// Starts the shutdown, and waits until all consumers have left their groups.
    pub async fn drain(&self) {
        self.0.drain().await;
    }

    /// Unstable: returns the handle that takes the working API.
    #[doc(hidden)]
    pub fn into_working(self) -> handle::BrokerHandle {
        self.0
    }
}

impl<C: Call> Pending<C> {
    /// Waits for the reply.
    ///
    /// # Errors
    /// The broker has refused the call, or has stopped.
    pub async fn reply(self) -> Result<C::Reply, Refused> {
        let reply = Response::from_working(self.0.response().await?).and_then(C::reply);
        Ok(reply.expect("the broker answers a call with the response of its name"))
    }
}

impl Items {
    pub fn call(&self) -> CallId {
        self.0.call()
    }

    /// Waits for the next item. Returns `None` after the last one or an error.
    pub async fn next(&mut self) -> Option<Result<Item, Refused>> {
        loop {
            // A later kind of item is skipped.
            if let Some(result) = self.0.next().await?.map(Item::from_working).transpose() {
                return Some(result.map_err(Refused::from));
            }
        }
    }
}

impl Judge for BrokerHandle {
    fn is_enabled(&self) -> bool {
        self.0.is_enabled()
    }

    fn ask(&self, credential: Credential, call: Administer) -> Box<dyn Verdicts> {
        self.0.ask(credential, call)
    }

    fn is_unrestricted(&self) -> bool {
        self.0.is_unrestricted()
    }
}

impl Verdicts for Items {
    fn poll(&mut self) -> Option<Result<(), String>> {
        self.0.poll()
    }
}
