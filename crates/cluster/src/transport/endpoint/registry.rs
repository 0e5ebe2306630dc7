//! Passes each call of another node to the handler of its endpoint.

use std::sync::Arc;

use bytes::Bytes;
use coterie_base::lock::RwLock;
use futures_util::future::BoxFuture;

use super::{Endpoint, Route, offload_if};
use crate::transport::{CallId, Inbound, Service};

/// Size up to which a request is decoded on the thread of the links.
const INLINE_BYTES: usize = 64 << 10;
/// Size up to which a reply does not wait for room, so that large ones can't starve a lease.
const SMALL_BYTES: usize = 1024;

type Serve = Arc<dyn Fn(Arc<Inbound>, CallId, Bytes) + Send + Sync>;

/// The endpoints that a node serves.
#[derive(Default)]
pub struct Endpoints(RwLock<Vec<(Route, Serve)>>);

impl Endpoints {
    /// Serves an endpoint while `state` lives. The handler must not block, and declines a call with `None`.
    ///
    /// # Panics
    /// Another endpoint claims the same bytes.
    pub fn serve<S: Send + Sync + 'static, Q: Send, R: Send, F>(
        &self,
        endpoint: &'static Endpoint<Q, R>,
        state: &Arc<S>,
        handler: fn(Arc<S>, Arc<Inbound>, Q) -> F,
    ) where
        F: Future<Output = Option<R>> + Send + 'static,
    {
        let (route, state) = (endpoint.route, Arc::downgrade(state));
        let serve = move |from: Arc<Inbound>, call, body: Bytes| {
            let (state, caller) = (state.upgrade(), from.clone());
            let reply = async move {
                let request = offload_if(body.len() > INLINE_BYTES, move || {
                    (endpoint.decode_request)(&body)
                })
                .await?;
                let reply = handler(state?, caller, request).await?;
                let encode = move || route.reply((endpoint.encode_reply)(&reply));
                Some(offload_if(endpoint.has_large_reply, encode).await)
            };
            tokio::spawn(send(from, call, Box::pin(reply)));
        };
        let mut all = self.0.write();
        let rival = all.iter().map(|it| it.0).find(|it| it.overlaps(route));
        assert!(rival.is_none(), "{route:?} and {rival:?} overlap");
        all.push((route, Arc::new(serve)));
    }

    /// Has a call answered. Returns false if it is for none of these endpoints.
    pub fn take(&self, from: &Arc<Inbound>, service: Service, call: CallId, body: &Bytes) -> bool {
        let all = self.0.read();
        let fitting = all.iter().filter(|it| it.0.takes(service, body));
        let Some((route, serve)) = fitting.max_by_key(|it| it.0.prefix.len()).cloned() else {
            return false;
        };
        drop(all);
        serve(from.clone(), call, body.slice(route.prefix.len()..));
        true
    }
}

async fn send(to: Arc<Inbound>, call: CallId, reply: BoxFuture<'static, Option<Vec<u8>>>) {
    match reply.await.unwrap_or_default() {
        reply if reply.len() <= SMALL_BYTES => to.reply(call, &reply),
        reply => to.reply_when_writable(call, &reply).await,
    }
}
