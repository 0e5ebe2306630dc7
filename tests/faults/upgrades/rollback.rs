//! An upgrade from the last release can be rolled back until it is finalized.

use std::fs;
use std::os::unix::fs::symlink;

use coterie_harness::{Cluster, Connection, Link, Options, Program, Server, Setup, wait_until};

use super::load::Load;
use super::{format_of, joining, last_release, mixed_pair, older, upgrade, wait_for};

const FINALIZED: &str = concat!("coterie_cluster_version:", env!("CARGO_PKG_VERSION"));

/// Restarts one node after the other with a program; `None` for this version.
fn roll(cluster: &mut Cluster, load: &Load, program: Option<String>) {
    cluster.setup_mut().executable = program;
    for node in 0..cluster.len() {
        cluster.terminate(node);
        cluster.restart(node);
        cluster.wait_until_healthy(node);
        load.advance();
        // The next version then reads both a checkpoint and a log.
        cluster.client(node).expect_ok("DEBUG RELOAD");
    }
    load.advance();
}

/// Changes everything that is stored outside the partitions.
pub(super) fn change_metadata(cluster: &Cluster, name: &str) {
    let mut client = cluster.client(0);
    let library =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 7 end)");
    assert_eq!(client.call(&["FUNCTION", "LOAD", &library]).text(), name);
    client.expect_ok(&format!(
        "FT.CREATE {name} PREFIX 1 {name} SKIPINITIALSCAN SCHEMA word TEXT"
    ));
    client.run(&format!("HSET {name} word found"));
    client.expect_ok(&format!("ACL SETUSER {name} on >secret ~* +@all -@admin"));
    client.expect_ok(&format!("CONFIG SET lua-time-limit {}000", name.len()));
    assert!(!client.run("COTERIE.BACKUP DONE 1700000000000").is_error(""));
}

pub(super) fn check(cluster: &Cluster, load: &Load, names: &[&str]) {
    load.check(&mut cluster.client(cluster.len() - 1));
    for node in 0..cluster.len() {
        let mut client = cluster.client(node);
        // As in Redis, a lone server forgets unsaved users and settings.
        if cluster.len() > 1 {
            let limit = client.run("CONFIG GET lua-time-limit").items()[1].text();
            assert_eq!(limit, format!("{}000", names.last().unwrap().len()));
        }
        for name in names {
            if cluster.len() > 1 {
                client.expect_ok(&format!("AUTH {name} secret"));
            }
            assert_eq!(client.run(&format!("FCALL {name} 0")).integer(), Some(7));
            wait_until("the index", || {
                client.run(&format!("FT.SEARCH {name} found")).items().len() == 3
            });
        }
        let log = cluster.log(node);
        assert!(
            !log.contains("this version can't") && !log.contains("damaged"),
            "{log}"
        );
    }
}

fn upgrade_roll_back_and_finalize(mut setup: Setup) {
    let old = Some(last_release());
    setup.executable = old.clone();
    let mut cluster = Cluster::start(setup);
    let (load, last) = (Load::start(&cluster), cluster.len() - 1);
    change_metadata(&cluster, "before");
    load.advance();

    roll(&mut cluster, &load, None);
    check(&cluster, &load, &["before"]);
    wait_until("the hold", || {
        cluster
            .operate(last, &["upgrade", "status"])
            .contains("The upgrade is held")
    });
    change_metadata(&cluster, "upgraded");

    roll(&mut cluster, &load, old.clone());
    check(&cluster, &load, &["before", "upgraded"]);
    change_metadata(&cluster, "rolled_back");

    roll(&mut cluster, &load, None);
    let said = cluster.operate(last, &["upgrade", "finalize"]);
    assert!(said.contains("is finalized"), "{said}");
    load.advance();
    check(&cluster, &load, &["before", "upgraded", "rolled_back"]);
    drop(load);
    cluster.wait_until_replicas_agree(last + 1);

    cluster.setup_mut().executable = old;
    let refusal = cluster.try_add().unwrap_err();
    assert!(
        refusal.contains(concat!(
            "older version of Coterie than ",
            env!("CARGO_PKG_VERSION")
        )),
        "{refusal}"
    );
    cluster.kill(last);
    let refusal = cluster.try_restart(last).unwrap_err();
    assert!(refusal.contains("start the newer version"), "{refusal}");
}

#[test]
fn three_nodes_go_back_to_the_last_release_under_load() {
    upgrade_roll_back_and_finalize(Setup::new(3, Link::Loopback));
}

#[test]
fn a_lone_node_goes_back_to_the_last_release_under_load() {
    upgrade_roll_back_and_finalize(Setup::new(1, Link::Loopback));
}

#[test]
fn the_later_password_wins_during_a_hold_and_across_a_rollback() {
    let release = |is_old: bool, password: &str| {
        let setup = Setup::new(2, Link::Loopback).flag("partitions", "4");
        Setup {
            executable: is_old.then(last_release),
            ..setup.flag("user", &format!("app on >{password} +@all"))
        }
    };
    let restart = |cluster: &mut Cluster, nodes: &[usize], setup: Setup| {
        *cluster.setup_mut() = setup;
        nodes.iter().for_each(|it| cluster.kill(*it));
        nodes.iter().for_each(|it| cluster.restart(*it));
        for node in 0..2 {
            cluster.wait_until_healthy(node);
            // It waits until the node has reported its flags.
            cluster.client(node).run("CONFIG REWRITE");
        }
    };
    let mut cluster = Cluster::start(release(true, "first"));
    restart(&mut cluster, &[0, 1], release(false, "first"));
    restart(&mut cluster, &[0], release(false, "second"));
    cluster.client(1).expect_ok("ACL SETUSER app -flushall");
    restart(&mut cluster, &[1], release(false, "second"));
    cluster.client(0).expect_ok("AUTH app second");

    restart(&mut cluster, &[0, 1], release(true, "third"));
    cluster
        .client(0)
        .expect_ok("ACL SETUSER app resetpass >fourth");
    restart(&mut cluster, &[0, 1], release(false, "third"));
    cluster.client(0).expect_ok("AUTH app fourth");
}

