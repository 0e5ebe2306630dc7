//! Backs up the policies of databases, and restores those that the target has not set itself.

use std::time::{Duration, Instant};

use coterie_cluster::topology::{self, Refusal};
use coterie_protocol::{DatabaseId, Frame};
use serde::{Deserialize, Serialize};

use super::destination::Destination;
use super::error::BackupError;
use super::nodes::{PAUSE, topology_frame};
use super::outcome::Outcome;
use crate::client::{Client, ClientError};
use crate::cluster::topology::{field, integer, list, text};

const KIND: &str = "policy of database";
/// The fields that `COTERIE.POLICY SET` takes. Others follow from them.
const FIELDS: [&str; 6] = [
    "replicas",
    "write_quorum",
    "read_quorum",
    "hinted_handoff",
    "sloppy_quorum",
    "durability",
];
/// Time for which a policy waits for the rebalancing that an earlier one has caused.
const REBALANCED_WITHIN: Duration = Duration::from_secs(300);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// A number, or `default`.
    database: String,
    /// Names and values.
    fields: Vec<[String; 2]>,
}

impl Policy {
    fn read(frame: &Frame) -> Option<Policy> {
        let value = |name| {
            let value = field(frame, name)?;
            text(value).or_else(|| Some(integer(value)?.to_string()))
        };
        let fields = FIELDS.map(|name| Some([name.to_owned(), value(name)?]));
        // Only a database that keeps siblings has this field.
        let conflicts = value("conflicts").map(|it| Some(["conflicts".to_owned(), it]));
        Some(Policy {
            database: value("database").unwrap_or_else(|| "default".to_owned()),
            fields: fields.into_iter().chain(conflicts).collect::<Option<_>>()?,
        })
    }

    pub fn of(
        database: Option<DatabaseId>,
        policy: topology::Policy,
        keeps_siblings: bool,
    ) -> Policy {
        let switch = |is_on| if is_on { "yes" } else { "no" };
        let values: [&str; 6] = [
            &policy.replicas.to_string(),
            &policy.write_quorum.to_string(),
            &policy.read_quorum.to_string(),
            switch(policy.hinted_handoff),
            switch(policy.sloppy_quorum),
            policy.durability.map_or("default", |it| it.name()),
        ];
        let fields = FIELDS
            .into_iter()
            .zip(values)
            .chain(keeps_siblings.then_some(("conflicts", "siblings")));
        Policy {
            database: database.map_or("default".to_owned(), |it| it.0.to_string()),
            fields: fields
                .map(|(name, value)| [name.to_owned(), value.to_owned()])
                .collect(),
        }
    }

    /// Whether it makes a database eventually consistent; `None` if it is malformed.
    fn merges(&self) -> Option<bool> {
        let value = |name: &str| self.fields.iter().find(|it| it[0] == name).map(|it| &it[1]);
        let policy = topology::Policy {
            replicas: value("replicas")?.parse().ok()?,
            write_quorum: value("write_quorum")?.parse().ok()?,
            read_quorum: value("read_quorum")?.parse().ok()?,
            sloppy_quorum: value("sloppy_quorum")? == "yes",
            ..topology::Policy::default()
        };
        Some(policy.merges())
    }

    /// Whether it is the default policy of a cluster that was never given another.
    fn is_built_in(&self) -> bool {
        *self == Policy::of(None, topology::Policy::default(), false)
    }

    fn set(&self, destination: &mut Destination) -> Result<Result<(), String>, BackupError> {
        let mut words = vec!["COTERIE.POLICY", "SET", &self.database];
        words.extend(self.fields.iter().flatten().map(String::as_str));
        let mut waiting_since = None;
        loop {
            let answer = destination.attempt(|it| it.call(&words).map(drop))?;
            let is_moving = |error: &String| error.contains(&Refusal::Moving.to_string());
            if !answer.as_ref().is_err_and(is_moving) {
                return Ok(answer);
            }
            let since = waiting_since.get_or_insert_with(|| {
                eprintln!(
                    "The {KIND} {} is waiting for rebalancing to finish.",
                    self.database
                );
                Instant::now()
            });
            if since.elapsed() > REBALANCED_WITHIN {
                return Ok(answer);
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// Returns the default policy, and then those of databases that have their own.
pub fn ask(client: &mut Client) -> Result<Vec<Policy>, ClientError> {
    let topology = topology_frame(client)?;
    let policies = field(&topology, "policies").and_then(list);
    let policies = policies.and_then(|it| it.iter().map(Policy::read).collect());
    policies.ok_or_else(|| client.unexpected())
}

/// Whether a database is eventually consistent under these policies.
pub fn merges(policies: &[Policy], database: DatabaseId) -> bool {
    let find = |name: &str| policies.iter().find(|it| it.database == name);
    let policy = find(&database.0.to_string()).or_else(|| find("default"));
    policy.and_then(Policy::merges) == Some(true)
}

pub fn restore(destination: &mut Destination, saved: &[Policy]) -> Result<Outcome, BackupError> {
    let present = destination.attempt(ask)?.map_err(ClientError::Refused)?;
    let mut outcome = Outcome::default();
    for policy in saved.iter().filter(|it| !present.contains(it)) {
        let name = policy.database.clone();
        match present
            .iter()
            .any(|it| it.database == name && !it.is_built_in())
        {
            true => outcome.skip(KIND, name, "the target already has a different one"),
            false => outcome.note(KIND, name, policy.set(destination)?),
        }
    }
    for own in present {
        if !saved.is_empty() && !saved.iter().any(|it| it.database == own.database) {
            outcome.keep_extra(KIND, own.database, "COTERIE.POLICY SET changes it");
        }
    }
    Ok(outcome)
}
