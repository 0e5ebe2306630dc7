//! Rules for the descriptions of commands, so that a new command can't leak a secret, skip a check or run twice by
//! mistake.

use coterie_executor::spec::{
    Argument, Categories, Channels, CommandSpec, Databases, Flags, Handler, KeyFlags, Keys, Parts,
    Plain, Secrets,
};
use coterie_executor::table;
use coterie_protocol::OwnedRequest;

use crate::table::register;

fn all() -> impl Iterator<Item = &'static CommandSpec> {
    register();
    table::all().iter().map(|command| command.spec)
}

/// Returns whether the documentation of arguments has a name that contains this word.
fn names(arguments: &[Argument], word: &str) -> bool {
    arguments
        .iter()
        .any(|it| it.name.contains(word) || names(it.arguments, word))
}

fn takes_arguments(spec: &CommandSpec) -> bool {
    let is_container = matches!(spec.handler, Handler::Container);
    !is_container && spec.arity != spec.first_argument() as i32
}

#[test]
fn what_may_carry_a_secret_says_which() {
    for spec in all().filter(|spec| takes_arguments(spec)) {
        let may_carry_some = spec.flags.intersects(Flags::ADMIN | Flags::NO_AUTH);
        let is_said = spec.secrets != Secrets::Unsaid;
        assert!(is_said || !may_carry_some, "{}", spec.name);
        let is_password = ["password", "secret"].map(|word| names(spec.docs.arguments, word));
        let has_some = !matches!(spec.secrets, Secrets::Unsaid | Secrets::None);
        assert!(has_some || is_password == [false; 2], "{}", spec.name);
    }
}

#[test]
fn what_names_channels_says_which_need_a_right() {
    for spec in all().filter(|spec| takes_arguments(spec)) {
        let is_about_some =
            spec.flags.contains(Flags::PUBSUB) || names(spec.docs.arguments, "channel");
        let is_said = spec.channels != Channels::Unsaid;
        assert_eq!(is_said, is_about_some, "{}", spec.name);
    }
}

#[test]
fn a_row_that_says_nothing_hides_and_forbids() {
    let words = OwnedRequest::new(&["new|command", "word", "a", "b"]);
    let new = CommandSpec {
        name: "new|command",
        flags: Flags::ADMIN.union(Flags::PUBSUB),
        ..CommandSpec::NEW
    };
    assert_eq!(new.secret_arguments(), Secrets::From(2));
    assert_eq!(new.channels_of(words.request()), (2..4, true));
    assert!(!new.is_plain(words.request()) && new.parts == Parts::Refused);
    let plain = CommandSpec {
        flags: Flags::READONLY,
        ..new
    };
    assert_eq!(plain.secret_arguments(), Secrets::None);
    assert_eq!(plain.channels_of(words.request()).0, 0..0);
}

#[test]
fn only_writes_are_plain_and_only_keys_are_taken_apart() {
    for spec in all() {
        let is_plain = !matches!(spec.plain, Plain::Never);
        assert!(
            !is_plain || spec.flags.contains(Flags::WRITE),
            "{}",
            spec.name
        );
        let is_range = matches!(
            spec.keys,
            Keys::Range {
                first: 1,
                last: ..0,
                ..
            }
        );
        match spec.parts {
            Parts::Refused => {}
            Parts::Cleared { .. } => assert!(spec.locks.is_all(), "{}", spec.name),
            _ => assert!(is_range, "{}", spec.name),
        }
    }
}

#[test]
fn what_is_plain_depends_on_options() {
    register();
    let is_plain = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let request = OwnedRequest::new(&words);
        let command = table::find(request.request()).expect("a command");
        command.spec.is_plain(request.request())
    };
    for line in [
        "SET k v",
        "SET k v px 9",
        "SETEX k 9 v",
        "HSET k f v g w",
        "ZADD k 1 m 2 n",
        "GEOADD k 1 2 m",
        "DEL k l",
    ] {
        assert!(is_plain(line), "{line}");
    }
    for line in [
        "SET k v NX",
        "SET k v EX 9 GET",
        "SET k v KEEPTTL",
        "SET k v IFEQ w",
        "DELEX k IFEQ w",
        "SETNX k v",
        "HSETNX k f v",
        "ZADD k INCR 1 m",
        "GEOADD k NX 1 2 m",
        "INCR k",
        "GET k",
    ] {
        assert!(!is_plain(line), "{line}");
    }
}

#[test]
fn keys_used_in_various_ways_are_looked_at_with_each_request() {
    for spec in all() {
        for key_spec in spec.key_specs {
            let varies = key_spec.flags.contains(KeyFlags::VARIABLE_FLAGS);
            assert_eq!(varies, key_spec.flags_of.is_some(), "{}", spec.name);
        }
    }
}

#[test]
fn only_the_steps_of_distributed_transactions_are_staging() {
    let staging = all().filter(|spec| spec.flags.is_staging());
    assert_eq!(
        Vec::from_iter(staging.map(|spec| spec.name)),
        ["coterie.stage"]
    );
}

#[test]
fn each_dangerous_command_is_audited_or_known_to_change_nothing_of_the_kind() {
    /// Whole families, and single commands, that only read, or concern only connections, statistics, files or single keys.
    const NOT_AUDITED: &str = "acl|dryrun acl|getrole acl|getuser acl|list acl|log acl|roles acl|users bgrewriteaof bgsave client commandlog \
        config|get config|resetstat coterie.backup coterie.config|sources coterie.feed coterie.regionlink \
        coterie.region|peer coterie.regionmetadata coterie.upgrade|status coterie.waitreplicas debug ft._list ft.config|get hotkeys info keys lastsave \
        latency migrate monitor pfdebug pfselftest psync replconf restore role save slowlog sort sort_ro sync";
    /// These refuse whatever would change something.
    const REFUSED: &str = "cluster module sentinel";
    for spec in all() {
        let family = spec.name.split('|').next().unwrap();
        let mut exempt = NOT_AUDITED.split(' ').chain(REFUSED.split(' '));
        let is_exempt = exempt.any(|it| [spec.name, family].contains(&it))
            || spec.flags.contains(Flags::INTERNAL);
        let is_dangerous = spec.flags.contains(Flags::ADMIN)
            || (spec.categories).intersects(Categories::DANGEROUS | Categories::ADMIN);
        assert_eq!(
            spec.audit.is_some(),
            is_dangerous && !is_exempt,
            "{}",
            spec.name
        );
    }
}

#[test]
fn our_administrative_commands_need_all_databases() {
    let ours =
        all().filter(|it| it.name.starts_with("coterie.") && it.flags.contains(Flags::ADMIN));
    let limited = ours.filter(|it| it.databases != Databases::All);
    assert_eq!(
        Vec::from_iter(limited.map(|it| it.name)),
        ["coterie.policy|set"]
    );
}

#[test]
fn stale_users_can_repair_but_get_no_data_and_no_code() {
    let is_served = |name| {
        all()
            .find(|it| it.name == name)
            .expect(name)
            .allowed
            .with_stale_users
    };
    for name in "auth info cluster|slots coterie.backup|state coterie.node|recover".split(' ') {
        assert!(is_served(name), "{name}");
    }
    let refused = "get exec subscribe monitor function|list function|dump sync psync coterie.backup|snapshot \
        coterie.watch slowlog|get config|set acl|setuser";
    for name in refused.split(' ') {
        assert!(!is_served(name), "{name}");
    }
}
