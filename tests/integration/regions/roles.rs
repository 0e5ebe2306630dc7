//! Links and changes of roles: their refusals, the metadata that follows, and interruptions.

use std::os::unix::fs::PermissionsExt;
use std::{fs, thread};

use coterie::{CallError, Commands, Node};
use coterie_grpc::{CoterieClient, PutRequest, message};
use coterie_harness::{
    Authority, Cluster, Connection, Reply, api, encode_command, free_port, wait_until,
};

use super::{
    address, assert_same, caught_up, client, encrypted, follow, setup, side, status, wait_for_error,
};
use crate::cluster::two_phase::pause;

const LIBRARY: &str = "#!lua name=shop\nredis.register_function{function_name='price', \
                       callback=function() return 7 end, flags={'no-writes'}}";

#[track_caller]
fn assert_refused(client: &mut Connection, line: &str, reason: &str) {
    let reply = client.run(line);
    assert!(
        reply.is_error("") && reply.text().contains(reason),
        "{line}: {reply}"
    );
}

/// The same for a command of `coterie-ctl`.
#[track_caller]
fn assert_fails(side: &Cluster, words: &[&str], reason: &str) {
    let output = side.ctl(0, words);
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && message.contains(reason),
        "{words:?}: {output:?}"
    );
}

fn following(primary: &Cluster) -> String {
    format!(
        "COTERIE.REGION FOLLOW 127.0.0.1 {}",
        primary.address(0).port()
    )
}

#[test]
fn a_standby_has_the_metadata_of_its_primary_and_refuses_changes() {
    let (mut primary, (mut standby, apis)) = (side(1), api::cluster(setup(1)));
    let (mut there, mut here) = (client(&primary), client(&standby));
    here.expect_ok("SET own 1");
    assert_fails(
        &standby,
        &["region", "follow", &address(&primary)],
        "has keys or functions",
    );
    let nobody = format!("127.0.0.1 {}", free_port());
    for (line, reason) in [
        (&*following(&standby), "this cluster itself"),
        (&format!("COTERIE.REGION FOLLOW {nobody}"), "can't connect"),
        (
            &(following(&primary) + " AUTH coterie-region guess"),
            "rejected authentication",
        ),
        ("COTERIE.REGION FOLLOW 127.0.0.1 0", "Invalid host or port"),
        ("COTERIE.REGION PEER 1 nonsense", "malformed"),
        ("COTERIE.REGION PROMOTE", "not linked"),
        ("COTERIE.WAITREGION 0", "not linked"),
    ] {
        assert_refused(&mut here, line, reason);
    }
    assert_eq!(status(&primary, "role"), "none");
    here.expect_ok("FLUSHALL");
    here.expect_ok("ACL SETUSER local on");
    there.expect_ok("ACL SETROLE listing ~l* +lrange");
    there.expect_ok("ACL SETUSER reader on >word ~a* +get (~b* +@read) role=listing");
    assert_refused(
        &mut here,
        &(following(&primary) + " AUTH reader word"),
        "NOPERM",
    );
    there.expect_ok("SET a 1");
    follow(&standby, &primary);
    here.expect_ok(&following(&primary));
    assert_fails(
        &primary,
        &["region", "follow", &address(&standby)],
        "no chain or circle",
    );
    assert_eq!(here.run("ROLE").items()[0].text(), "master");
    apis[0]
        .put("/api/v1/kv/a", r#"{"value":"2"}"#)
        .expect_error(503, "accepts no writes");
    let refusal = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let endpoint = tonic::transport::Endpoint::from_shared(apis[0].url()).unwrap();
        let mut client = CoterieClient::new(endpoint.connect_lazy());
        client
            .put(message!(PutRequest { key: "a".into() }))
            .await
            .unwrap_err()
    });
    assert_eq!(refusal.code(), tonic::Code::Unavailable);
    assert!(refusal.message().contains("accepts no writes"), "{refusal}");
    assert_refused(
        &mut here,
        &format!("REPLICAOF {nobody}"),
        "linked to another region",
    );
    for line in [
        "SET a 2",
        "FLUSHALL",
        "BLPOP list 0",
        "EVAL \"return redis.call('DEL', 'a')\" 1 a",
        "FUNCTION FLUSH",
        "ITEM.FUNCTION SET own \"return 1\"",
        "ACL SETUSER other",
        "CONFIG SET requirepass other",
        "COTERIE.POLICY SET 0 replicas 1",
        "COTERIE.BACKUP LOAD file",
    ] {
        assert_refused(&mut here, line, "READONLY");
    }

    there.call(&["FUNCTION", "LOAD", LIBRARY]);
    there.expect_ok("ITEM.FUNCTION SET total \"return 1\"");
    there.expect_ok("CONFIG SET region-max-lag-ms 1");
    wait_until("the functions arrive", || {
        here.run("ITEM.FUNCTION GET total") != Reply::Null
    });
    wait_until("the primary knows the lag", || {
        status(&primary, "lag-ms") != "(nil)"
    });
    standby.terminate(0);
    wait_until("the lag stops writes", || {
        there.run("SET b 1").is_error("NOREPLICAS")
    });
    there.expect_ok("CONFIG SET region-max-lag-ms 0");
    there.expect_ok("SET unsent 1");
    assert_eq!(there.run("COTERIE.WAITREGION 10").text(), "0");

    let users = there.run("ACL LIST");
    primary.kill(0);
    standby.restart(0);
    let mut here = client(&standby);
    assert_eq!(here.run("ACL LIST"), users);
    assert_eq!(here.run("FCALL_RO price 0").text(), "7");
    assert_refused(&mut here, "COTERIE.REGION SWITCHOVER", "can't connect");
    assert_refused(&mut here, "SET a 2", "READONLY");
    here.expect_ok("CONFIG SET region-max-lag-ms 1");
    here.expect_ok("COTERIE.REGION PROMOTE");
    here.expect_ok("COTERIE.REGION PROMOTE");
    assert_eq!(status(&standby, "generation"), "2");
    assert_ne!(status(&standby, "missing-ms"), "(nil)");
    assert_eq!(here.run("INCR a").text(), "2");
    standby.kill(0);
    standby.restart(0);
    assert_eq!(client(&standby).run("ACL LIST"), users);
}

