//! Files, restarts and lost members let nobody in who should be refused.

use std::fs;

use coterie_harness::{Cluster, Detection, Link, Options, Program, Protocol, Server, Setup};
use coterie_harness::{api, wait_until};

fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback)
        .flag("partitions", "2")
        .flag("threads", "1")
}

fn admits(cluster: &Cluster, node: usize, words: &str) -> bool {
    cluster.client(node).run(&format!("AUTH {words}")).is_ok()
}

fn needs(server: &Server, password: &str) -> bool {
    let mut client = server.connect_as(Protocol::Resp2);
    client.run("SET anyone 1").is_error("NOAUTH") && client.call(&["AUTH", password]).is_ok()
}

#[test]
fn requirepass_holds_unless_the_default_user_has_other_passwords() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    let protected = || Options::new(Program::Subject).flag("requirepass", "secret");
    for (rules, password) in [
        ("shop on >word ~shop:* +@all", "secret"),
        ("default on nopass ~* +@all", "secret"),
        ("default on >other ~* +@all", "other"),
    ] {
        fs::write(&file, format!("user {rules}\n")).unwrap();
        let server = Server::start(protected().flag("aclfile", file.to_str().unwrap()));
        assert!(needs(&server, password), "{rules}");
        let mut client = server.connect_as(Protocol::Resp2);
        client.expect_ok(&format!("AUTH {password}"));
        client.expect_ok("ACL LOAD");
        assert!(needs(&server, password), "{rules}");
        let server = Server::start(protected().flag("user", rules));
        assert!(needs(&server, password), "{rules}");
    }
}

#[test]
fn an_aclfile_without_the_default_user_keeps_the_password_of_a_command() {
    let folder = tempfile::tempdir().unwrap();
    let [users, config] = ["users.acl", "coterie.toml"].map(|it| folder.path().join(it));
    fs::write(&users, "user shop on >word\n").unwrap();
    fs::write(&config, "").unwrap();
    let options = Options::new(Program::Subject).flag("aclfile", users.to_str().unwrap());
    let mut server = Server::start(options.flag("config", config.to_str().unwrap()));
    let mut client = server.connect();
    for (line, password) in [
        ("ACL SETUSER default >first", "first"),
        ("CONFIG SET requirepass second", "second"),
    ] {
        client.expect_ok(line);
        client.expect_ok("ACL LOAD");
        assert!(needs(&server, password), "{line}");
    }
    client.expect_ok("CONFIG REWRITE");
    server.kill();
    server.restart();
    assert!(needs(&server, "second"));
}

#[test]
fn a_cluster_of_one_keeps_its_metadata_and_hands_it_on() {
    let mut cluster = Cluster::start(setup(1).node_flag(0, "cluster-size", "1"));
    let mut client = cluster.client(0);
    let library = "#!lua name=app\nredis.register_function('one', function() return 1 end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", library]).text(), "app");
    client.expect_ok("CONFIG SET lua-time-limit 7000");
    client.expect_ok("ACL SETUSER app on >word ~* +@all");
    let check = |cluster: &Cluster, node| {
        let mut client = cluster.client(node);
        client.expect_ok("AUTH app word");
        let limit = client.run("CONFIG GET lua-time-limit");
        assert_eq!(limit.items()[1].text(), "7000");
        assert_eq!(client.run("FCALL one 0").integer(), Some(1));
    };
    cluster.kill(0);
    cluster.restart(0);
    check(&cluster, 0);
    let second = cluster.add();
    cluster.wait_until_settled(2);
    check(&cluster, second);
}

/// Restarts a node with these users, and waits until the cluster has its files. `CONFIG REWRITE` does, even without a file.
fn deploy(cluster: &mut Cluster, node: usize, users: &str) {
    let file = cluster.dir(node).with_extension("acl");
    fs::write(&file, users).unwrap();
    cluster.terminate(node);
    *cluster.setup_mut() = detecting().node_flag(node, "aclfile", file.to_str().unwrap());
    cluster.restart(node);
    wait_until("it is ready", || {
        let reason = cluster.cluster_info(node, "coterie_not_ready");
        reason.unwrap_or_default().is_empty()
    });
    assert!(cluster.client(node).run("CONFIG REWRITE").is_error("ERR"));
}

fn detecting() -> Setup {
    setup(3).detection(Detection::Moderate)
}

