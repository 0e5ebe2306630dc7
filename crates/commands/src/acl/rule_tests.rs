//! Tests of what ACL rules mean.

use coterie_config::acl::file::{self, Users};
use coterie_config::acl::{Acl, Denied, Dialect, Permissions, User, merge_selectors};
use coterie_executor::admission::access::Checked;
use coterie_executor::spec::Databases;
use coterie_executor::{Flags, table};
use coterie_protocol::{DatabaseId, OwnedRequest};
use proptest::prelude::*;

use super::known_commands;

fn parse(path: &str, text: &[u8], all_channels: bool) -> Result<Users, String> {
    file::parse(known_commands(), path, text, all_channels)
}

/// Creates a user with these rules.
fn user(rules: &str) -> User {
    let mut user = User::new(known_commands(), false);
    let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
    for rule in merge_selectors(&words).expect("closed") {
        user.apply(&rule, false).expect("a rule");
    }
    user
}

fn check(user: &User, request: &str) -> Result<(), Denied> {
    let words: Vec<&str> = request.split(' ').collect();
    let request = OwnedRequest::new(&words);
    let command = table::find(request.request()).expect("a command");
    Permissions::from(user.clone()).check(&Checked {
        command,
        request: request.request(),
        database: DatabaseId::DEFAULT,
        database_count: 16,
    })
}

fn rules(user: &User) -> String {
    String::from_utf8(user.rules()).expect("text")
}

#[test]
fn a_new_user_may_do_nothing_but_log_in() {
    let user = user("on");
    assert_eq!(check(&user, "PING"), Err(Denied::Command));
    assert_eq!(check(&user, "AUTH x"), Ok(()));
    assert!(!user.accepts(b"") && !Permissions::from(user).is_unrestricted());
    assert!(
        Permissions::from(User::everyone(known_commands())).is_unrestricted()
            && User::everyone(known_commands()).accepts(b"whatever")
    );
}

#[test]
fn the_last_rule_about_a_command_wins() {
    assert_eq!(
        rules(&user("+@all -@all +get")),
        "off resetchannels -@all +get"
    );
    assert_eq!(rules(&user("+get +@all")), "off resetchannels +@all");
    assert_eq!(rules(&user("+@all -get")), "off resetchannels +@all -get");
}

#[test]
fn keys_are_read_and_written_by_different_rights() {
    let user = user("+@all %R~r* %W~w* ~b*");
    assert_eq!(check(&user, "GET r1"), Ok(()));
    assert_eq!(check(&user, "GET w1"), Err(Denied::Key(1)));
    assert_eq!(check(&user, "SET w1 x"), Ok(()));
    assert_eq!(check(&user, "SET w1 x GET"), Err(Denied::Key(1)));
    assert_eq!(check(&user, "COPY r1 w1"), Ok(()));
    assert_eq!(check(&user, "COPY w1 r1"), Err(Denied::Key(1)));
    // The existence of a key is not part of its value.
    assert_eq!(check(&user, "EXISTS w1 r1"), Ok(()));
    assert_eq!(check(&user, "EXISTS w1 x"), Err(Denied::Key(2)));
}

#[test]
fn sorting_by_other_keys_takes_the_right_to_read_all() {
    let some = user("+@all ~list");
    assert_eq!(check(&some, "sort list by weight"), Ok(()));
    assert_eq!(check(&some, "sort list by weight:*"), Err(Denied::Key(1)));
    assert_eq!(check(&some, "sort list get *"), Err(Denied::Key(1)));
    assert_eq!(check(&user("+@all ~list %R~*"), "sort list get *"), Ok(()));
    assert_eq!(
        check(&user("+@all ~list %W~*"), "sort list get *"),
        Err(Denied::Key(1))
    );
}

#[test]
fn one_selector_has_to_allow_all_of_a_command() {
    let user = user("+get ~a* (+set ~b*)");
    assert_eq!(check(&user, "GET a"), Ok(()));
    assert_eq!(check(&user, "SET b x"), Ok(()));
    assert_eq!(check(&user, "SET a x"), Err(Denied::Key(1)));
    assert_eq!(check(&user, "DEL a"), Err(Denied::Command));
}