#[test]
fn a_script_is_undone_if_its_side_is_fenced_between_its_writes() {
    let (primary, standby) = (
        Cluster::start(setup(1).flag("lua-time-limit", "600000")),
        side(1),
    );
    follow(&standby, &primary);
    let script = "redis.call('SET', 'a', 1) redis.log(redis.LOG_WARNING, 'halfway') \
                  while true do redis.call('DEL', 'b') end";
    let mut writer = client(&primary);
    writer
        .send(&encode_command(&["EVAL", script, "0"]))
        .unwrap();
    primary.wait_for_log(0, &["halfway"]);
    standby.operate(0, &["region", "promote"]);
    assert!(writer.read().is_error("READONLY"));
    assert_eq!(writer.run("GET a"), Reply::Null);
}

#[test]
fn a_standby_without_a_complete_copy_is_not_promoted() {
    let primary = Cluster::start(setup(1).flag("rename-command", "coterie.regionlink ''"));
    let standby = side(1);
    let (mut there, mut here) = (client(&primary), client(&standby));
    there.expect_ok("CONFIG SET tls-replication yes");
    assert_refused(
        &mut here,
        &following(&primary),
        "'tls-replication' must be the same",
    );
    there.expect_ok("CONFIG SET tls-replication no");
    here.expect_ok(&following(&primary));
    for word in ["promote", "switchover", "unlink"] {
        assert_fails(&standby, &["region", word], "incomplete");
    }
    for line in ["COTERIE.BACKUP SNAPSHOT 0", "SYNC"] {
        assert_refused(&mut here, line, "LOADING");
    }
    assert_eq!(standby.ctl(0, &["region", "status"]).status.code(), Some(3));
    there.expect_ok("SET a 1");
    standby.operate(0, &["region", "unlink", "--force"]);
    assert_eq!(here.run("INCR a").text(), "1");
    assert_eq!(status(&primary, "role"), "none");
}