#[test]
fn files_revoke_access_while_a_member_is_dead() {
    const BEFORE: &str = "user paused off >word\nuser moved on >first\nuser raised on >word +echo\n\
        user late on >word\n";
    const GRANTED: &str = "user hired on >word\nuser paused on >word\nuser moved on >second\n\
        user raised on >word +echo +time\nuser late on >word\n";
    let mut cluster = Cluster::start(detecting());
    cluster.wait_for_log(0, &["3 nodes vote on the topology"]);
    for users in [BEFORE, GRANTED] {
        (0..3).for_each(|node| deploy(&mut cluster, node, users));
    }
    let logins = |cluster: &Cluster, node| {
        ["hired word", "paused word", "moved second"].map(|it| admits(cluster, node, it))
    };
    assert_eq!(logins(&cluster, 0), [true; 3]);

    cluster.kill(2);
    deploy(&mut cluster, 0, BEFORE);
    for node in 0..2 {
        assert_eq!(logins(&cluster, node)[..2], [false; 2], "{node}");
    }
    // One file with an earlier password or permission may be an old one.
    assert!(admits(&cluster, 0, "moved second"));
    deploy(&mut cluster, 1, BEFORE);
    wait_until("the rollback", || {
        (0..2).all(|node| logins(&cluster, node) == [false; 3])
    });
    let mut raised = cluster.client(0);
    raised.expect_ok("AUTH raised word");
    assert!(raised.run("TIME").is_error("NOPERM"));

    // Without a majority, the node applies the edit by itself.
    cluster.client(0).expect_ok("ACL SETUSER late +echo");
    (0..2).for_each(|node| cluster.kill(node));
    let file = cluster.dir(1).with_extension("acl");
    fs::write(file, BEFORE.replace("user late on >word\n", "")).unwrap();
    cluster.restart(1);
    assert!(!admits(&cluster, 1, "late word"));

    let file = cluster.dir(2).with_extension("acl");
    *cluster.setup_mut() = detecting().node_flag(2, "aclfile", file.to_str().unwrap());
    cluster.restart(2);
    wait_until("the returning member has caught up", || {
        logins(&cluster, 2) == [false; 3] && !admits(&cluster, 2, "late word")
    });
}

#[test]
fn a_node_without_a_majority_gives_a_deleted_user_only_eventually_consistent_data() {
    let (mut cluster, apis) = api::cluster(setup(3).flag("change-log-size", "64mb"));
    cluster.wait_for_log(0, &["3 nodes vote on the topology"]);
    cluster.set_policy("1", "consistency available");
    cluster.set_policy("2", "read_quorum one");
    cluster.wait_for_eventual_mode(true);
    let mut admin = cluster.client(0);
    admin.expect_ok("ACL SETUSER fired on >word ~* +@all");
    admin.expect_ok("COTERIE.CONSISTENCY WRITE all");
    admin.expect_ok("SET salary 90000");
    cluster.terminate(2);
    assert_eq!(admin.run("ACL DELUSER fired").integer(), Some(1));
    (0..2).for_each(|node| cluster.kill(node));
    cluster.restart(2);

    let login = |first: &str| {
        let mut client = cluster.client(2);
        client.expect_ok("AUTH fired word");
        client.expect_ok(first);
        client
    };
    const REFUSAL: &str = "CLUSTERDOWN No majority of the voting nodes confirms";
    for first in ["READONLY", "COTERIE.CONSISTENCY READ one", "SELECT 2"] {
        for line in ["GET salary", "KEYS *", "EVAL_RO return 0", "SYNC"] {
            let reply = login(first).run(line);
            assert!(reply.is_error(REFUSAL), "{first}, {line}: {reply}");
        }
    }
    for path in [
        "/api/v1/kv/salary?read=one",
        "/api/v1/watch?cursor=snapshot",
    ] {
        let response = apis[2].as_user("fired", "word").get(path);
        response.expect_error(503, REFUSAL);
    }

    let mut client = login("SELECT 1");
    client.expect_ok("SET key value");
    client.expect_ok("COTERIE.CONSISTENCY READ one");
    assert!(client.run("SYNC").is_error(REFUSAL));
    let script = "redis.call('SELECT', 0) return redis.call('GET', KEYS[1])";
    let reply = client.call(&["EVAL_RO", script, "1", "salary"]);
    assert!(reply.is_error(""), "{reply}");
    let lines = [
        &["MULTI"][..],
        &["SELECT", "0"],
        &["GET", "salary"],
        &["EXEC"],
    ];
    let replies = client.pipeline(&lines.map(<[&str]>::to_vec));
    assert!(replies[2].is_error(REFUSAL), "{replies:?}");
}
