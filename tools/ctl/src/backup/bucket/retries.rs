//! Wraps the HTTP client, to correct which failures the library retries.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use reqwest::StatusCode;

use super::error::element;

/// Number of retries for a server that has never answered. Its address or certificate is probably wrong.
const FIRST_RETRIES: usize = 5;

#[derive(Debug)]
pub struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service {
            client: ReqwestConnector::default().connect(options)?,
            has_answered: AtomicBool::new(false),
            failures: AtomicUsize::new(0),
        }))
    }
}

#[derive(Debug)]
struct Service {
    client: HttpClient,
    has_answered: AtomicBool,
    failures: AtomicUsize,
}

impl Service {
    /// The library never retries the kind `Unknown`, and always `Request`.
    fn classify(&self, error: HttpError) -> HttpError {
        let is_hopeless = !self.has_answered.load(Relaxed)
            && self.failures.fetch_add(1, Relaxed) >= FIRST_RETRIES;
        match error.kind() {
            _ if is_hopeless => HttpError::new(HttpErrorKind::Unknown, error),
            // All our requests can be repeated. A manifest that exists then is read back.
            HttpErrorKind::Timeout | HttpErrorKind::Interrupted => {
                HttpError::new(HttpErrorKind::Request, error)
            }
            _ => error,
        }
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self
            .client
            .execute(request)
            .await
            .map_err(|it| self.classify(it))?;
        self.has_answered.store(true, Relaxed);
        if response.status() != StatusCode::BAD_REQUEST {
            return Ok(response);
        }
        // Some passing errors have this status, which the library takes for final.
        let (mut head, body) = response.into_parts();
        let body = body.bytes().await?;
        if let Some(
            "RequestTimeout" | "IncompleteBody" | "SlowDown" | "Throttling" | "ThrottlingException",
        ) = element(&String::from_utf8_lossy(&body), "Code")
        {
            head.status = StatusCode::REQUEST_TIMEOUT;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}
