//! The units that an edit or a command changes: a setting, or one part of a user.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coterie_config::Config;
use coterie_config::acl::{DEFAULT_USER, PasswordHash, Principal, User};
use coterie_executor::metadata::configured::Configured;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::agreed::entry_name;
use super::history::Digest;

/// The parts of a user change separately, so that a new password gives back no permission.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Part {
    /// Whether the user exists, and is `on` or `off`.
    State,
    Passwords,
    Permissions,
}

impl Part {
    pub const ALL: [Part; 3] = [Part::State, Part::Passwords, Part::Permissions];

    /// Returns the parts in which two versions of a user differ.
    pub fn changed(one: Option<&User>, other: Option<&User>) -> Vec<Part> {
        let differs = |part: &Part| one.map(|it| part.text(it)) != other.map(|it| part.text(it));
        Part::ALL.into_iter().filter(differs).collect()
    }

    /// Digests of this text are stored, so another spelling would count as an edit.
    fn text(self, user: &User) -> Vec<u8> {
        match self {
            Part::State if user.is_on => "on".into(),
            Part::State => "off".into(),
            Part::Passwords if user.no_password => "nopass".into(),
            Part::Passwords => {
                let hashes = BTreeSet::from_iter(user.passwords().map(ToString::to_string));
                String::from_iter(hashes).into()
            }
            Part::Permissions => user.permissions(),
        }
    }
}

/// Returns a user with some parts replaced by those in the files. Only its state creates or deletes it.
pub fn merged(user: Option<&User>, in_files: Option<&User>, parts: &[Part]) -> Option<User> {
    let from = |part| {
        if parts.contains(&part) {
            in_files
        } else {
            user
        }
    };
    let state = from(Part::State)?;
    let mut merged = from(Part::Permissions).unwrap_or(state).clone();
    merged.copy_passwords(from(Part::Passwords).unwrap_or(state));
    merged.is_on = state.is_on;
    Some(merged)
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Item {
    Setting(String),
    /// A part of the user or role with a [key](Principal::key).
    User(Vec<u8>, Part),
}

impl Item {
    pub(crate) fn of_user(name: &[u8]) -> [Item; 3] {
        Part::ALL.map(|part| Item::User(name.to_vec(), part))
    }

    /// Returns the value; `None` if there is no such user or setting.
    pub fn text(&self, all: &Configured) -> Option<Vec<u8>> {
        match self {
            Item::Setting(name) => all.config.text(name).map(String::into_bytes),
            Item::User(name, part) => all.users.get(name).map(|user| part.text(user)),
        }
    }

    /// Returns the digest of the value, unless it is `nopass` or that of a node without any configuration.
    pub fn stated(&self, all: &Configured) -> Option<Digest> {
        let text = match self {
            Item::Setting(name) => all.config.stated(name)?.into_bytes(),
            Item::User(name, part) => {
                let user = all.users.get(name)?;
                let has_default = name == DEFAULT_USER || *part == Part::Passwords;
                let default = has_default.then(|| part.text(&User::everyone(user.known())));
                Some(part.text(user)).filter(|it| Some(it) != default.as_ref())?
            }
        };
        Some(xxh3_64(&text).to_le_bytes())
    }
}

/// Returns whether taking a part of a user from the files can only shut clients out.
pub fn revokes(user: Option<&User>, in_files: Option<&User>, part: Part) -> bool {
    let Some(in_files) = in_files else {
        return true;
    };
    let has = |user: &User, hash: &PasswordHash| {
        user.no_password || user.passwords().any(|it| it.matches(hash))
    };
    match part {
        Part::State => !in_files.is_on,
        Part::Passwords => {
            !in_files.no_password
                && user.is_some_and(|user| in_files.passwords().all(|it| has(user, it)))
        }
        Part::Permissions => false,
    }
}

impl fmt::Display for Item {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Item::Setting(name) => formatter.write_str(name),
            Item::User(name, part) => {
                let part = format!("{part:?}").to_lowercase();
                let principal = Principal::of_key(name);
                let name = String::from_utf8_lossy(principal.name());
                write!(formatter, "{} {name} {part}", principal.kind())
            }
        }
    }
}

/// Returns the cluster-wide settings, and the parts of the users in files.
pub fn all_items(files: &Configured) -> impl Iterator<Item = Item> {
    let settings = Config::names().filter_map(|name| entry_name(name.as_bytes()));
    let users = files.users.keys().flat_map(|name| Item::of_user(name));
    settings
        .map(|name| Item::Setting(name.to_owned()))
        .chain(users)
}

/// Returns all that files state about users and cluster-wide settings.
pub fn all_stated(files: &Configured) -> BTreeMap<Item, Digest> {
    all_items(files)
        .filter_map(|item| item.stated(files).map(|it| (item, it)))
        .collect()
}

/// Groups the items that are parts of users by their names.
pub fn by_user(items: &[Item]) -> BTreeMap<&[u8], Vec<Part>> {
    let mut users = BTreeMap::<&[u8], Vec<Part>>::new();
    for item in items {
        if let Item::User(name, part) = item {
            users.entry(name).or_default().push(*part);
        }
    }
    users
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::known_commands;

    #[test]
    fn an_edit_replaces_only_the_parts_that_it_changes() {
        let user = |rules: &str| User::of_rules(known_commands(), rules.as_bytes());
        for case in [
            // The file before and after its edit, and the user in force before and after.
            [
                "on >a +@all",
                "on >b +@all",
                "off >a >c +get",
                "off >b +get",
            ],
            ["on >a +get", "on >a +set", "on >c +get", "on >c +set"],
            ["on >a >b", "on >b >a", "on >c", "on >c"],
            ["on >a", "on >b", "absent", "absent"],
            ["on >a", "absent", "on >c", "absent"],
            ["absent", "on >a +get", "absent", "on >a +get"],
        ] {
            let [base, next, now, expected] = case.map(user);
            let parts = Part::changed(base.as_ref(), next.as_ref());
            assert_eq!(
                merged(now.as_ref(), next.as_ref(), &parts),
                expected,
                "{case:?}"
            );
        }
    }
}
