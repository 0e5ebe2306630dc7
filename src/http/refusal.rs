//! Why a request is not answered, as a status and a sentence.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use coterie_server::api::console::Refused;

/// Why a request is not answered. No text repeats what the request has sent to log in.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "Log in with the name and password of an ACL user. The user of 'requirepass' is 'default'."
    )]
    Login,
    #[error(
        "Coterie is in protected mode: no password is set, so only this machine is served. \
         Set a password with 'requirepass', or turn 'protected-mode' off if the network is trusted."
    )]
    Protected,
    #[error(
        "Without a password, the page opens only by an IP address, as localhost, or by the \
         'cluster-announce-hostname'. Use one of these, or set a password."
    )]
    ForeignHost,
    #[error(
        "Clients of this node need a certificate, which plain HTTP can't present. Use https:// at this port, or log in as a \
         user with a password."
    )]
    Unproven,
    #[error("This node serves its console and data only over TLS. Use https:// at this port.")]
    Unencrypted,
    #[error("This needs permission to run {0}, which this user lacks.")]
    Rights(String),
    #[error("The parameter '{0}' is not valid.")]
    Parameter(&'static str),
    #[error("There is no such key.")]
    NoKey,
    #[error(
        "The data can't be read now: it is blocked by a script, a long-running command or CLIENT PAUSE."
    )]
    Late,
    #[error("No reply arrived in time. A write may still have taken effect.")]
    Unanswered,
    #[error(
        "The reply exceeds 'max-reply-size' or the console's limit of 16 MiB. A write may still have taken effect."
    )]
    TooLarge,
    #[error("This request comes from another site's page.")]
    ForeignSite,
    #[error("{1}")]
    Api(StatusCode, String),
    /// The error reply of a command.
    #[error("{0}")]
    Command(String),
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Self {
        Refusal::Api(refused.status, refused.message)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let text = format!("{self}\n");
        let status = match self {
            Refusal::Login => {
                let challenge = r#"Basic realm="Coterie", charset="UTF-8""#;
                let headers = [(header::WWW_AUTHENTICATE, challenge)];
                return (StatusCode::UNAUTHORIZED, headers, text).into_response();
            }
            Refusal::Protected
            | Refusal::Unproven
            | Refusal::Unencrypted
            | Refusal::ForeignHost
            | Refusal::ForeignSite
            | Refusal::Rights(_) => StatusCode::FORBIDDEN,
            Refusal::Api(status, _) => status,
            Refusal::Unanswered => StatusCode::GATEWAY_TIMEOUT,
            Refusal::Parameter(_) | Refusal::TooLarge => StatusCode::BAD_REQUEST,
            Refusal::NoKey => StatusCode::NOT_FOUND,
            Refusal::Late => StatusCode::SERVICE_UNAVAILABLE,
            Refusal::Command(line) => match line.split(' ').next() {
                Some("NOPERM") => StatusCode::FORBIDDEN,
                Some("ERR" | "WRONGTYPE") => StatusCode::BAD_REQUEST,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            },
        };
        (status, text).into_response()
    }
}
