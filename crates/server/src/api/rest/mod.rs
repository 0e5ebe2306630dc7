//! Keys, items, functions, indexes and statistics over HTTP and JSON, as `openapi.json` describes them.

mod accept;
mod batch;
mod call;
mod conditions;
mod functions;
mod indexes;
mod input;
mod items;
mod keys;
mod many_keys;
mod output;
mod route;
mod statistics;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::http::request::Parts;

use crate::api::{ApiError, Connection, Response, credentials, response};
use call::Call;
pub use route::serves;
use route::{Endpoint, Route};

const OPENAPI: &str = include_str!("openapi.json");

/// Answers a request for a path that this module [`serves`].
pub async fn answer(
    connection: &Arc<Connection>,
    head: &mut Parts,
    body: &mut Incoming,
) -> Result<Response, ApiError> {
    let route = Route::of(&head.method, &head.uri)?;
    let endpoint = route.endpoint;
    if endpoint == Endpoint::Watch {
        credentials::adopt_token(head)?;
    }
    let head = &*head;
    let call = || Call::authenticate(connection, head, route);
    // Boxes keep this future as small as plain keys need it.
    match endpoint {
        Endpoint::GetKey => keys::get(call()?).await,
        Endpoint::PutKey => keys::put(call()?, body).await,
        Endpoint::DeleteKey => Box::pin(keys::delete(call()?)).await,
        Endpoint::ListKeys => Box::pin(many_keys::list(call()?)).await,
        Endpoint::ReadKeys => Box::pin(many_keys::read(call()?, body)).await,
        Endpoint::WriteKeys => Box::pin(many_keys::write(call()?, body)).await,
        Endpoint::GetItem => Box::pin(items::get(call()?)).await,
        Endpoint::PostItem => Box::pin(items::post(call()?, body)).await,
        Endpoint::PutItem => Box::pin(items::put(call()?, body)).await,
        Endpoint::DeleteItem => Box::pin(items::delete(call()?)).await,
        Endpoint::Range => Box::pin(items::range(call()?)).await,
        Endpoint::Batch => Box::pin(batch::post(call()?, body)).await,
        Endpoint::ReadingCall => Box::pin(functions::read(call()?)).await,
        Endpoint::WritingCall => Box::pin(functions::write(call()?, body)).await,
        Endpoint::Functions => Box::pin(functions::list(call()?)).await,
        Endpoint::PostFunction => Box::pin(functions::post(call()?, body)).await,
        Endpoint::GetFunction => Box::pin(functions::get(call()?)).await,
        Endpoint::DeleteFunction => Box::pin(functions::delete(call()?)).await,
        Endpoint::GetIndex => Box::pin(indexes::get(call()?)).await,
        Endpoint::PutIndex => Box::pin(indexes::put(call()?, body)).await,
        Endpoint::DeleteIndex => Box::pin(indexes::delete(call()?)).await,
        Endpoint::Search => Box::pin(indexes::search(call()?, body)).await,
        Endpoint::ClusterStatistics => Box::pin(statistics::cluster(call()?)).await,
        Endpoint::AdminStatistics => Box::pin(statistics::admin(call()?)).await,
        Endpoint::Watch => Box::pin(watch::get(call()?)).await,
        Endpoint::Health => Ok(statistics::health(connection)),
        Endpoint::Description => Ok(response::typed(accept::JSON, OPENAPI)),
    }
}
