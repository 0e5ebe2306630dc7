//! The doctor's checks of who can get into a node: certificates, TLS and passwords.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::text::escaped;

/// Days before the end of a certificate from which on that is reported. A CA takes longer to replace.
const RENEWAL_DAYS: u64 = 14;
const AUTHORITY_RENEWAL_DAYS: u64 = 30;

fn days_left(facts: &Facts, certificate: &str) -> Option<u64> {
    let field = format!("tls_{certificate}_cert_expires_in_seconds");
    let seconds: u64 = facts.server.get(&field)?.parse().ok()?;
    Some(seconds.div_ceil(86_400))
}

pub fn certificate(name: &str, facts: &Facts) -> Option<Finding> {
    let own = ["server", "client"].into_iter();
    let days = own.filter_map(|it| days_left(facts, it)).min()?;
    let (severity, problem) = match facts.server.get("tls_certificate_problem") {
        _ if days == 0 => (
            Failure,
            "has an expired certificate, so new TLS connections fail".to_owned(),
        ),
        Some(problem) => (
            Warning,
            format!(
                "has a problem with its certificates: {}",
                escaped(problem.trim_end_matches('.').as_bytes())
            ),
        ),
        None if days <= RENEWAL_DAYS => (
            Warning,
            format!("has a certificate that expires within {days} days"),
        ),
        None => return None,
    };
    Some(severity.of(
        "certificate",
        format!("{name} {problem}."),
        "Replace the files. The node reloads them without a restart.",
    ))
}

pub fn authority(name: &str, facts: &Facts) -> Option<Finding> {
    let (severity, problem) = match days_left(facts, "ca")? {
        0 => (Failure, "has expired, so most clients refuse it".to_owned()),
        days @ ..=AUTHORITY_RENEWAL_DAYS => (Warning, format!("expires within {days} days")),
        _ => return None,
    };
    Some(severity.of(
        "ca-certificate",
        format!("{name} has a certificate whose CA {problem}."),
        "Add a new CA to tls-ca-cert-file and to all clients, and then replace the certificates.",
    ))
}

pub fn optional_tls(name: &str, facts: &Facts) -> Option<Finding> {
    let clients: u64 = facts
        .server
        .get("tls_optional_plain_clients")?
        .parse()
        .ok()?;
    Some(Warning.of(
        "tls-optional",
        format!("{name} accepts connections without TLS, and has {clients} such clients."),
        "Once all nodes and clients use TLS, remove tls-optional and restart the nodes one by one.",
    ))
}

pub fn password(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.lets_anyone_in? && facts.setting("protected-mode")? == "no").then(|| {
        Warning.of(
            "no-password",
            format!("{name} accepts anyone who can reach its port: it has no password, and protected-mode is off."),
            "Set requirepass, or a password for the default user in the aclfile.",
        )
    })
}

pub fn path_commands(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.setting("api-port")? != "0" && facts.setting("api-path-commands")? == "yes").then(|| {
        Note.of(
            "path-commands",
            format!("{name} runs commands in paths of its API port, so a program that builds /items/../flushall from keys \
                 deletes all data."),
            "Set api-path-commands no, unless clients send commands as paths.",
        )
    })
}