#[test]
fn patterns_are_listened_to_by_their_names() {
    let user = user("+@all &c*");
    assert_eq!(check(&user, "SUBSCRIBE c1 c2"), Ok(()));
    assert_eq!(check(&user, "SUBSCRIBE c1 d"), Err(Denied::Channel(2)));
    assert_eq!(check(&user, "PSUBSCRIBE c*"), Ok(()));
    assert_eq!(check(&user, "PSUBSCRIBE c1"), Err(Denied::Channel(1)));
    assert_eq!(check(&user, "PUBLISH d x"), Err(Denied::Channel(1)));
}

#[test]
fn whoever_is_removed_loses_all_rights_at_once() {
    let acl = Acl::without(known_commands(), &[], b"");
    acl.set(b"alice", Some(user("on nopass +@all ~* &*")));
    let account = acl.get(b"alice").expect("an account");
    assert!(account.is_unrestricted() && acl.authenticate(b"alice", b"").is_some());
    acl.set(b"alice", None);
    assert!(!account.is_unrestricted() && !account.is_open());
    assert!(acl.authenticate(b"alice", b"").is_none());
}

#[test]
fn a_missing_role_allows_nothing_and_is_not_saved() {
    let acl = Acl::without(known_commands(), &[], b"");
    acl.set(b"role all", Some(user("+@all ~* &*")));
    acl.set(b"alice", Some(user("on role=all")));
    let account = acl.get(b"alice").expect("an account");
    assert!(account.is_unrestricted());
    acl.set(b"role all", None);
    assert!(!account.is_unrestricted());
    let saved = parse("users.acl", &acl.text(), false).expect("users");
    assert_eq!(saved[&b"alice"[..]], user("on"));
}

#[test]
fn a_file_is_read_whole_or_not_at_all() {
    let text = b"user alice on nopass ~* +@all\r\n\n  user bob off -@all (+get ~x)  \n";
    let users = parse("users.acl", text, false).expect("users");
    assert_eq!(users.len(), 2);
    assert_eq!(file::text(users.iter().map(|(n, u)| (n.as_slice(), u))),
        b"user alice on nopass ~* resetchannels +@all\nuser bob off resetchannels -@all (~x resetchannels -@all +get)\n");
    for (line, error) in [
        (
            "alice on",
            "users.acl:1 should start with user keyword followed by the username. ",
        ),
        (
            "user",
            "users.acl:1 should start with user keyword followed by the username. ",
        ),
        (
            "user a on\nuser a off",
            "WARNING: Duplicate user 'a' found on line 2. ",
        ),
        (
            "user a\x0bb on",
            "'users.acl:1: username 'a\x0bb' contains invalid characters. ",
        ),
        (
            "\nuser a +foo >x #y nonsense",
            "users.acl:2: Error in applying operation '+foo': Unknown command or category name in ACL. \
            users.acl:2: The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters. ",
        ),
        (
            "user a (+get",
            "users.acl:1: Unmatched parenthesis in selector definition. ",
        ),
        ("role", "users.acl:1: role line requires a role name. "),
        ("role a >secret", "users.acl:1: Syntax error. "),
        (
            "role a\nuser a\nrole a",
            "WARNING: Duplicate role 'a' found on line 3. ",
        ),
        (
            "role a,b",
            "users.acl:1: invalid role name 'a,b': Role names can't contain commas. ",
        ),
        (
            "user a role=a",
            "users.acl:1: The specified ACL role does not exist. ",
        ),
    ] {
        assert_eq!(
            parse("users.acl", line.as_bytes(), false).unwrap_err(),
            error
        );
    }
}

#[test]
fn tabs_separate_rules_where_they_are_no_part_of_a_password() {
    let text = b"user\talice on\t>secret  ~app:*\t+get\r\nuser bob on >my\tsecret ~* +@all\n";
    let users = parse("users.acl", text, false).unwrap();
    assert!(users[&b"bob"[..]].accepts(b"my\tsecret"));
    let alice = &users[&b"alice"[..]];
    assert!(alice.accepts(b"secret"));
    assert_eq!(check(alice, "GET app:1"), Ok(()));
}

