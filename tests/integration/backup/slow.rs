//! A partition whose transfer takes long.

use std::io::{Read, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::spawn;

use coterie_harness::{Connection, Protocol, Server, wait_until};

use super::data::{digest, run};
use super::tool::{Backup, options};

/// Changes data and makes a checkpoint, which takes as long as some keys need to expire.
fn interfere(port: u16, round: usize) {
    let client = &mut Connection::open(port, Protocol::Resp2).unwrap();
    for field in (round..300).step_by(20) {
        run(
            client,
            &[
                &format!("HDEL hash {field}"),
                &format!("HSET hash new{field} 1"),
            ],
        );
    }
    run(
        client,
        &[
            "APPEND text more",
            "SADD brief a",
            "PEXPIRE brief 250",
            "SAVE",
        ],
    );
    wait_until("the expiry", || {
        client.run("EXISTS brief").integer() == Some(0)
    });
}

/// Relays a connection, and interferes before each part of a base. Notes these requests, and those for the log.
fn relay(mut tool: TcpStream, port: u16, seen: &Mutex<String>) {
    let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut back = (server.try_clone().unwrap(), tool.try_clone().unwrap());
    spawn(move || copy(&mut back.0, &mut back.1));
    let mut bytes = [0; 4096];
    while let Ok(length @ 1..) = tool.read(&mut bytes) {
        let (request, mut seen) = (
            String::from_utf8_lossy(&bytes[..length]),
            seen.lock().unwrap(),
        );
        if request.contains("\nSNAPSHOT\r") {
            interfere(port, seen.len());
            seen.push('S');
        } else if request.contains("\nLOG\r") {
            seen.push('L');
        }
        server.write_all(&bytes[..length]).unwrap();
    }
    let _ = server.shutdown(Shutdown::Both);
}

#[test]
fn checkpoints_run_and_the_log_is_fetched_during_a_base() {
    let (mut original, backup) = (
        Server::start(options().flag("partitions", "1")),
        Backup::new(),
    );
    let (port, client) = (original.port(), &mut original.connect());
    (0..300).for_each(|it| run(client, &[&format!("HSET hash {it} {it:x>7000}")]));
    let (listener, seen) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        Arc::<Mutex<String>>::default(),
    );
    let (relayed, shared) = (listener.local_addr().unwrap().port(), seen.clone());
    spawn(move || {
        for tool in listener.incoming().flatten() {
            let seen = shared.clone();
            spawn(move || relay(tool, port, &seen));
        }
    });
    backup.run("backup", relayed);
    let (seen, expected) = (seen.lock().unwrap().clone(), digest(client));
    assert!(seen.contains("SLSLS"), "{seen}");
    assert_eq!(digest(&mut backup.restored("restore").connect()), expected);
    original.kill();
    original.restart();
    assert_eq!(digest(&mut original.connect()), expected);
}