#[test]
fn a_first_copy_goes_on_after_a_refused_promotion() {
    let (primary, standby) = (side(1), Cluster::start(setup(1).flag("maxmemory", "2mb")));
    let (mut there, mut here) = (client(&primary), client(&standby));
    for number in 0..80 {
        there.run(&format!("SETRANGE key:{number} 100000 x"));
    }
    here.expect_ok(&following(&primary));
    wait_for_error(&standby, "OOM");
    for word in ["promote", "switchover"] {
        assert_fails(&standby, &["region", word], "incomplete");
    }
    there.expect_ok("SET later 1");
    here.expect_ok("CONFIG SET maxmemory 0");
    follow(&standby, &primary);
    standby.operate(0, &["region", "promote"]);
    assert_same(&primary, &standby);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_standby_refuses_writes_until_it_is_promoted() {
    let primary = Cluster::start(setup(1).flag("partitions", "256"));
    client(&primary).expect_ok("SET a 1");
    let node = Node::builder()
        .ephemeral()
        .address(([127, 0, 0, 1], free_port()).into());
    let (node, line) = (node.start().unwrap(), following(&primary));
    let (database, words) = (node.database(0), Vec::from_iter(line.split(' ')));
    database.command(&words[..]).await.unwrap();
    caught_up(&primary);
    let refusal = database.set("a", "5").await.unwrap_err();
    assert!(
        matches!(&refusal, CallError::Command(text) if text.starts_with("READONLY")),
        "{refusal}"
    );
    assert_eq!(database.get("a").await.unwrap(), Some(b"1".to_vec()));
    database
        .command(&["COTERIE.REGION", "PROMOTE"])
        .await
        .unwrap();
    assert_eq!(database.increment("a", 1).await.unwrap(), 2);
    node.stop().await.unwrap();
}

/// Increments a counter until the side refuses that. Returns the last acknowledged value.
fn count_until_sealed(mut client: Connection, database: usize) -> String {
    client.expect_ok(&format!("SELECT {database}"));
    let mut last = Reply::Null;
    loop {
        match client.run("INCR counter") {
            Reply::Integer(value) => last = Reply::Integer(value),
            refusal if refusal.is_error("READONLY") => return last.text(),
            other => panic!("{other}"),
        }
    }
}

/// Runs transactions over all partitions until one is refused. Returns the number of the others.
fn transact_until_sealed(mut client: Connection) -> usize {
    let lines = [
        "MULTI",
        "INCR n{a}",
        "INCR n{b}",
        "INCR n{c}",
        "INCR n{d}",
        "EXEC",
    ];
    let commands = lines.map(|line| Vec::from_iter(line.split(' ')));
    let outcomes = std::iter::repeat_with(|| client.pipeline(&commands).pop().unwrap());
    outcomes
        .take_while(|it| !it.is_error("READONLY") && !it.is_error("EXECABORT"))
        .count()
}

/// Changes a policy until the side refuses that. Returns the durabilities that it may have afterwards.
fn set_policies_until_sealed(mut client: Connection) -> [&'static str; 2] {
    let mut words = ["default", "always", "everysec", "os"];
    loop {
        match client.run(&format!("COTERIE.POLICY SET 9 durability {}", words[1])) {
            Reply::Integer(_) => words.rotate_left(1),
            refusal if refusal.is_error("READONLY") => return [words[0]; 2],
            unknown if unknown.is_error("NOQUORUM") => return [words[0], words[1]],
            other => panic!("{other}"),
        }
    }
}

/// Leaves a sharded primary sealed, by a crash of the standby's node that runs the switchover.
fn interrupt_switchover(east: &Cluster, west: &mut Cluster) {
    let mut at_east = client(east);
    // The seal waits for a prepared transaction, so the switchover is held up until its node is killed.
    let (mut writer, pausing) = pause(east, "PREPARED", &["SET a 1", "SET b 1"]);
    let mut operator = west.client(1);
    operator
        .send(&encode_command(&["COTERIE.REGION", "SWITCHOVER"]))
        .unwrap();
    wait_until("the primary is sealed", || status(east, "role") == "sealed");
    west.kill(1);
    drop(pausing);
    // It commits only if its decision comes before the seal of that partition.
    let outcome = writer.read();
    let written = if outcome.is_error("READONLY") {
        "0"
    } else {
        "2"
    };
    assert_eq!(at_east.run("EXISTS a b").text(), written, "{outcome}");
    assert_refused(&mut at_east, "SET c 1", "READONLY");
    assert_refused(&mut at_east, "COTERIE.REGION UNLINK", "may be the primary");
    assert_eq!(east.ctl(0, &["region", "status"]).status.code(), Some(2));
    west.restart(1);
    west.wait_until_settled(2);
}

#[test]
fn clusters_with_tls_finish_an_interrupted_switchover_when_it_is_repeated() {
    let (authority, ports) = (Authority::new("ours"), [(); 4].map(|()| free_port()));
    let identity = authority.issue("node");
    let east = Cluster::start(encrypted(&identity, &ports[..2]).sharded());
    let mut west = Cluster::start(encrypted(&identity, &ports[2..]));
    client(&east).expect_ok("MSET c 0 d 0");
    west.operate(0, &["region", "follow", &format!("localhost:{}", ports[1])]);
    // The file with the link's secret, as an earlier version has left it.
    let log = |side: &Cluster| side.dir(1).join("topology/log");
    fs::set_permissions(log(&west), fs::Permissions::from_mode(0o644)).unwrap();
    interrupt_switchover(&east, &mut west);
    for path in [log(&west), log(&east), east.dir(1).join("topology/known")] {
        assert_eq!(
            fs::metadata(path).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
    west.operate(0, &["region", "switchover"]);
    assert_eq!(west.client(1).run("APPEND c 1"), Reply::Integer(2));
    // The reversed link depends on the TLS ports that the nodes have announced.
    caught_up(&west);
    assert_eq!(
        [status(&east, "role"), status(&east, "unsent-writes")],
        ["standby", "(nil)"]
    );
    assert_same(&west, &east);

    let operator = west.client(1);
    let operator = thread::spawn(move || set_policies_until_sealed(operator));
    east.operate(0, &["region", "switchover"]);
    let (possible, policy) = (
        operator.join().unwrap(),
        client(&east).run("COTERIE.POLICY GET 9"),
    );
    assert!(
        policy
            .items()
            .iter()
            .any(|it| possible.contains(&it.text().as_str())),
        "{possible:?}"
    );
}

#[test]
fn a_switchover_of_clusters_loses_nothing_and_survives_an_interruption() {
    let (mut east, mut west) = (Cluster::start(setup(2).sharded()), side(2));
    east.set_policy("1", "consistency available");
    east.wait_for_eventual_mode(true);
    follow(&west, &east);
    let mut at_east = client(&east);
    assert_eq!(
        west.client(1).run("COTERIE.POLICY GET 1"),
        at_east.run("COTERIE.POLICY GET 1")
    );

    interrupt_switchover(&east, &mut west);
    west.operate(0, &["region", "switchover", "--abort"]);
    wait_until("the primary is open", || status(&east, "role") == "primary");

    let blocked = [
        &["BLPOP", "x", "0"][..],
        &["BLPOP", "x", "y", "z", "w", "0"],
    ]
    .map(|words| {
        let mut client = client(&east);
        client.send(&encode_command(words)).unwrap();
        client
    });
    wait_until("both are blocked", || {
        at_east.run("CLIENT LIST").text().matches("flags=b").count() == 2
    });
    at_east.expect_ok("ACL SETUSER latest on");
    at_east.call(&["FUNCTION", "LOAD", LIBRARY]);
    let writers = [0, 1].map(|number| {
        let client = east.client(number);
        thread::spawn(move || count_until_sealed(client, number))
    });
    let transactor = client(&east);
    let transactor = thread::spawn(move || transact_until_sealed(transactor));
    west.operate(1, &["region", "switchover"]);
    let (mut at_west, count) = (west.client(1), transactor.join().unwrap());
    for key in ["a", "b", "c", "d"] {
        assert_eq!(
            at_west.run(&format!("INCRBY n{{{key}}} 0")).text(),
            count.to_string()
        );
    }
    at_west.expect_ok("COTERIE.REGION SWITCHOVER");
    at_west.expect_ok("COTERIE.CONSISTENCY READ all WRITE all");
    for (database, writer) in writers.into_iter().enumerate() {
        at_west.expect_ok(&format!("SELECT {database}"));
        assert_eq!(at_west.run("GET counter").text(), writer.join().unwrap());
        at_west.expect_ok("SET reversed 1");
    }
    for mut client in blocked {
        assert!(client.read().is_error("READONLY"));
    }
    assert_ne!(at_west.run("ACL GETUSER latest"), Reply::Null);
    assert_eq!(at_west.run("FCALL_RO price 0").text(), "7");
    caught_up(&west);
    assert_eq!(
        [status(&east, "role"), status(&east, "generation")],
        ["standby", "2"]
    );
    assert_same(&west, &east);
    let has_copied = |side: &Cluster| (side.log(0) + &side.log(1)).contains("copying partitions");
    assert!(has_copied(&west) && !has_copied(&east));

    // Of two nodes, only the first votes.
    east.kill(0);
    wait_until("the primary distrusts the remaining node", || {
        status(&west, "error").contains("majority")
    });
}

#[test]
fn a_promotion_beside_a_live_primary_loses_no_write() {
    let (primary, standby) = (side(1), side(1));
    follow(&standby, &primary);
    let mut writer = client(&primary);
    writer.run("INCR counter");
    let counting = thread::spawn(move || count_until_sealed(writer, 0));
    wait_until("the writes flow", || {
        client(&standby).run("STRLEN counter").integer() > Some(2)
    });
    standby.operate(0, &["region", "promote"]);
    assert_eq!(
        client(&standby).run("GET counter").text(),
        counting.join().unwrap()
    );
}

#[test]
fn only_one_side_grants_a_lock_if_the_lag_is_limited() {
    let [primary, standby] =
        [(); 2].map(|()| Cluster::start(setup(1).flag("region-max-lag-ms", "5000")));
    follow(&standby, &primary);
    wait_until("the limit applies", || {
        status(&primary, "lag-ms") != "(nil)"
    });
    // Freezing one side after the other stands for a cut link.
    primary.stop(0);
    standby.operate(0, &["region", "promote"]);
    client(&standby).expect_ok("SET lock new NX");
    standby.stop(0);
    primary.cont(0);
    let late = client(&primary).run("SET lock old NX");
    assert!(late.is_error(""), "{late}");
}
