//! Between commands and edits of files or flags, the later change wins, and the tools show where each value is from.

use std::fs;
use std::path::Path;
use std::process::Command;

use coterie_harness::pages::{blocks, text};
use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Server, Setup, repository, wait_until,
};
use serde_json::Value;

use super::reports::report;

fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback)
        .flag("partitions", "4")
        .flag("threads", "1")
}

/// Returns the flags of a deployment with this password of the user `app`, and this `lua-time-limit`.
fn release(password: &str, limit: &str) -> Setup {
    setup(3)
        .flag("user", &format!("app on >{password} ~* +@all"))
        .flag("lua-time-limit", limit)
}

fn restart(cluster: &mut Cluster, node: usize, setup: Setup) {
    *cluster.setup_mut() = setup;
    cluster.terminate(node);
    cluster.restart(node);
    wait_until("it is ready", || {
        cluster
            .cluster_info(node, "coterie_not_ready")
            .unwrap_or_default()
            .is_empty()
    });
}

fn login(cluster: &Cluster, node: usize, words: &str) -> Option<Connection> {
    let mut client = cluster.try_client(node).ok()?;
    client
        .try_run(&format!("AUTH {words}"))
        .ok()?
        .is_ok()
        .then_some(client)
}

fn get(client: &mut Connection, name: &str) -> String {
    client.call(&["CONFIG", "GET", name]).items()[1].text()
}

/// Waits until every member's files are in the cluster's history. `CONFIG REWRITE` waits for that, even without a file.
fn wait_for_reports(cluster: &Cluster) {
    for node in cluster.running() {
        assert!(cluster.client(node).run("CONFIG REWRITE").is_error("ERR"));
    }
}

#[track_caller]
fn assert_in_force(cluster: &Cluster, password: &str, limit: &str) {
    for node in cluster.running() {
        for word in ["leaked", "new"] {
            let client = login(cluster, node, &format!("app {word}"));
            assert_eq!(client.is_some(), word == password, "{word} at {node}");
            assert!(client.is_none_or(|mut it| it.run("FLUSHALL").is_error("NOPERM")));
        }
        assert_eq!(get(&mut cluster.client(node), "lua-time-limit"), limit);
    }
}

fn finding(cluster: &Cluster, check: &str, name: &str) -> Option<Value> {
    let (_, report) = report(cluster, 0, "doctor");
    let mut findings = report["findings"].as_array()?.iter();
    findings
        .find(|it| it["check"] == check && it["problem"].to_string().contains(name))
        .cloned()
}

#[test]
fn an_edit_wins_over_earlier_commands_and_an_old_file_undoes_nothing() {
    let (old, new) = (|| release("leaked", "1001"), || release("new", "1002"));
    let mut cluster = Cluster::start(old());
    wait_for_reports(&cluster);
    cluster.client(0).expect_ok("ACL SETUSER app -flushall");
    cluster
        .client(0)
        .expect_ok("CONFIG SET lua-time-limit 2001");
    restart(&mut cluster, 1, new());
    assert_in_force(&cluster, "new", "1002");
    assert!(finding(&cluster, "settings", "user app passwords").is_some());
    let refusal = cluster.client(0).run("COTERIE.CONFIG RESET USER app");
    assert!(refusal.is_error("ERR Another node's files"), "{refusal}");

    cluster
        .client(0)
        .expect_ok("CONFIG SET lua-time-limit 2002");
    for setup in [new(), old()] {
        restart(&mut cluster, 2, setup);
        assert_in_force(&cluster, "new", "2002");
    }
    let empty = cluster.add();
    cluster.wait_until_settled(empty + 1);
    wait_for_reports(&cluster);
    assert_in_force(&cluster, "new", "2002");

    // With the last member, it is a rollback. That has begun before this command.
    cluster
        .client(0)
        .expect_ok("CONFIG SET lua-time-limit 2002");
    restart(&mut cluster, 1, old());
    assert_in_force(&cluster, "leaked", "2002");
    assert_eq!(finding(&cluster, "settings", ""), None);
}

#[test]
fn an_edit_of_permissions_does_not_carry_nopass_to_other_nodes() {
    let with = |rules: &str| setup(2).flag("user", &format!("app on {rules}"));
    let mut cluster = Cluster::start(with(">secret +@all"));
    wait_for_reports(&cluster);
    restart(&mut cluster, 1, with("nopass +@all -flushall"));
    wait_for_reports(&cluster);
    assert!(login(&cluster, 0, "app any").is_none());
}

#[test]
fn a_reset_does_not_turn_on_a_user_without_a_password() {
    let cluster = Cluster::start(setup(1));
    let mut client = cluster.client(0);
    client.expect_ok("ACL SETUSER admin on >secret +@all");
    client.expect_ok("AUTH admin secret");
    client.expect_ok("ACL SETUSER default off");
    assert!(
        client
            .run("COTERIE.CONFIG RESET USER default")
            .is_error("ERR The files give")
    );
}

