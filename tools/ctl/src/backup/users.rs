//! Backs up users in the format of an `aclfile`, and restores them without locking anyone out or opening the target.

use std::collections::BTreeMap;

use clap::ValueEnum;
use coterie_config::acl::DEFAULT_USER;
use coterie_protocol::Frame;

use super::destination::Destination;
use super::error::BackupError;
use super::nodes::call;
use super::outcome::Outcome;
use crate::client::{Client, ClientError};
use crate::cluster::topology::list;
use crate::output::escaped;

const KIND: &str = "user";
/// Rules that take everything from a user. `reset` would also add a flag that the saved user may lack.
const CLEAR: [&[u8]; 5] = [
    b"resetpass",
    b"resetkeys",
    b"resetchannels",
    b"clearselectors",
    b"-@all",
];

/// Which users of a backup are restored.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Selection {
    /// Users that the target does not have, and the default user if the target's lets anyone in
    Missing,
    /// All users, replacing those with the same names, including the default user
    All,
    /// None
    None,
}

/// Rules by name.
type Users<'a> = BTreeMap<&'a [u8], Vec<&'a [u8]>>;

/// Returns a line for each user, with the hashes of its passwords.
pub fn ask(client: &mut Client) -> Result<Vec<u8>, ClientError> {
    let answer = client.call(&["ACL", "LIST"])?;
    let mut file = Vec::new();
    for line in list(&answer).ok_or_else(|| client.unexpected())? {
        let Frame::BlobString { data, .. } = line else {
            return Err(client.unexpected());
        };
        file.extend_from_slice(data);
        file.push(b'\n');
    }
    Ok(file)
}

fn parse(file: &[u8]) -> Users<'_> {
    let users = file.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut words = line.split(|byte| *byte == b' ');
        Some((words.nth(1)?, words.collect()))
    });
    users.collect()
}

/// Whether a user logs in without a password.
fn is_open(rules: &[&[u8]]) -> bool {
    rules.contains(&&b"on"[..]) && rules.contains(&&b"nopass"[..])
}

/// Whether the target's default user gives way to the backup's: it lets anyone in, and the other does not or allows no more.
fn gives_way(own: &[&[u8]], saved: &[&[u8]]) -> bool {
    let allows_all = own.ends_with(&[b"~*", b"&*", b"+@all"]);
    is_open(own) && (allows_all || !is_open(saved))
}

/// Returns why a user is restored only on request.
fn objection(name: &[u8], rules: &[&[u8]], present: &Users<'_>) -> Option<&'static str> {
    match present.get(name) {
        Some(own) if name == DEFAULT_USER && gives_way(own, rules) => None,
        Some(own) if is_open(own) && !is_open(rules) => {
            Some("the target keeps its own, which needs NO PASSWORD, unlike the one in the backup")
        }
        Some(_) => Some("the target keeps its own, which differs"),
        None if is_open(rules) && !present.values().any(|it| is_open(it)) => {
            Some("it has no password, and the target requires one")
        }
        None => None,
    }
}

/// The users that are still to be restored.
#[derive(Default)]
pub struct Plan<'a> {
    users: Users<'a>,
    outcome: Outcome,
}

impl<'a> Plan<'a> {
    /// Compares the saved users with those of the target, and says which are left out. Changes nothing.
    pub fn make(
        destination: &mut Destination,
        saved: &'a [u8],
        chosen: Option<Selection>,
    ) -> Result<Self, BackupError> {
        let (mut plan, selection) = (Plan::default(), chosen.unwrap_or(Selection::Missing));
        if selection == Selection::None || saved.is_empty() {
            return Ok(plan);
        }
        let listed = destination.attempt(ask)?;
        let present = listed.as_deref().map(parse);
        let saved = parse(saved);
        let names = present.iter().flat_map(|it| it.keys());
        for name in names.filter(|it| !saved.contains_key(**it)) {
            plan.outcome
                .keep_extra(KIND, escaped(name), "ACL DELUSER removes it");
        }
        for (name, rules) in saved {
            match (&present, selection) {
                (Ok(present), _) if present.get(name) == Some(&rules) => {}
                (_, Selection::All) => _ = plan.users.insert(name, rules),
                (Ok(present), _) => match objection(name, &rules, present) {
                    Some(reason) => plan.outcome.skip(KIND, escaped(name), reason),
                    None => _ = plan.users.insert(name, rules),
                },
                (Err(_), _) if name == DEFAULT_USER => {
                    plan.outcome
                        .skip(KIND, escaped(name), "the target keeps its own");
                }
                (Err(error), _) => {
                    plan.outcome
                        .note(KIND, escaped(name), Err(String::clone(error)))
                }
            }
        }
        if !plan.outcome.skipped.is_empty() {
            eprintln!(
                "--users all restores every user. Their last rules are in the generation's file \"users\"."
            );
        }
        Ok(plan)
    }

    /// Restores all but the user that this program logs in as, which may lose its password or permissions.
    pub fn restore_others(&mut self, destination: &mut Destination) -> Result<(), BackupError> {
        let own = self.users.remove_entry(destination.user().as_bytes());
        let others = std::mem::replace(&mut self.users, own.into_iter().collect());
        set(destination, others, &mut self.outcome)
    }

    /// Restores that user too, as the last step of a restore.
    pub fn finish(mut self, destination: &mut Destination) -> Result<Outcome, BackupError> {
        set(destination, self.users, &mut self.outcome)?;
        Ok(self.outcome)
    }
}

fn set(
    destination: &mut Destination,
    users: Users<'_>,
    outcome: &mut Outcome,
) -> Result<(), BackupError> {
    let before = outcome.restored.len();
    for (name, rules) in users {
        let command: [&[u8]; 3] = [b"ACL", b"SETUSER", name];
        let words = [&command[..], &CLEAR, &rules].concat();
        let answer = destination.attempt(|it| call(it, &words).map(drop))?;
        outcome.note(KIND, escaped(name), answer);
    }
    // A cluster stores its users itself.
    if outcome.restored.len() > before
        && destination.is_single_server()
        && destination
            .attempt(|it| it.call(&["ACL", "SAVE"]))?
            .is_err()
    {
        outcome.is_unsaved = true;
        let names = outcome.restored[before..].join(", ");
        eprintln!(
            "The server has not saved these users to an aclfile: {names}. Its next start forgets them and their passwords, unless you run CONFIG REWRITE or add them to its settings."
        );
    }
    Ok(())
}
