//! Commands and requests in the form that ACL rules apply to.

use std::ops::Range;
use std::sync::OnceLock;

use coterie_protocol::Request;

use crate::acl::{Access, AccessRequest, KnownCommands};
use crate::commands::command::keys;
use crate::commands::table::{self, Command};
use crate::commands::{CommandSpec, Flags, KeyFlags, Locks, categories};

/// Returns the commands that ACL rules can name. Those of the command table keep their index.
pub fn known_commands() -> &'static KnownCommands {
    static KNOWN: OnceLock<KnownCommands> = OnceLock::new();
    KNOWN.get_or_init(|| {
        let own = table::all().iter().map(|command| command.spec);
        let own = own.map(|spec| (spec.name, categories::of(spec), is_of_redis(spec)));
        KnownCommands::new(categories::names().collect(), own)
    })
}

/// Returns whether Redis 7.0 has a command.
fn is_of_redis(spec: &CommandSpec) -> bool {
    let mut numbers = spec.docs.since.split('.').map(|it| it.parse().unwrap_or(0));
    let since: (u32, u32) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    !spec.flags.contains(Flags::INTERNAL) && !spec.name.starts_with("coterie.") && since <= (7, 0)
}

/// Returns whether this is the request for maintenance notices, which client libraries send on each new connection.
pub fn asks_for_notices(spec: &CommandSpec) -> bool {
    spec.name == "client|maint_notifications"
}

/// A request and its command, for checking permissions.
pub struct Checked<'r> {
    /// The command.
    pub command: &'r Command,
    /// The request.
    pub request: Request<'r>,
}

impl AccessRequest for Checked<'_> {
    fn command(&self) -> usize {
        self.command.index
    }

    fn is_always_allowed(&self) -> bool {
        self.command.spec.flags.contains(Flags::NO_AUTH)
    }

    fn first_argument(&self) -> Option<&[u8]> {
        self.request.get(self.command.spec.first_argument())
    }

    fn argument(&self, place: usize) -> &[u8] {
        self.request.arg(place)
    }

    fn keys(&self) -> Vec<(usize, Access)> {
        let spec = self.command.spec;
        if spec.key_specs.is_empty() {
            return Vec::new();
        }
        let access = |flags: KeyFlags| Access {
            reads: flags.contains(KeyFlags::ACCESS),
            writes: flags.intersects(KeyFlags::INSERT | KeyFlags::DELETE | KeyFlags::UPDATE),
        };
        let accesses = keys::accesses(spec, self.request).into_iter();
        accesses
            .map(|(place, flags)| (place, access(flags)))
            .collect()
    }

    fn reads_any_key(&self) -> bool {
        matches!(self.command.spec.locks, Locks::Asked(reads_any_key) if reads_any_key(self.request))
    }

    fn channels(&self) -> (Range<usize>, bool) {
        self.command.spec.channels_of(self.request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_this_server_keep_their_numbers() {
        let known = known_commands();
        for command in table::all() {
            assert_eq!(known.all()[command.index].name, command.spec.name);
        }
        assert!(known.find(b"ReplicaOf").is_some());
        assert!(known.find(b"nosuch").is_none());
    }

    #[test]
    fn only_commands_of_redis_take_part_in_the_choice_of_a_form() {
        let known = known_commands();
        let is_redis = |name: &str| known.all()[known.find(name.as_bytes()).unwrap()].is_redis;
        assert!(is_redis("get") && is_redis("client|list") && is_redis("replicaof"));
        assert!(!is_redis("coterie.consistency"));
    }
}
