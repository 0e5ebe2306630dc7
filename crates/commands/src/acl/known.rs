//! The commands that ACL rules can name.

use std::sync::OnceLock;

use coterie_config::acl::{Age, KnownCommands};
use coterie_executor::spec::{CommandSpec, Flags, categories};
use coterie_executor::table;

use crate::table::register;

/// Returns the commands that ACL rules can name. Those of the command table keep their index.
pub fn known_commands() -> &'static KnownCommands {
    static KNOWN: OnceLock<KnownCommands> = OnceLock::new();
    KNOWN.get_or_init(|| {
        register();
        let own = table::all().iter().map(|command| command.spec);
        let own = own.map(|spec| (spec.name, categories::of(spec), age(spec)));
        KnownCommands::new(categories::names().collect(), own)
    })
}

/// Returns who knows a command, by the version of Redis or Valkey that has introduced it. The last release has the commands of
/// Redis 8.8 and Valkey 9.1.
fn age(spec: &CommandSpec) -> Age {
    let mut numbers = spec.docs.since.split('.').map(|it| it.parse().unwrap_or(0));
    let since: (u32, u32) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let is_ours = spec.flags.contains(Flags::INTERNAL) || spec.name.starts_with("coterie.");
    match since {
        (8, 10..) | (9, 2..) => Age::New,
        _ if is_ours || since > (7, 0) => Age::Released,
        _ => Age::Redis7,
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
    fn the_age_of_a_command_follows_from_its_first_version() {
        let known = known_commands();
        let age = |name: &str| known.all()[known.find(name.as_bytes()).unwrap()].age;
        assert_eq!(
            ["get", "client|list", "replicaof"].map(age),
            [Age::Redis7; 3]
        );
        let released = ["coterie.consistency", "increx", "delifeq", "trimslots"];
        assert_eq!(released.map(age), [Age::Released; 4]);
        assert_eq!(["acl|setrole", "lmovem", "phset"].map(age), [Age::New; 3]);
    }
}
