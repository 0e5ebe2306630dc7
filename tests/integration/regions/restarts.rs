//! Linked servers that restart at other addresses, or with other settings.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use coterie_harness::{Cluster, DEADLINE, free_port, wait_until};

use super::{assert_same, caught_up, client, follow, setup, side, status, wait_for_error};

/// Takes a waiting connection, and closes it. Returns whether it was to carry changes, rather than questions.
fn has_link_attempt(listener: &TcpListener) -> bool {
    let Ok((mut stream, _)) = listener.accept() else {
        return false;
    };
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    // This answers the login. The standby may have given up already.
    let _ = stream.write_all(b"+OK\r\n");
    let mut lines = BufReader::new(stream).split(b'\n').map_while(Result::ok);
    let subcommand = lines.find(|line| line == b"HELLO\r" || line == b"PEER\r");
    subcommand.is_some_and(|line| line == b"HELLO\r")
}

/// Each silent address costs a timeout, and the operator's may be a service that follows the primary.
#[test]
fn a_standby_tries_the_operators_address_between_any_two_former_ones() {
    let (mut primary, standby) = (side(1), side(1));
    follow(&standby, &primary);
    let mut addresses = vec![primary.address(0)];
    for moves in 1..5 {
        primary.kill(0);
        primary.move_elsewhere(0);
        primary.restart(0);
        addresses.push(primary.address(0));
        client(&primary).expect_ok(&format!("SET moves {moves}"));
        caught_up(&primary);
    }
    primary.kill(0);
    // The operator's address comes first, so that no attempt at it is missed.
    let listeners = Vec::from_iter(addresses.iter().map(|address| {
        let listener = TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        listener
    }));

    let mut tried = Vec::new();
    wait_until("the standby has made eight attempts", || {
        tried.extend((0..listeners.len()).filter(|it| has_link_attempt(&listeners[*it])));
        tried.len() >= 8
    });
    assert!(tried.windows(2).all(|it| it.contains(&0)), "{tried:?}");
    assert!(tried.iter().any(|it| *it != 0), "{tried:?}");
}

#[test]
fn a_linked_server_restarts_with_join_only_if_it_has_created_its_cluster() {
    let (mut primary, mut standby) = (Cluster::start(setup(1).flag("cluster-size", "1")), side(1));
    follow(&standby, &primary);
    let nobody = format!("127.0.0.1:{}", free_port());
    for side in [&mut primary, &mut standby] {
        side.kill(0);
        *side.setup_mut() = setup(1).flag("cluster-size", "3").flag("join", &nobody);
    }
    let refusal = standby.try_restart(0).unwrap_err();
    assert!(
        refusal.contains("was linked to another region"),
        "{refusal}"
    );
    primary.restart(0);
    assert_eq!(status(&primary, "role"), "primary");
}

/// Returns a primary that runs on copies from before its last write, and its standby.
fn restored_primary(nodes: usize) -> (Cluster, Cluster) {
    let (mut primary, standby) = (side(nodes), side(1));
    follow(&standby, &primary);
    lose_last_write(&mut primary, nodes);
    restart_all(&mut primary, nodes);
    wait_for_error(&standby, "delete the file RESTORED");
    (primary, standby)
}

/// Sets the key `newer`, kills the nodes, and replaces their directories with copies from before.
fn lose_last_write(primary: &mut Cluster, nodes: usize) {
    (0..nodes).for_each(|node| primary.terminate(node));
    let copies = Vec::from_iter((0..nodes).map(|node| primary.snapshot_disk(node)));
    restart_all(primary, nodes);
    client(primary).expect_ok("SET newer 1");
    caught_up(primary);
    (0..nodes).for_each(|node| primary.kill(node));
    copies.into_iter().for_each(|put_back| put_back());
}

fn restart_all(cluster: &mut Cluster, nodes: usize) {
    (0..nodes).for_each(|node| cluster.restart(node));
    (0..nodes).for_each(|node| cluster.wait_until_healthy(node));
}

#[test]
fn a_standby_keeps_the_writes_that_a_restored_primary_lacks() {
    for nodes in [1, 3] {
        let (mut primary, standby) = restored_primary(nodes);
        (0..nodes).for_each(|node| primary.kill(node));
        standby.operate(0, &["region", "promote"]);
        assert_eq!(client(&standby).run("GET newer").text(), "1");
    }
}

#[test]
fn a_restored_primary_overwrites_its_standby_only_when_it_is_told_to() {
    let (mut primary, standby) = restored_primary(1);
    // The questions that the sides keep asking each other are no events.
    let log = primary.log(0).to_lowercase();
    assert!(!log.contains("coterie.region peer"), "{log}");
    primary.terminate(0);
    wait_for_error(&standby, "refused");
    primary.restart(0);
    wait_for_error(&standby, "delete the file RESTORED");
    std::fs::remove_file(primary.dir(0).join("RESTORED")).unwrap();
    caught_up(&primary);
    assert_same(&primary, &standby);
    assert_eq!(client(&standby).run("EXISTS newer").integer(), Some(0));
}

#[test]
fn a_standby_refuses_clients_while_its_primary_is_being_restored() {
    for nodes in [1, 3] {
        let (primary, standby) = (side(1), side(nodes));
        follow(&standby, &primary);
        let mut writer = client(&primary);
        writer.expect_ok("SET key 1");
        let payload = writer.run("DUMP key");
        writer.expect_ok("COTERIE.BACKUP LOADING ON");
        wait_until("a refusal", || {
            client(&standby)
                .run("GET key")
                .is_error("LOADING A restore")
        });
        let restore = [b"RESTORE", &b"copy"[..], b"0", payload.bytes().unwrap()];
        assert!(writer.call(&restore).is_ok());
        caught_up(&primary);
        writer.expect_ok("COTERIE.BACKUP LOADING OFF");
        wait_until("the end", || {
            client(&standby).run("GET copy").bytes() == Some(b"1")
        });
    }
}

#[test]
fn a_server_that_has_only_moved_its_directory_keeps_its_standby() {
    let (mut primary, standby) = (side(1), side(1));
    follow(&standby, &primary);
    primary.terminate(0);
    primary.snapshot_disk(0)();
    primary.restart(0);
    client(&primary).expect_ok("SET later 1");
    caught_up(&primary);
}