fn wait_for_obstacle(server: &Server, text: &str) {
    wait_until(text, || {
        let status = server.connect().run("COTERIE.UPGRADE STATUS").items();
        status.last().is_some_and(|it| it.text().contains(text))
    });
}

pub(super) fn follow(standby: &Server, primary: &Server) -> String {
    let line = format!("COTERIE.REGION FOLLOW 127.0.0.1 {}", primary.port());
    standby.connect().run(&line).text()
}

#[test]
fn an_upgrade_can_be_finalized_once_all_members_and_the_standby_run_it() {
    let [mut first, mut standby] = [0; 2].map(|_| Server::start(older()));
    let mut second = Server::start(older().flag("join", &format!("127.0.0.1:{}", first.port())));
    wait_for(&first, "CLUSTER INFO", "cluster_size:2");
    assert_eq!(follow(&standby, &first), "OK");
    let format = format_of(&first);

    upgrade(&mut first);
    wait_for_obstacle(&first, "runs an older version");
    upgrade(&mut second);
    wait_for_obstacle(&first, "standby");
    assert!(
        first
            .connect()
            .run("COTERIE.UPGRADE FINALIZE")
            .is_error("ERR Not all nodes")
    );
    second.kill();
    upgrade(&mut standby);
    wait_for_obstacle(&first, "does not answer");
    wait_for_obstacle(&standby, "primary");
    assert_eq!([&first, &second, &standby].map(format_of), [&format[..]; 3]);

    second.restart();
    wait_for_obstacle(&first, "held");
    first.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
    for server in [&first, &second, &standby] {
        wait_for(server, "INFO server", FINALIZED);
        assert_ne!(format_of(server), format);
    }
}

#[test]
fn an_old_or_held_cluster_does_not_become_the_standby_of_a_finalized_cluster() {
    let new = Server::start(Options::new(Program::Subject).flag("partitions", "4"));
    let mut old = Server::start(older());
    let refusal = follow(&old, &new);
    assert!(
        refusal.contains("could not read data of version"),
        "{refusal}"
    );
    assert_eq!(follow(&new, &old), "OK");
    wait_for(
        &new,
        "COTERIE.REGION SWITCHOVER",
        "could not read data of version",
    );
    upgrade(&mut old);
    wait_for(&new, "COTERIE.REGION SWITCHOVER", "Its upgrade is held");
    old.connect().expect_ok("SET still primary");
}

/// Restarts a node in place, and waits for its next run.
fn restart_in_place(server: &Server) {
    let mut client = server.connect();
    client.expect_ok("COTERIE.NODE RESTART FORCE");
    assert!(client.is_closed());
    wait_until("the restart", || {
        let opened = Connection::open(server.port(), client.protocol());
        opened.and_then(|mut it| it.try_run("PING")).is_ok()
    });
}

#[test]
fn a_restart_goes_back_to_the_installed_release_only_until_the_upgrade_is_finalized() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("coterie");
    let install = |program: String| {
        let _ = fs::remove_file(&path);
        symlink(program, &path).unwrap();
    };
    install(last_release());
    let mut options = older();
    options.executable = Some(path.display().to_string());
    let server = Server::start(options);
    server.connect().expect_ok("ACL SETUSER unsaved on >secret");
    for (program, is_new) in [
        (Program::Subject.path(), true),
        (last_release(), false),
        (Program::Subject.path(), true),
    ] {
        install(program);
        restart_in_place(&server);
        server.connect().expect_ok("AUTH unsaved secret");
        let info = server.connect().run("INFO server").text();
        assert_eq!(
            info.contains(concat!("coterie_version:", env!("CARGO_PKG_VERSION"))),
            is_new
        );
    }
    wait_for_obstacle(&server, "held");
    server.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
    install(last_release());
    let refusal = server.connect().run("COTERIE.NODE RESTART FORCE").text();
    assert!(
        refusal.contains("can no longer be rolled back"),
        "{refusal}"
    );
}

#[test]
fn an_upgraded_cluster_keeps_what_it_announces_also_when_it_is_sharded() {
    let (first, mut second) = mixed_pair();
    upgrade(&mut second);
    let third = Server::start(joining(
        Options::new(Program::Subject).flag("partitions", "4"),
        &first,
    ));
    let expect = |mode: &str| {
        for server in [&first, &second, &third] {
            wait_for(server, "INFO server", mode);
            wait_for(server, "CLUSTER INFO", "cluster_state:ok");
            wait_for(server, "KEYS *", "key");
        }
    };
    expect("redis_mode:cluster");
    let mut client = first.connect();
    client.expect_ok("CLIENT PAUSE 600000 WRITE");
    assert!(third.connect().info("paused_timeout_milliseconds") > 0);
    client.expect_ok("CLIENT UNPAUSE");
    client.expect_ok("CONFIG SET cluster-enabled no");
    let refusal = client.run("COTERIE.LAYOUT SET sharded");
    assert!(
        refusal.is_error("ERR The previous version ignores"),
        "{refusal}"
    );
    client.expect_ok("COTERIE.UPGRADE FINALIZE");
    client.expect_ok("COTERIE.LAYOUT SET sharded");
    for server in [&first, &second, &third] {
        wait_for(server, "INFO cluster", "cluster_layout_configured:sharded");
    }
    expect("redis_mode:standalone");
}
