//! Backs up users and roles in the format of an `aclfile`, and restores them without locking anyone out or opening the target.

use std::collections::BTreeMap;

use clap::ValueEnum;
use coterie_config::acl::{DEFAULT_USER, Principal};
use coterie_protocol::Frame;

use super::destination::Destination;
use super::error::BackupError;
use super::nodes::call;
use super::outcome::Outcome;
use crate::client::{Client, ClientError};
use crate::cluster::topology::list;
use crate::output::escaped;

/// Rules that take all permissions from a user or role. `reset` would also add a flag that the saved user may lack.
const CLEAR: [&[u8]; 5] = [
    b"resetkeys",
    b"resetchannels",
    b"alldbs",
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

/// The rules of roles, and then of users.
type Users<'a> = BTreeMap<Principal<'a>, Vec<&'a [u8]>>;

/// Returns a line for each role and user, with the hashes of its passwords.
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
        let principal = match (words.next()?, words.next()?) {
            (b"role", name) => Principal::Role(name),
            (_, name) => Principal::User(name),
        };
        Some((principal, words.collect()))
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

/// Returns the roles that the rules of a user name.
fn roles<'a>(rules: &[&'a [u8]]) -> impl Iterator<Item = Principal<'a>> {
    let lists = rules.iter().filter_map(|&it| it.strip_prefix(b"role="));
    let names = lists.flat_map(|it| it.split(|byte| *byte == b','));
    names.map(Principal::Role)
}

/// Returns why a user or role is restored only on request.
fn objection<'a>(
    principal: Principal<'a>,
    saved: &Users<'a>,
    present: &Users<'a>,
) -> Option<&'static str> {
    let rules = &saved[&principal];
    let differs = |role: Principal<'a>| {
        present
            .get(&role)
            .is_some_and(|it| Some(it) != saved.get(&role))
    };
    match present.get(&principal) {
        // It might get more than it had.
        _ if roles(rules).any(differs) => Some("the target has other rules for one of its roles"),
        Some(own) if principal == Principal::User(DEFAULT_USER) && gives_way(own, rules) => None,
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
    /// The user that this program logs in as, and its roles. It may lose its password or permissions by them.
    own: Users<'a>,
    /// Whether users of the target may have roles. A server of the last release does not know the rule that removes them.
    resets_roles: bool,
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
        plan.resets_roles =
            (present.as_ref().ok()).is_none_or(|it| it.keys().any(|it| it.is_role()));
        let all = present.iter().flat_map(|it| it.keys());
        for extra in all.filter(|it| !saved.contains_key(*it)) {
            let advice = format!("ACL DEL{} removes it", extra.kind().to_uppercase());
            plan.outcome
                .keep_extra(extra.kind(), escaped(extra.name()), &advice);
        }
        for (&principal, rules) in &saved {
            let (kind, name) = (principal.kind(), escaped(principal.name()));
            match (&present, selection) {
                (Ok(present), _) if present.get(&principal) == Some(rules) => {}
                (_, Selection::All) => _ = plan.users.insert(principal, rules.clone()),
                (Ok(present), _) => match objection(principal, &saved, present) {
                    Some(reason) => plan.outcome.skip(kind, name, reason),
                    None => _ = plan.users.insert(principal, rules.clone()),
                },
                (Err(_), _) if principal == Principal::User(DEFAULT_USER) => {
                    plan.outcome.skip(kind, name, "the target keeps its own");
                }
                (Err(error), _) => plan.outcome.note(kind, name, Err(String::clone(error))),
            }
        }
        let login = Principal::User(destination.user().as_bytes());
        let rules = present.as_ref().ok().and_then(|it| it.get(&login));
        let own = Vec::from_iter(rules.into_iter().flat_map(|it| roles(it)).chain([login]));
        (plan.own, plan.users) = plan.users.into_iter().partition(|(it, _)| own.contains(it));
        if !plan.outcome.skipped.is_empty() {
            eprintln!(
                "--users all restores every user. Their last rules are in the generation's file \"users\"."
            );
        }
        Ok(plan)
    }

    /// Restores all but this program's own user and roles.
    pub fn restore_others(&mut self, destination: &mut Destination) -> Result<(), BackupError> {
        let others = std::mem::take(&mut self.users);
        set(destination, others, self.resets_roles, &mut self.outcome)
    }

    /// Restores those too, as the last step of a restore.
    pub fn finish(mut self, destination: &mut Destination) -> Result<Outcome, BackupError> {
        set(destination, self.own, self.resets_roles, &mut self.outcome)?;
        Ok(self.outcome)
    }
}

fn set(
    destination: &mut Destination,
    users: Users<'_>,
    resets_roles: bool,
    outcome: &mut Outcome,
) -> Result<(), BackupError> {
    let before = outcome.restored.len();
    for (principal, rules) in users {
        let mut words: Vec<&[u8]> = match principal {
            Principal::Role(name) => vec![b"ACL", b"SETROLE", name],
            Principal::User(name) => vec![b"ACL", b"SETUSER", name, b"resetpass"],
        };
        if resets_roles && !principal.is_role() {
            words.push(b"resetroles");
        }
        words.extend(CLEAR.into_iter().chain(rules));
        let answer = destination.attempt(|it| call(it, &words).map(drop))?;
        outcome.note(principal.kind(), escaped(principal.name()), answer);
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
