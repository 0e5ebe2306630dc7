//! Settings and users with their sources, and the doctor's comparison of them between nodes and with their files.

use std::collections::BTreeMap;

use coterie_protocol::{Frame, ReplyWriter};
use serde::{Deserialize, Serialize};

use super::Connection;
use super::cluster::Heard;
use super::facts::SHARED_SETTINGS;
use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use super::text::{escaped, short};
use super::topology::{field, is_true, list, text};

/// The source of a value that an edit of another node's files has set.
pub const OTHER_NODE: &str = "other-node";
/// The source of the users that a standby has copied.
pub const PRIMARY: &str = "primary";

/// Words in the names of the settings that give a node its addresses, files and place, and so are meant to differ.
const INDIVIDUAL: &[&str] = &[
    "announce",
    "bind",
    "dir",
    "file",
    "join",
    "logfile",
    "pidfile",
    "port",
    "unixsocket",
    "weight",
    "zone",
];

/// A setting or a part of a user on one node, as `COTERIE.CONFIG SOURCES` reports it.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Sourced {
    /// The name of a setting, or `user NAME PART`.
    pub name: String,
    /// The value in force.
    pub value: String,
    pub source: String,
    /// The value that the node's files, flags and environment result in.
    pub configured: String,
    /// Whether they state that value, instead of leaving it to the default.
    pub is_stated: bool,
    pub is_cluster_wide: bool,
    /// Whether the two values only stand for secrets. They are for comparisons, and must not be printed.
    pub is_secret: bool,
}

impl Sourced {
    pub fn ask<C: Connection>(client: &mut C) -> Result<Vec<Sourced>, C::Error> {
        let answer = client.call(&["COTERIE.CONFIG", "SOURCES"])?;
        let all = list(&answer).and_then(|it| it.iter().map(Sourced::read).collect());
        all.ok_or_else(|| client.unexpected())
    }

    fn read(map: &Frame) -> Option<Sourced> {
        Some(Sourced {
            name: text(field(map, "name")?)?,
            value: text(field(map, "value")?)?,
            source: text(field(map, "source")?)?,
            configured: text(field(map, "configured")?)?,
            is_stated: is_true(field(map, "stated")?),
            is_cluster_wide: is_true(field(map, "cluster-wide")?),
            is_secret: is_true(field(map, "secret")?),
        })
    }

    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        let texts = [
            ("name", &self.name),
            ("value", &self.value),
            ("source", &self.source),
            ("configured", &self.configured),
        ];
        let flags = [
            ("stated", self.is_stated),
            ("cluster-wide", self.is_cluster_wide),
            ("secret", self.is_secret),
        ];
        reply.map(texts.len() + flags.len());
        for (name, text) in texts {
            reply.bulk(name.as_bytes());
            reply.bulk(text.as_bytes());
        }
        for (name, flag) in flags {
            reply.bulk(name.as_bytes());
            reply.boolean(flag);
        }
    }

    /// Returns whether the node's files state a value that is not in force.
    pub fn is_overridden(&self) -> bool {
        self.is_stated && self.value != self.configured
    }

    fn is_of_user(&self) -> bool {
        self.name.starts_with("user ") || self.name.starts_with("role ")
    }
}

/// The reports about one name, by the short ids of the nodes.
type Reports<'a> = BTreeMap<&'a str, &'a Sourced>;

/// Returns at most one finding for each setting and each part of a user.
pub(super) fn examine(heard: &Heard<'_>) -> Vec<Finding> {
    let (mut nodes, mut all) = (Vec::new(), BTreeMap::<&str, Reports<'_>>::new());
    for (member, facts) in heard {
        let id = short(&member.id);
        nodes.extend(facts.sources.as_ref().map(|_| id));
        for it in facts.sources.iter().flatten() {
            all.entry(&it.name).or_default().insert(id, it);
        }
    }
    all.values().filter_map(|it| judge(&nodes, it)).collect()
}

fn judge(nodes: &[&str], reports: &Reports<'_>) -> Option<Finding> {
    let first = reports.values().next()?;
    let name = escaped(first.name.as_bytes());
    let is_individual = !first.is_cluster_wide
        && (name == "aclfile" || name.split('-').any(|it| INDIVIDUAL.contains(&it)));
    if !is_individual && let Some(values) = differing(nodes, reports, |it| &it.value) {
        let problem = format!("The nodes differ in {name}: {values}.");
        let advice = "Give all nodes the same value, also in their configuration files.";
        return match first.is_cluster_wide {
            // These have a check of their own.
            _ if SHARED_SETTINGS.contains(&&*name) => None,
            true => Some(Warning.of("settings", problem, advice)),
            false => Some(Note.of(
                "node-settings",
                problem,
                "This setting applies to one node. Check that the difference is intended.",
            )),
        };
    }
    if first.is_cluster_wide
        && let Some(values) = differing(nodes, reports, |it| &it.configured)
    {
        return Some(Warning.of(
            "settings",
            format!("The files, flags or environments of the nodes differ in {name}: {values}."),
            "Give all nodes the same ones, and restart those that have not read them. coterie-ctl config show has the value in force.",
        ));
    }
    overridden(&name, reports)
}

/// Reports a value in force that someone who reads the files would not expect.
fn overridden(name: &str, reports: &Reports<'_>) -> Option<Finding> {
    let is_unexpected =
        |it: &Sourced| it.is_overridden() && it.source != PRIMARY || it.source == OTHER_NODE;
    let (id, it) = reports.iter().find(|(_, it)| is_unexpected(it))?;
    let is_login = it.is_of_user() && it.is_secret || name == "requirepass";
    let severity = if is_login || it.source == OTHER_NODE {
        Warning
    } else {
        Note
    };
    let source = escaped(it.source.as_bytes());
    Some(severity.of(
        "overridden",
        format!("Node {id} does not use the value of its files, flags and environment for {name} (source: {source})."),
        match &*source {
            "command" | OTHER_NODE => "Update the files, or put their value in force with coterie-ctl config reset.",
            _ => "Update the files, or see coterie --help for what overrides this setting.",
        },
    ))
}

/// Lists the nodes by their values; `None` if all have the same. The rules of users are not for everyone who sees findings.
fn differing(
    nodes: &[&str],
    reports: &Reports<'_>,
    value: fn(&Sourced) -> &String,
) -> Option<String> {
    let first = reports.values().next()?;
    let mut groups: BTreeMap<Option<&String>, Vec<&str>> = BTreeMap::new();
    for id in nodes {
        let value = reports.get(id).map(|it| value(it));
        // A node of another version may not know a setting.
        if value.is_some() || first.is_of_user() {
            groups.entry(value).or_default().push(id);
        }
    }
    let each = groups.iter().map(|(value, ids)| {
        let shown = match value {
            None => "no such user".to_owned(),
            Some(_) if first.is_secret || first.is_of_user() => "one value".to_owned(),
            Some(value) => format!("\"{}\"", escaped(value.as_bytes())),
        };
        format!("{shown} at {}", ids.join(", "))
    });
    (groups.len() > 1).then(|| Vec::from_iter(each).join("; "))
}
