//! The commands that ACL rules can name.

use std::sync::OnceLock;

use coterie_config::acl::KnownCommands;
use coterie_executor::spec::{CommandSpec, Flags, categories};
use coterie_executor::table;

use crate::table::register;

/// Returns the commands that ACL rules can name. Those of the command table keep their index.
pub fn known_commands() -> &'static KnownCommands {
    static KNOWN: OnceLock<KnownCommands> = OnceLock::new();
    KNOWN.get_or_init(|| {
        register();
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
