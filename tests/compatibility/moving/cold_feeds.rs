//! Redis as the replica of a node whose values are on disk.

use std::process::Command;

use coterie_harness::{Connection, Options, Program, Server, cold};

use super::churn::{Churn, info, run, wait_until_equal};
use super::export::start_in;
use super::replicas::Replica;

/// Redis 7.0 gets no snapshot with fields that expire.
fn persist_fields(client: &mut Connection) {
    let script = "for database = 0, 15 do
        redis.call('SELECT', database)
        for _, key in ipairs(redis.call('KEYS', '*')) do
            for _, field in ipairs(redis.pcall('HKEYS', key)) do
                redis.call('HPERSIST', key, 'FIELDS', 1, field)
            end
        end
    end
    return redis.status_reply('OK')";
    let reply = client.call(&["EVAL", script, "0"]);
    assert!(reply.is_ok(), "{reply}");
}

#[test]
fn files_and_replicas_get_cold_values_and_cold_pages() {
    let options = Options::new(Program::Subject).flag("partitions", "4");
    let master = Server::start(
        (cold::FLAGS.into_iter()).fold(options, |it, (name, value)| it.flag(name, value)),
    );
    let (client, mut churn) = (&mut master.connect(), Churn::new(master.connect(), false));
    for id in 1..=300 {
        run(
            client,
            &[
                &format!("RPUSH list {id:x>5000}"),
                &format!("XADD stream {id} f {id:x>5000}"),
            ],
        );
    }
    run(
        client,
        &[
            "XGROUP CREATE stream g 0",
            "XREADGROUP GROUP g c COUNT 3 STREAMS stream >",
        ],
    );
    churn.write(10);
    persist_fields(client);
    run(client, &["DEBUG SPILL"]);
    let (folder, mut command) = (
        tempfile::tempdir().expect("a folder"),
        Command::new("redis-cli"),
    );
    command
        .args(["-p", &master.port().to_string(), "--rdb"])
        .arg(folder.path().join("dump.rdb"));
    assert!(command.output().expect("redis-cli runs").status.success());
    let loaded = start_in(folder.path(), Program::Redis8);
    wait_until_equal(client, &mut loaded.connect(), false);

    // Streams with a value of this length follow the file as commands.
    let value = "x".repeat(16_378);
    run(
        client,
        &[
            "SELECT 0",
            "COPY stream long",
            &format!("XADD long 301 f {value}"),
            &format!("XADD short 1 f {value}"),
            "DEBUG SPILL",
        ],
    );
    let (mut replicas, mut churn) = (Vec::new(), churn.without_field_expiry());
    churn.during(|| {
        replicas
            .extend([Program::Oracle, Program::Redis8].map(|it| Replica::of(it, master.port())));
        replicas.iter_mut().for_each(Replica::wait_until_up);
    });
    for line in [
        "LSET list 150 middle",
        "LINSERT list AFTER middle next",
        "LREM list 1 middle",
        "LTRIM list 20 -20",
        "XREADGROUP GROUP g c COUNT 150 STREAMS stream >",
        "XDEL stream 140",
        // This leaves the mark inside a page.
        "EVAL redis.call([[XADD]],KEYS[1],400,1,1)redis.call([[XSETID]],KEYS[1],400)redis.call([[XADD]],KEYS[1],401,1,1) 1 stream",
        "XGROUP CREATE stream later 0",
        "XREADGROUP GROUP later c COUNT 1 STREAMS stream >",
        "XNACK stream later FAIL IDS 1 1",
        "XGROUP DESTROY stream later",
        "XSETID stream 900",
        // A lowered ID has the whole stream sent.
        "XSETID stream 800",
    ] {
        run(client, &["DEBUG SPILL", line]);
    }
    replicas
        .iter_mut()
        .for_each(|it| it.wait_until_like(client));
    assert_eq!(info(client, "sync_full"), "3");
    cold::assert_never_blocked(client);
}
