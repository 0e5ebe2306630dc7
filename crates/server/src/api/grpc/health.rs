//! The standard health service, which applies the rule of the health checks over HTTP.

use std::sync::Arc;
use std::time::Duration;

use coterie_grpc::coterie_server::SERVICE_NAME;
use futures_util::{StreamExt as _, stream};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::api::{Connection, operations};

/// Health also changes without an event, as when a lease expires.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Service(pub Arc<Connection>);

impl Service {
    fn status(&self, service: &str) -> ServingStatus {
        if !matches!(service, "" | SERVICE_NAME) {
            return ServingStatus::ServiceUnknown;
        }
        match !self.0.stopping.is_cancelled() && operations::obstacles(&self.0.node).is_empty() {
            true => ServingStatus::Serving,
            false => ServingStatus::NotServing,
        }
    }

    /// Waits for another status than the last one. Returns `None` once the node stops and has said so.
    async fn change(&self, service: &str, last: ServingStatus) -> Option<ServingStatus> {
        // Otherwise `timeout` would close the connection as idle.
        let _in_progress = self.0.begin_request();
        loop {
            let is_stopping = self.0.stopping.is_cancelled();
            match self.status(service) {
                status if status != last => return Some(status),
                _ if is_stopping => return None,
                _ => {
                    self.0
                        .stopping
                        .run_until_cancelled(tokio::time::sleep(WATCH_INTERVAL))
                        .await
                }
            };
        }
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

#[tonic::async_trait]
impl Health for Service {
    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.status(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found(format!(
                "The service must be empty or {SERVICE_NAME}."
            ))),
            status => Ok(Response::new(response(status))),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let start = (
            self.clone(),
            request.into_inner().service,
            ServingStatus::Unknown,
        );
        let waiting = self.0.begin_wait()?;
        let changes = stream::unfold(start, |(health, service, last)| async move {
            let status = health.change(&service, last).await?;
            Some((Ok::<_, Status>(response(status)), (health, service, status)))
        });
        Ok(Response::new(Box::pin(changes.inspect(move |_| {
            let _held_until_the_end = &waiting;
        }))))
    }
}