#[test]
fn values_have_sources_and_go_back_to_the_files() {
    for nodes in [1, 2] {
        let setup = setup(nodes)
            .flag("user", "app on >hidden +@all -acl")
            .flag("masterauth", "hidden");
        let cluster = Cluster::start(setup);
        let (mut client, last) = (cluster.client(0), nodes - 1);
        let names = ["durability", "lua-time-limit", "app", "hz"];
        let sources = || {
            names.map(|name| {
                let (_, shown) = report(&cluster, last, &format!("config show {name}"));
                shown["values"][0]["source"].clone()
            })
        };
        client.expect_ok("CONFIG SET durability always lua-time-limit 7000 hz 1");
        client.expect_ok("ACL SETUSER app >other");
        client.expect_ok("ACL SETUSER extra on nopass");
        assert_eq!(sources(), ["command"; 4]);
        let warning = finding(&cluster, "overridden", "user app passwords");
        assert_eq!(warning.expect("a finding")["severity"], "warning");
        assert_eq!(
            finding(&cluster, "node-settings", "hz").is_some(),
            nodes > 1
        );
        for form in ["--all", "--json"] {
            let shown = cluster.operate(0, &["config", "show", form]);
            let has_hash = shown
                .split(|it: char| !it.is_ascii_hexdigit())
                .any(|it| it.len() >= 64);
            assert!(
                shown.contains("masterauth") && !shown.contains("hidden") && !has_hash,
                "{shown}"
            );
        }
        let mut app = login(&cluster, last, "app other").expect("a login");
        for line in ["COTERIE.CONFIG RESET USER app", "COTERIE.CONFIG SOURCES"] {
            assert!(app.run(line).is_error("NOPERM"), "{line}");
        }
        for name in ["appendfsync", "lua-time-limit", "hz"] {
            cluster.operate(0, &["config", "reset", "setting", name]);
        }
        for name in ["app", "extra"] {
            cluster.operate(0, &["config", "reset", "user", name]);
            assert!(login(&cluster, last, &format!("{name} other")).is_none());
        }
        assert_eq!(sources(), ["flag", "default", "flag", "default"]);
        assert_eq!(get(&mut app, "lua-time-limit"), "5000");
        assert_eq!(finding(&cluster, "overridden", ""), None);

        client.expect_ok("CONFIG SET requirepass first");
        let refusal = client.run("COTERIE.CONFIG RESET SETTING requirepass");
        assert!(refusal.is_error("ERR The files give"), "{refusal}");
        client.expect_ok("ACL SETUSER default resetpass >second");
        assert_eq!(get(&mut client, "requirepass"), "");
        client.expect_ok("CONFIG SET requirepass first");
        assert!(login(&cluster, last, "first").is_some());
    }
}

#[test]
fn config_get_shows_the_layout_and_policy_of_the_cluster() {
    let cluster = Cluster::start(
        setup(2)
            .flag("layout", "single")
            .node_flag(1, "layout", "sharded"),
    );
    cluster.set_policy("DEFAULT", "replicas 2 durability always");
    assert_eq!(get(&mut cluster.client(1), "layout"), "single");
    wait_until("the policy", || {
        get(&mut cluster.client(1), "replicas") == "2"
    });
    assert_eq!(get(&mut cluster.client(1), "durability"), "always");
    assert!(finding(&cluster, "overridden", "layout").is_some());
}

#[test]
fn a_saved_file_is_no_edit_and_a_mounted_one_is_reloaded() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    fs::write(&file, "user app on >old ~* +@all\n").unwrap();
    let setup = setup(2)
        .node_flag(1, "aclfile", file.to_str().unwrap())
        .flag("reload-aclfile", "yes");
    let mut cluster = Cluster::start(setup.clone());
    wait_for_reports(&cluster);
    for line in [
        "ACL SETUSER app -keys",
        "ACL SAVE",
        "ACL SETUSER app -flushall",
    ] {
        cluster.client(1).expect_ok(line);
    }
    restart(&mut cluster, 1, setup);
    fs::write(
        &file,
        text(&file).replace(" ~* resetchannels", " resetpass >new ~* resetchannels"),
    )
    .unwrap();
    wait_until("the edit", || {
        (0..2).all(|node| login(&cluster, node, "app new").is_some())
    });
    assert_in_force(&cluster, "new", "5000");
}

#[test]
fn no_command_is_lost_while_a_second_node_joins() {
    let mut cluster = Cluster::start(setup(1));
    let mut client = cluster.client(0);
    std::thread::scope(|scope| {
        let joining = scope.spawn(|| {
            let second = cluster.add();
            wait_until("the user arrives", || {
                cluster.client(second).run("ACL USERS").items().len() == 2
            });
        });
        client.expect_ok("ACL SETUSER app >0");
        let mut last = 0;
        while !joining.is_finished() {
            // The removal fails unless the user has the last acknowledged password.
            let reply = client.run(&format!("ACL SETUSER app <{last} >{}", last + 1));
            assert!(reply.is_ok() || reply.is_error("TRYAGAIN"), "{reply}");
            last += u64::from(reply.is_ok());
        }
    });
}

