//! `/api/logout`: has a browser forget its password.
//!
//! HTTP Basic has no logout, but a browser keeps only one login for a realm. So the console replaces it with [`NOBODY`].

use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use crate::http::refusal::Refusal;
use crate::http::visitor::{NOBODY, user_name};

/// Challenges the browser until it sends the replacement.
pub async fn replace(headers: HeaderMap) -> Result<StatusCode, Refusal> {
    match user_name(&headers).is_some_and(|it| it == NOBODY) {
        true => Ok(StatusCode::NO_CONTENT),
        false => Err(Refusal::Login),
    }
}

/// Tells whether the browser still sends a login by itself, without checking that or asking for one.
pub async fn check(headers: HeaderMap) -> Json<Value> {
    Json(json!({ "isLoggedOut": user_name(&headers).is_none_or(|it| it == NOBODY) }))
}
