//! Settings from environment variables: `COTERIE_TCP_BACKLOG=511`.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::error::{ConfigError, Place};
use crate::parameter::{Assignment, entries, unknown_error};
use crate::suggest;

const PREFIX: &str = "COTERIE_";

/// Prefixes of variables that are no settings: for tests, for tools, and for the start of a background process.
const IGNORED: [&str; 4] = [
    "COTERIE_TEST_",
    "COTERIE_CTL_",
    "COTERIE_WRITE_EXAMPLE",
    "COTERIE_DETACHED",
];

/// Parts of names that restrict access, or name a file that may. Starting without such a setting could let anyone in.
const SECURITY_WORDS: [&str; 15] = [
    "ACL",
    "AUTH",
    "BIND",
    "CERT",
    "COMMAND",
    "CONF",
    "ORIGINS",
    "PASS",
    "PROTECT",
    "PWD",
    "SECRET",
    "SOCKETPERM",
    "SSL",
    "TLS",
    "USER",
];

/// Settings from the environment.
#[derive(Debug, Default)]
pub(crate) struct Environment {
    pub file: Option<PathBuf>,
    pub log_filter: Option<String>,
    pub assignments: Vec<Assignment>,
    pub warnings: Vec<String>,
}

/// Returns the name of a parameter's variable.
pub(crate) fn variable(parameter: &str) -> String {
    PREFIX.to_owned() + &parameter.to_ascii_uppercase().replace('-', "_")
}

/// Reads all variables with the prefix. Others than the operator set such variables, so an unknown one is only a warning.
pub(crate) fn parse(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Environment, ConfigError> {
    let mut ours: Vec<(OsString, OsString)> = variables
        .into_iter()
        .filter(|(name, _)| name.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
        .filter(|(name, _)| {
            let name = name.as_encoded_bytes();
            !IGNORED
                .iter()
                .any(|ignored| name.starts_with(ignored.as_bytes()))
        })
        .collect();
    ours.sort();
    let mut environment = Environment::default();
    let mut links = Vec::new();
    for (name, value) in ours {
        let name = name.into_string().map_err(|name| {
            ConfigError::NotText(format!("environment variable {}", name.display()))
        })?;
        if name == "COTERIE_CONFIG" {
            environment.file = Some(PathBuf::from(value));
            continue;
        }
        let text = value
            .into_string()
            .map_err(|_| ConfigError::NotText(format!("environment variable {name}")))?;
        if name == "COTERIE_LOG" {
            environment.log_filter = Some(text);
        } else if is_service_link(&name, &text) {
            links.push(name);
        } else if let Some(entry) = entries().find(|entry| variable(entry.name()) == name) {
            let place = Place::Environment(name);
            add(
                &mut environment.assignments,
                Assignment { entry, text, place },
            )?;
        } else {
            let error = unknown_error(Place::Environment(name.clone()), &name, variable);
            if is_unsafe_to_ignore(&name) {
                return Err(error);
            }
            environment.warnings.push(format!("ignored {error}"));
        }
    }
    if !links.is_empty() {
        let names = links.join(", ");
        let warning = format!(
            "ignored environment variables that Kubernetes sets for services (enableServiceLinks): {names}"
        );
        environment.warnings.push(warning);
    }
    Ok(environment)
}

/// Recognizes the variables that describe a service whose name begins with `coterie`, such as `COTERIE_PORT=tcp://…`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words = Vec::from_iter(name.split('_'));
    let is_numbered = |it: &[&str]| matches!(it, ["PORT", number, "TCP" | "UDP" | "SCTP"] if number.parse::<u16>().is_ok());
    let is_url = ["tcp://", "udp://", "sctp://"]
        .iter()
        .any(|scheme| value.starts_with(scheme));
    name.ends_with("_PORT") && is_url
        || words.windows(3).any(is_numbered)
        || words
            .windows(2)
            .any(|it| matches!(it, ["SERVICE", "HOST" | "PORT"]))
}

/// Returns whether an unknown variable may be meant for a security setting, or to say where the data or the cluster is.
fn is_unsafe_to_ignore(name: &str) -> bool {
    let short = name[PREFIX.len()..].to_ascii_uppercase();
    let known = entries().map(|entry| entry.name().to_owned());
    let meant = suggest::nearest(&short, known.chain(["config".to_owned()]));
    let names = [short, meant.unwrap_or_default().to_ascii_uppercase()];
    names.iter().any(|name| {
        let is_place = name.contains("JOIN") || name.ends_with("DIR");
        is_place || SECURITY_WORDS.iter().any(|word| name.contains(word))
    })
}

/// Adds an assignment, unless another one sets the same parameter under another name.
fn add(assignments: &mut Vec<Assignment>, new: Assignment) -> Result<(), ConfigError> {
    for old in &*assignments {
        if std::ptr::eq(old.entry.parameter, new.entry.parameter) {
            return Err(ConfigError::Twice {
                place: new.place,
                first: old.entry.name(),
                second: new.entry.name(),
            });
        }
    }
    assignments.push(new);
    Ok(())
}
