//! The doctor's questions to each node.

use std::time::{SystemTime, UNIX_EPOCH};

use coterie_protocol::Frame;
use serde::{Deserialize, Serialize};

use super::Connection;
use super::info::Info;
use super::sources::Sourced;
use super::topology::{field, integer, text};

/// Settings that change what clients get, so that it would matter which node they use or which one leads.
pub const SHARED_SETTINGS: &[&str] = &[
    "change-log-size",
    "cluster-round-trip-ms",
    "databases",
    "durability",
    "failure-timeout-ms",
    "lua-time-limit",
    "maxmemory-policy",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "redirect",
    "sentinel-master-name",
    "write-timeout-ms",
];

/// Returns the names of all settings that the checks read.
pub fn settings() -> Vec<&'static str> {
    [
        SHARED_SETTINGS,
        &[
            "api-path-commands",
            "api-port",
            "leader-zone",
            "max-drift-ms",
            "protected-mode",
        ],
    ]
    .concat()
}

/// A node's report of itself.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// `INFO`.
    pub server: Info,
    /// `CLUSTER INFO`.
    pub cluster: Info,
    /// The settings that the checks read; `None` if `CONFIG` is refused.
    pub settings: Option<Info>,
    /// All settings and users; `None` if `COTERIE.CONFIG` is refused or unknown.
    pub sources: Option<Vec<Sourced>>,
    /// Whether the default user needs no password; `None` if `ACL` is refused.
    pub lets_anyone_in: Option<bool>,
    /// Whether it has the mark of a restore that is not finished.
    pub is_restoring: bool,
    /// Least and most that its clock can be ahead of the asker's, in milliseconds.
    pub clock_ahead_ms: Option<(i64, i64)>,
}

impl Facts {
    pub fn ask<C: Connection>(client: &mut C) -> Result<Facts, C::Error> {
        let user = unless_refused::<C, _>(client.call(&["ACL", "GETUSER", "default"]))?;
        let backup = unless_refused::<C, _>(client.call(&["COTERIE.BACKUP", "STATE"]))?;
        let sources = unless_refused::<C, _>(Sourced::ask(client))?;
        let asked = SystemTime::now();
        let mut facts = Facts {
            server: Info::ask_server(client)?,
            cluster: Info::ask(client)?,
            settings: unless_refused::<C, _>(Info::ask_settings(client, &settings()))?,
            sources,
            lets_anyone_in: user.as_ref().map(is_open),
            is_restoring: backup.and_then(|it| integer(field(&it, "restoring")?)) == Some(1),
            clock_ahead_ms: None,
        };
        facts.compare_clock(asked, SystemTime::now());
        Ok(facts)
    }

    /// Notes how far the node's clock is off, given that it has reported between these two times.
    pub fn compare_clock(&mut self, asked: SystemTime, answered: SystemTime) {
        let ahead_of = |time: SystemTime| {
            let reported = self.server.get("server_time_usec")?.parse::<i64>().ok()? / 1000;
            Some(reported - time.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64)
        };
        self.clock_ahead_ms = ahead_of(answered).zip(ahead_of(asked));
    }

    /// Returns the value of a setting, if the node has told it.
    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.as_ref()?.get(name)
    }
}

/// Operators turn commands off, which must not keep the other checks from running.
fn unless_refused<C: Connection, T>(answer: Result<T, C::Error>) -> Result<Option<T>, C::Error> {
    match answer {
        Err(error) if C::refusal(&error).is_some() => Ok(None),
        answer => answer.map(Some),
    }
}

/// Whether the user that `ACL GETUSER` describes needs no password.
fn is_open(user: &Frame) -> bool {
    let flags: Vec<String> = match field(user, "flags") {
        Some(Frame::Set { data, .. }) => data.iter().filter_map(text).collect(),
        Some(Frame::Array { data, .. }) => data.iter().filter_map(text).collect(),
        _ => Vec::new(),
    };
    let has = |flag: &str| flags.iter().any(|it| it == flag);
    has("on") && has("nopass")
}
