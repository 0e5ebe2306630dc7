//! Hides passwords in the arguments of commands that others can see (`SLOWLOG`, `MONITOR`).

use coterie_config::Config;
use coterie_protocol::Request;

use crate::spec::{CommandSpec, Secrets};

/// Text shown in place of a secret.
const REDACTED: &[u8] = b"(redacted)";

/// Secret settings of Redis that this server does not have. Their values are hidden too if a client sends them.
const FOREIGN_SECRETS: [&str; 4] = [
    "masterauth",
    "masteruser",
    "tls-key-file-pass",
    "tls-client-key-file-pass",
];

fn is_secret_setting(name: &[u8]) -> bool {
    let is = |secret: &&str| name.eq_ignore_ascii_case(secret.as_bytes());
    Config::is_secret(name) || FOREIGN_SECRETS.iter().any(is)
}

/// Returns the arguments of a request, each secret replaced by `(redacted)` as in Redis.
pub fn redacted<'a>(
    spec: &CommandSpec,
    request: Request<'a>,
) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
    let (secret, behind, settings) = match spec.secret_arguments() {
        Secrets::Unsaid | Secrets::None => (0..0, None, None),
        Secrets::From(first) => (first..request.len(), None, None),
        Secrets::UserRules => (spec.first_argument()..request.len(), None, None),
        Secrets::Behind { word, from, count } => (0..0, Some((word, from, count)), None),
        Secrets::Settings(first) => (0..0, None, Some(first)),
    };
    // After every occurrence of the word, because a secret, or a name before it, may equal the word.
    let is_behind = move |index: usize| {
        behind.is_some_and(|(word, from, count)| {
            let is_word = |at| request.arg(at).eq_ignore_ascii_case(word.as_bytes());
            (index.saturating_sub(count).max(from)..index).any(is_word)
        })
    };
    let is_secret_value = move |index: usize| {
        settings.is_some_and(|first| {
            index > first && (index - first) % 2 == 1 && is_secret_setting(request.arg(index - 1))
        })
    };
    (0..request.len()).map(move |index| {
        if secret.contains(&index) || is_behind(index) || is_secret_value(index) {
            REDACTED
        } else {
            request.arg(index)
        }
    })
}
