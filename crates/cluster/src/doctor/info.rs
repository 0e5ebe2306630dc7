//! A node's report of itself, as named fields.

use std::collections::BTreeMap;

use coterie_protocol::Frame;
use serde::{Deserialize, Serialize};

use super::Connection;
use super::topology::text;

/// Number of slots of all partitions together.
pub const SLOTS: usize = 16_384;

/// Fields of a node's `CLUSTER INFO`, `INFO` or `CONFIG GET`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Info(BTreeMap<String, String>);

impl FromIterator<(String, String)> for Info {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(fields: I) -> Self {
        Info(fields.into_iter().collect())
    }
}

impl Info {
    /// Asks for `CLUSTER INFO`.
    pub fn ask<C: Connection>(client: &mut C) -> Result<Info, C::Error> {
        let answer = match client.call(&["CLUSTER", "INFO"]) {
            Err(error)
                if C::refusal(&error).is_some_and(|it| it.contains("cluster support disabled")) =>
            {
                return Info::ask_standalone(client);
            }
            answer => answer?,
        };
        let answer = text(&answer).ok_or_else(|| client.unexpected())?;
        Ok(Info::read(&answer))
    }

    /// Asks a node that presents itself as standalone. A single server can read everything, and write if its log can.
    fn ask_standalone<C: Connection>(client: &mut C) -> Result<Info, C::Error> {
        let answer = client.call(&["INFO", "persistence", "cluster"])?;
        let answer = text(&answer).ok_or_else(|| client.unexpected())?;
        let info = Info::read(&answer);
        if info.get("cluster_state").is_some() {
            return Ok(info);
        }
        let writes = info.text("aof_last_write_status") == "ok";
        let unwritable = if writes { 0 } else { SLOTS };
        let field = |name: &str, value: String| (name.to_owned(), value);
        Ok(Info(BTreeMap::from([
            field("coterie_partitions_unreadable", "0".into()),
            field("coterie_partitions_unwritable", unwritable.to_string()),
            field(
                "coterie_not_ready",
                info.text("coterie_not_ready").to_owned(),
            ),
        ])))
    }

    /// Asks for `INFO`.
    pub fn ask_server<C: Connection>(client: &mut C) -> Result<Info, C::Error> {
        let answer = client.call(&["INFO"])?;
        let answer = text(&answer).ok_or_else(|| client.unexpected())?;
        Ok(Info::read(&answer))
    }

    /// Asks for the values of these settings.
    pub fn ask_settings<C: Connection>(client: &mut C, names: &[&str]) -> Result<Info, C::Error> {
        let Frame::Map { data, .. } = client.call(&[&["CONFIG", "GET"], names].concat())? else {
            return Err(client.unexpected());
        };
        let fields = data.iter().map(|(name, value)| text(name).zip(text(value)));
        Ok(Info(fields.flatten().collect()))
    }

    /// Reads lines of `name:value`.
    pub fn read(text: &str) -> Info {
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Info(fields.map(|(k, v)| (k.into(), v.into())).collect())
    }

    /// Returns a field, if the node has it.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns a field; empty if it is missing.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Returns a field as a number; 0 if it is missing.
    pub fn number(&self, name: &str) -> usize {
        self.text(name).parse().unwrap_or(0)
    }

    /// Returns the number of partitions that can't be read through the node, and of those that can't be written.
    pub fn failing(&self, partitions: usize) -> [usize; 2] {
        ["unreadable", "unwritable"].map(|it| {
            self.number(&format!("coterie_partitions_{it}"))
                .min(partitions)
        })
    }

    /// Returns how many bytes of this node's log another node has not replicated yet; `None` if that is unknown.
    pub fn behind(&self, other: &str) -> Option<u64> {
        self.of_peer(other, "behind_bytes")
    }

    /// Returns a number that this node tells of another node; `None` if it is unknown.
    pub fn of_peer(&self, other: &str, name: &str) -> Option<u64> {
        let peer = self.text(&format!("coterie_peer_{other}"));
        let mut fields = peer.split(',').filter_map(|field| field.split_once('='));
        let (_, number) = fields.find(|(it, _)| *it == name)?;
        number.parse().ok()
    }
}