#[test]
fn a_file_that_was_saved_without_a_majority_undoes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    fs::write(&file, "").unwrap();
    let setup = setup(3).node_flag(2, "aclfile", file.to_str().unwrap());
    let mut cluster = Cluster::start(setup);
    wait_for_reports(&cluster);
    cluster.client(2).expect_ok("ACL SETUSER app on >leaked");
    let users = cluster.client(2).run("ACL LIST");
    cluster.terminate(2);
    // As `ACL SAVE` leaves it when its report fails.
    let lines = Vec::from_iter(users.items().iter().map(|it| it.text()));
    fs::write(&file, lines.join("\n")).unwrap();
    wait_until("a majority", || {
        cluster
            .client(0)
            .run("ACL SETUSER app resetpass >new")
            .is_ok()
    });
    cluster.restart(2);
    wait_for_reports(&cluster);
    assert_in_force(&cluster, "new", "5000");
}

#[test]
fn an_edit_wins_over_the_users_of_a_former_primary() {
    let with = |word: &str| setup(1).flag("user", &format!("app on >{word} ~* +@all"));
    let [mut primary, mut standby] = [(); 2].map(|()| Cluster::start(with("leaked")));
    primary.client(0).expect_ok("ACL SETUSER app -flushall");
    crate::regions::follow(&standby, &primary);
    wait_until("the users arrive", || {
        standby.client(0).run("ACL LIST") == primary.client(0).run("ACL LIST")
    });
    primary.kill(0);
    standby.client(0).expect_ok("COTERIE.REGION PROMOTE");
    for word in ["leaked", "new", "new"] {
        restart(&mut standby, 0, with(word));
        assert_in_force(&standby, word, "5000");
    }
}

#[test]
fn a_rewritten_file_leaves_the_password_to_requirepass() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("coterie.toml");
    fs::write(&file, "").unwrap();
    let options = Options::new(Program::Subject).flag("config", file.to_str().unwrap());
    let mut server = Server::start(options);
    server.connect().expect_ok("ACL SETUSER app on >own");
    server.connect().expect_ok("CONFIG REWRITE");
    server.kill();
    fs::write(&file, format!("requirepass = 'new'\n{}", text(&file))).unwrap();
    server.restart();
    let mut client = server.connect_as(Protocol::Resp2);
    client.expect_ok("AUTH app own");
    let is_admitted = |words| client.run(&format!("AUTH {words}")).is_ok();
    assert_eq!(["default any", "new"].map(is_admitted), [false, true]);
}

/// Runs the lines of a guide against the first node.
fn run_guide(cluster: &Cluster, folder: &Path, lines: &[String]) {
    let mut shell = Command::new("sh");
    // The guide's loop has no limit.
    let functions = "ctl() { \"$CTL\" \"$@\"; }; sleep() { [ $((tries += 1)) -lt 300 ]; command sleep 0.2; }; tries=0\n";
    shell
        .arg("-euc")
        .arg(functions.to_owned() + &lines.join("\n").replace("coterie-ctl", "ctl"));
    shell
        .env("CTL", Cluster::ctl_command().get_program())
        .env("NEW_PASSWORD", "new");
    shell.env("COTERIE_CTL_ADDRESS", cluster.address(0).to_string());
    let output = shell.current_dir(folder).output().expect("a shell");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_guide_rotates_a_password_without_refusing_a_client() {
    let lines = blocks(&text(&repository().join("docs/guides/security.md")), "sh");
    let [start, add @ .., finish] = &lines[..] else {
        panic!("{lines:?}");
    };
    for nodes in [1, 3] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secrets/password");
        fs::create_dir(folder.path().join("secrets")).unwrap();
        fs::write(&file, "old\n").unwrap();
        // The harness forms a cluster only without a password.
        let mut cluster = Cluster::start(setup(nodes));
        let words = Vec::from_iter(start.split(' ').skip(1));
        *cluster.setup_mut() = words.chunks(2).fold(setup(nodes), |setup, flag| {
            setup.flag(&flag[0][2..], folder.path().join(flag[1]).to_str().unwrap())
        });
        (0..nodes).for_each(|node| cluster.kill(node));
        (0..nodes).for_each(|node| cluster.spawn_prepared(node));
        let admitting = |word| {
            (0..nodes)
                .filter_map(|node| login(&cluster, node, word))
                .count()
        };
        wait_until("the start", || admitting("old") == nodes);
        let mut client = login(&cluster, 0, "old").expect("a login");
        wait_until("a majority", || {
            client.run("ACL SETUSER default -flushall").is_ok()
        });

        run_guide(&cluster, folder.path(), add);
        assert_eq!(["old", "new"].map(admitting), [nodes; 2]);
        run_guide(&cluster, folder.path(), std::slice::from_ref(finish));
        wait_until("the old password is gone", || {
            assert_eq!(admitting("new"), nodes);
            admitting("old") == 0
        });
        assert!(client.run("FLUSHALL").is_error("NOPERM"));

        fs::write(&file, "").unwrap();
        cluster.wait_for_log(0, &["could not be reloaded", "is empty"]);
        assert_eq!(["default any", "new"].map(admitting), [0, nodes]);
    }
}
