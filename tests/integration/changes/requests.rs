//! `COTERIE.WATCH`: blocking, permissions and bad requests.

use coterie_harness::{Connection, Options, Program, Reply, Server, wait_until};
use coterie_protocol::watch::EventType;

use super::{Watcher, run_all, server, summary};

#[track_caller]
fn fails(reply: Reply, code: &str, part: &str) {
    assert!(
        reply.is_error(code) && reply.text().contains(part),
        "{reply}"
    );
}

fn block(watcher: &Watcher, client: &mut Connection, admin: &mut Connection) {
    client
        .send(format!("{} BLOCK 0\r\n", watcher.request()).as_bytes())
        .unwrap();
    wait_until("the watch blocks", || admin.info("blocked_clients") == 1);
}

#[test]
fn bad_requests_are_explained() {
    let (own, other) = (server(&[]), server(&[]));
    let client = &mut own.connect();
    let cursor = client.run("COTERIE.WATCH now").items()[0].text();
    let foreign = other.connect().run("COTERIE.WATCH now").items()[0].text();
    for (arguments, part) in [
        ("now KEY", "syntax"),
        ("now KEY a PREFIX b", "syntax"),
        ("now BLOCK -1", "negative"),
        ("\"\"", "damaged"),
        ("\"\\xff\"", "damaged"),
        (&cursor[..cursor.len() - 4], "damaged"),
        (&cursor.to_lowercase(), "damaged"),
        (&foreign, "another cluster"),
        (&format!("{cursor} PREFIX a"), "other keys"),
    ] {
        fails(
            client.run(&format!("COTERIE.WATCH {arguments}")),
            "ERR",
            part,
        );
    }
    run_all(client, "SELECT 1");
    fails(
        client.run(&format!("COTERIE.WATCH {cursor}")),
        "ERR",
        "another database",
    );
    run_all(client, "CONFIG SET change-log-size 0");
    fails(client.run("COTERIE.WATCH now"), "ERR", "change-log-size");
}

#[test]
fn a_blocked_watch_ends_with_a_change_a_timeout_or_its_connection() {
    let mut server = server(&[]);
    let (admin, mut client) = (&mut server.connect(), server.connect());
    let id = client.run("CLIENT ID").text();
    let mut watcher = Watcher::new("KEY k");
    watcher.catch_up(&mut client);
    let page = client
        .run(&format!("{} BLOCK 1", watcher.request()))
        .items();
    assert!(page[1].items().is_empty());

    block(&watcher, &mut client, admin);
    run_all(admin, "SET kk 1; MULTI; SET k 1; DEL k; EXEC");
    let events = watcher.mirror.apply_reply(&client.read_raw().unwrap().1);
    assert_eq!(summary(&events.unwrap()), "set k, del k");

    block(&watcher, &mut client, admin);
    run_all(admin, &format!("CLIENT UNBLOCK {id} ERROR"));
    fails(client.read(), "UNBLOCKED", "");

    block(&watcher, &mut client, admin);
    client = server.connect();
    wait_until("the client has left", || admin.info("blocked_clients") == 0);
    block(&watcher, &mut client, admin);
    assert!(server.terminate().success());
}

#[test]
fn a_watch_from_now_begins_between_transactions() {
    let server = Server::start(Options::new(Program::Subject).flag("change-log-size", "64mb"));
    let (client, mut writer) = (&mut server.connect(), server.connect());
    let writes = std::thread::spawn(move || {
        for _ in 0..20 {
            writer.send(&b"MSET a 1 b 1\r\n".repeat(200)).unwrap();
            (0..200).for_each(|_| assert!(writer.read().is_ok()));
        }
    });
    while !writes.is_finished() {
        let page = client.run("COTERIE.WATCH now").items();
        assert_eq!(page[1].items().len() % 2, 0);
    }
    writes.join().unwrap();
}

#[test]
fn a_large_page_ends_between_transactions() {
    let server = server(&[]);
    let (client, mut watcher) = (&mut server.connect(), Watcher::new(""));
    client.add_numbers("RPUSH", "list", 300);
    watcher.catch_up(&mut server.connect());
    // The event of each element repeats the key.
    let key = "k".repeat(15_000);
    run_all(client, &format!("RENAME list {key}; SET a 1; SET b 1"));
    let (first, request) = (watcher.next_page(client), watcher.request());
    let positions = first.iter().filter(|it| it.kind() == EventType::ListSet);
    assert_eq!(positions.count(), 300);
    assert_eq!(summary(&watcher.catch_up(client)), "set a, set b");
    assert_eq!(server.connect().run(&request).items()[1].items().len(), 2);
}

#[test]
fn the_snapshot_of_a_large_key_survives_other_connections_and_a_repeated_request() {
    let server = server(&[]);
    let (client, value) = (&mut server.connect(), "v".repeat(50_000));
    for field in 0..50 {
        run_all(client, &format!("HSET k {field} {value}"));
    }
    let mut pooled = Watcher::new("KEY k");
    while !pooled.next_page(&mut server.connect()).is_empty() {
        assert_eq!(pooled.mirror.resets, 1);
    }
    pooled.compare(client, "k").unwrap();

    let mut repeating = Watcher::new("KEY k");
    repeating.next_page(client);
    run_all(client, &repeating.request());
    repeating.assert_mirrors(client, "k");
}

#[test]
fn a_watch_follows_the_permissions_of_its_user() {
    let server = server(&[]);
    let (admin, client) = (&mut server.connect(), &mut server.connect());
    run_all(
        admin,
        "ACL SETUSER ada on nopass +@read %R~a* %W~b* \"(+get ~c*)\"; MSET a 1 b 1 c 1",
    );
    run_all(client, "AUTH ada any");
    let mut watcher = Watcher::new("");
    assert_eq!(summary(&watcher.catch_up(client)), "set a, synced");
    run_all(admin, "ACL SETUSER ada +ping; MSET a 2 b 2 c 2");
    assert_eq!(summary(&watcher.catch_up(client)), "set a");
    fails(client.run("COTERIE.WATCH now KEY c"), "NOPERM", "key");
    let logged = admin.run("ACL LOG 1").items()[0].items();
    assert_eq!([logged[3].text(), logged[7].text()], ["key", "c"]);

    block(&watcher, client, admin);
    run_all(admin, "ACL SETUSER ada resetkeys ~b*; SET a secret");
    let mut events = watcher
        .mirror
        .apply_reply(&client.read_raw().unwrap().1)
        .unwrap();
    events.extend(watcher.catch_up(client));
    assert_eq!(summary(&events), "set b, synced");
    watcher.compare(admin, "b*").unwrap();

    block(&watcher, client, admin);
    run_all(admin, "ACL SETUSER ada -coterie.watch; SET b secret");
    fails(client.read(), "NOPERM", "coterie.watch");
    // Another user can take the cursor over, and gets the keys that it lacks.
    watcher.assert_mirrors(admin, "*");
}
