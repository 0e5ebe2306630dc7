//! The doctor's questions to each node.

use coterie_protocol::Frame;

use crate::backup::nodes::State;
use crate::client::{Client, ClientError};
use crate::cluster::info::Info;
use crate::cluster::topology::{field, text};

/// Settings that change what clients get, so that it would matter which node they use or which one leads.
pub const SHARED_SETTINGS: &[&str] = &[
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

/// A node's report of itself.
pub struct Facts {
    /// `INFO`.
    pub server: Info,
    /// `CLUSTER INFO`.
    pub cluster: Info,
    /// The shared settings and `protected-mode`; `None` if `CONFIG` is refused.
    pub settings: Option<Info>,
    /// Whether the default user needs no password; `None` if `ACL` is refused.
    pub lets_anyone_in: Option<bool>,
    /// Whether it has the mark of a restore that is not finished.
    pub is_restoring: bool,
}

impl Facts {
    pub fn ask(client: &mut Client) -> Result<Facts, ClientError> {
        let names = [SHARED_SETTINGS, &["protected-mode"]].concat();
        let user = unless_refused(client.call(&["ACL", "GETUSER", "default"]))?;
        Ok(Facts {
            server: Info::ask_server(client)?,
            cluster: Info::ask(client)?,
            settings: unless_refused(Info::ask_settings(client, &names))?,
            lets_anyone_in: user.as_ref().map(is_open),
            is_restoring: unless_refused(State::ask(client))?.is_some_and(|it| it.is_restoring),
        })
    }

    /// Returns the value of a setting, if the node has told it.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.as_ref()?.get(name)
    }
}

/// Operators turn commands off, which must not keep the other checks from running.
fn unless_refused<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Err(ClientError::Refused(_)) => Ok(None),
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
