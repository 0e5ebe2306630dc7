//! The names of users and roles, and the keys under which both are stored together.
//!
//! Roles are in the same maps as users, so consensus, backups and the comparison with files treat both alike.
//! A user's key is its name. A role's key is `role NAME`, and the name of a user has no space.

use std::fmt;

use super::split::has_spaces;

const ROLE_PREFIX: &[u8] = b"role ";

/// What a list of rules belongs to, with its name. Roles sort first, since users need them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Principal<'a> {
    /// Permissions that users share. Its rules are those of a user who is off, and has no passwords and no roles.
    Role(&'a [u8]),
    User(&'a [u8]),
}

impl<'a> Principal<'a> {
    pub fn of_key(key: &'a [u8]) -> Self {
        key.strip_prefix(ROLE_PREFIX)
            .map_or(Principal::User(key), Principal::Role)
    }

    /// Returns its key. Check a name from outside with [`name_error`](Self::name_error) first.
    pub fn key(self) -> Vec<u8> {
        match self {
            Principal::User(name) => name.to_vec(),
            Principal::Role(name) => [ROLE_PREFIX, name].concat(),
        }
    }

    pub fn name(self) -> &'a [u8] {
        let (Principal::User(name) | Principal::Role(name)) = self;
        name
    }

    /// Returns the word that begins its line in a file.
    pub fn kind(self) -> &'static str {
        match self {
            Principal::User(_) => "user",
            Principal::Role(_) => "role",
        }
    }

    pub fn is_role(self) -> bool {
        matches!(self, Principal::Role(_))
    }

    /// Returns why nothing can have this name, in the words of Redis and Valkey.
    pub fn name_error(self) -> Option<&'static str> {
        match self {
            Principal::User(name) => {
                has_spaces(name).then_some("Usernames can't contain spaces or null characters")
            }
            Principal::Role([]) => Some("Role names can't be empty"),
            Principal::Role(name) => name.iter().find_map(|byte| match byte {
                b',' => Some("Role names can't contain commas"),
                b'"' | b'\'' | b'\\' => Some("Role names can't contain quotes or backslashes"),
                b'!'..=b'~' => None,
                _ => Some("Role names can only contain printable ASCII characters"),
            }),
        }
    }
}

impl fmt::Display for Principal<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} '{}'",
            self.kind(),
            self.name().escape_ascii()
        )
    }
}
