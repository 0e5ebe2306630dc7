//! Typed calls between nodes. `crates/cluster/docs/calls.md` tells how to add one.

mod registry;
pub mod released;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_protocol::NodeId;
use coterie_protocol::internal::Capability;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{CallError, Link, SendError, Transport};
pub use registry::Endpoints;
use released::Route;

/// Why a typed call has no reply.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// Nothing was sent.
    #[error("the node runs an older version")]
    Unsupported,
    #[error("the node has declined the call")]
    Declined,
    /// A starting node may take the call for another.
    #[error("the reply is malformed")]
    Malformed,
}

/// The error for a node without a link.
pub const DOWN: EndpointError = EndpointError::Call(CallError::Send(SendError::Down));

/// A call with requests of type `Q` and replies of type `R`.
pub struct Endpoint<Q, R> {
    pub route: Route,
    /// `None` if the last release has the call.
    pub since: Option<Capability>,
    /// Whether calls let the cluster become idle.
    pub is_periodic: bool,
    /// Whether replies are encoded and decoded on another thread.
    pub has_large_reply: bool,
    pub encode_request: fn(&Q) -> Vec<u8>,
    pub decode_request: fn(&[u8]) -> Option<Q>,
    pub encode_reply: fn(&R) -> Vec<u8>,
    pub decode_reply: fn(&Bytes) -> Option<R>,
}

/// Returns the default encoding of a message.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    // Most are short, and would otherwise be reallocated several times.
    postcard::serialize_with_flavor(message, Vec::with_capacity(128))
        .expect("plain data can be encoded")
}

impl<Q: Serialize + DeserializeOwned, R: Serialize + DeserializeOwned> Endpoint<Q, R> {
    pub const fn new(name: &'static str) -> Self {
        Self::at(Route::named(name))
    }

    /// Declares an endpoint with one of the [`released`] routes.
    pub const fn at(route: Route) -> Self {
        Endpoint {
            route,
            since: None,
            is_periodic: false,
            has_large_reply: false,
            encode_request: encode,
            decode_request: |bytes| postcard::from_bytes(bytes).ok(),
            encode_reply: encode,
            decode_reply: |bytes| postcard::from_bytes(bytes).ok(),
        }
    }
}

impl<Q, R: Send> Endpoint<Q, R> {
    /// Returns the body of a call.
    pub fn body(&self, request: &Q) -> Vec<u8> {
        [self.route.prefix, &(self.encode_request)(request)].concat()
    }

    /// Queues an encoded call at once, if the peer's version has the endpoint.
    pub fn send(
        &self,
        link: &Link,
        body: &[u8],
    ) -> Result<impl Future<Output = Result<Bytes, CallError>> + use<Q, R>, EndpointError> {
        let is_work = !self.is_periodic && super::link::is_work(self.route.service);
        match link.protocol_version() {
            0 => Err(DOWN),
            version if self.since.is_some_and(|it| !it.is_in(version)) => {
                Err(EndpointError::Unsupported)
            }
            _ => Ok(link.queue_call(self.route.service, body, is_work)),
        }
    }

    /// Decodes the body of a reply.
    pub async fn read(&'static self, body: Bytes) -> Result<R, EndpointError> {
        let error = match body.is_empty() {
            true => EndpointError::Declined,
            false => EndpointError::Malformed,
        };
        let decode =
            move || (self.decode_reply)(&body.slice_ref(body.strip_prefix(self.route.echo)?));
        offload_if(self.has_large_reply, decode).await.ok_or(error)
    }

    /// Calls a peer, for as long as the connection lasts.
    pub async fn call(&'static self, link: &Link, request: &Q) -> Result<R, EndpointError> {
        let reply = self.send(link, &self.body(request))?;
        self.read(reply.await?).await
    }

    /// Calls a member, with a time limit.
    pub async fn ask(
        &'static self,
        transport: &Transport,
        id: NodeId,
        request: &Q,
        within: Duration,
    ) -> Result<R, EndpointError> {
        let link = transport.link(id).ok_or(DOWN)?;
        let reply = tokio::time::timeout(within, self.call(&link, request)).await;
        reply.map_err(|_| CallError::Timeout)?
    }

    /// Calls the node at an address over a separate connection, whatever its version.
    pub async fn dial(
        &'static self,
        transport: &Transport,
        address: SocketAddr,
        request: &Q,
        within: Duration,
    ) -> Result<R, EndpointError> {
        let (body, deadline) = (self.body(request), Instant::now() + within);
        let reply = transport.call_address(address, self.route.service, &body, deadline);
        self.read(reply.await?).await
    }
}

async fn offload_if<T: Send + 'static>(
    is_long: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if is_long { offload(work).await } else { work() }
}