proptest! {
    /// Whatever the rules are, nothing panics, an error changes nothing, and the rules that describe a user reproduce
    /// it.
    #[test]
    fn fuzz_rules(rules in prop::collection::vec(prop_oneof![
        prop::collection::vec(any::<u8>(), 0..12),
        prop::sample::select(&["+@all", "-@write", "+get", "-get", "+client", "-client|id", "+select|1", "~a", "%R~b", "&c", "(+set ~x)", "allkeys", "on", "nopass", ">x", "reset"][..])
            .prop_map(|rule| rule.as_bytes().to_vec()),
        "[+-]@?[a-z|]{0,8}".prop_map(String::into_bytes),
        "[(%~&][ RW~()\"'a+get]{0,10}[)]?".prop_map(String::into_bytes),
    ], 0..20)) {
        let words: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
        let Ok(rules) = merge_selectors(&words) else { return Ok(()) };
        let mut user = User::new(known_commands(), false);
        for rule in rules {
            let before = user.clone();
            if user.apply(&rule, false).is_err() {
                prop_assert_eq!(&user, &before);
            }
        }
        let line = user.line(b"somebody");
        // Like Redis, can't distinguish quotes, parentheses and spaces in a pattern or argument from those of
        // selectors.
        let count = |byte| line.iter().filter(|other| **other == byte).count();
        let is_plain = line.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ');
        let is_plain = is_plain && count(b'"') + count(b'\'') == 0;
        let selectors = user.selectors().len();
        if is_plain && (count(b'('), count(b')')) == (selectors, selectors) {
            let users = parse("text", &line, false).expect("what was written is read");
            prop_assert_eq!(users[b"somebody".as_slice()].line(b"somebody"), line);
            // These rules are derived from the permissions, so dropping an overridden rule has changed none.
            let derived = |user: &User| {
                let rules = user.restated(Dialect::Redis7).root().command_rules();
                std::collections::BTreeSet::from_iter(rules.split(' ').map(str::to_owned))
            };
            prop_assert_eq!(derived(&users[b"somebody".as_slice()]), derived(&user));
        }
    }

    #[test]
    fn fuzz_files(text in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = parse("text", &text, true);
    }
}

#[test]
fn rules_about_databases_are_read_back() {
    for (given, shown) in [
        ("db=3,1,1", "db=1,3 -@all"),
        ("db=1 DB=2", "db=2 -@all"),
        ("db=1 resetdbs", "resetdbs -@all"),
        ("db=1 alldbs", "-@all"),
        ("(db=2)", "-@all (resetchannels db=2 -@all)"),
    ] {
        let user = user(given);
        assert_eq!(rules(&user), format!("off resetchannels {shown}"));
        assert_eq!(User::of_rules(known_commands(), &user.rules()), Some(user));
    }
}

/// A new command that needs no database has to be added here, once it is known to show and change no data.
#[test]
fn only_known_commands_need_no_database() {
    let containers = "acl client cluster command commandlog config function hotkeys item.function latency memory module \
        pubsub script sentinel slowlog ft.config coterie.layout coterie.node coterie.policy coterie.region";
    let commands = "asking auth bgrewriteaof bgsave coterie.consistency coterie.native coterie.topology coterie.waitregion \
        discard echo exec hello info lastsave multi pfselftest ping psubscribe publish punsubscribe quit readonly readwrite \
        replconf reset role save shutdown spublish ssubscribe subscribe sunsubscribe time unsubscribe unwatch wait waitaof";
    let is_in = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    let is_known = |name: &str| match name.split_once('|') {
        Some((container, rest)) => rest == "help" || is_in(containers, container),
        None => is_in(commands, name),
    };
    known_commands();
    let specs = table::all().iter().map(|it| it.spec);
    let free = specs.filter(|it| {
        it.subcommands.is_empty()
            && !it.flags.contains(Flags::INTERNAL)
            && it.databases == Databases::Unsaid
            && !it.uses_data()
    });
    let unknown = Vec::from_iter(free.map(|it| it.name).filter(|it| !is_known(it)));
    assert_eq!(unknown, [""; 0]);
}
