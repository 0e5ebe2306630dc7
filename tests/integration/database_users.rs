//! Users that are limited to databases reach no other, at any port. `tests/scripts/valkey/acl_databases.txt` has the rules.

use coterie_client::{Client, Commands as _};
use coterie_grpc::{CoterieClient, GetRequest, WatchRequest, message};
use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Reply, Server, Setup, api, site, wait_until,
};
use serde_json::json;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

const REFUSAL: &str = "No permissions to access database";

/// Stores a key in the databases 0 to 2, and creates a user who may do anything in database 1.
fn prepare(admin: &mut Connection) {
    admin.expect_ok("ACL SETUSER ada on >word ~* &* +@all db=1");
    for (database, value) in [(2, "foreign"), (1, "own"), (0, "foreign")] {
        admin.expect_ok(&format!("SELECT {database}"));
        admin.expect_ok(&format!("SET k {value}"));
    }
}

fn log_in(mut client: Connection) -> Connection {
    client.expect_ok("AUTH ada word");
    client
}

#[track_caller]
fn assert_refused(client: &mut Connection, lines: &str) {
    for line in lines.split("; ") {
        let reply = client.run(line);
        assert!(reply.to_string().contains(REFUSAL), "{line}: {reply}");
    }
}

#[test]
fn what_shows_or_replaces_all_data_needs_all_databases() {
    let server = Server::subject();
    prepare(&mut server.connect());
    let mut ada = log_in(server.connect());
    ada.expect_ok("SELECT 1");
    assert_refused(
        &mut ada,
        "FLUSHALL; MONITOR; SLOWLOG GET; COMMANDLOG GET 1 slow; HOTKEYS GET; DEBUG DIGEST; SYNC; PSYNC ? -1; \
         REPLICAOF NO ONE; SLAVEOF NO ONE; COTERIE.POLICY SET 2 replicas 1; COTERIE.POLICY SET DEFAULT replicas 1; \
         COTERIE.BACKUP SNAPSHOT 0; COTERIE.BACKUP BASE 0; COTERIE.BACKUP LOG 0 1 x; COTERIE.BACKUP DIGEST 0; \
         COTERIE.BACKUP INDEXES; COTERIE.BACKUP METADATA 0; COTERIE.BACKUP LOAD x; COTERIE.REGION FOLLOW x x; \
         COTERIE.REGION PROMOTE; COTERIE.REGION UNLINK; COTERIE.NODE RECOVER; \
         COPY k c REPLACE DB 2; COPY k c DB 1 DB 2; COPY k c db +2",
    );
    let allowed = ada.run("COTERIE.POLICY SET 1 replicas 1");
    assert!(allowed.integer().is_some(), "{allowed}");
}

#[test]
fn the_selected_database_is_checked_even_if_no_key_is_named() {
    let server = Server::start(Options::new(Program::Subject).flag("change-log-size", "1mb"));
    let mut admin = server.connect();
    prepare(&mut admin);
    admin.expect_ok("FT.CREATE index SCHEMA f TEXT");
    let mut ada = log_in(server.connect());
    assert_refused(
        &mut ada,
        "MOVE k 1; COPY k c DB 1; MIGRATE '' 0 '' 0 1 KEYS k; CLUSTER GETKEYSINSLOT 7629 1; CLUSTER COUNTKEYSINSLOT 7629; \
         CLUSTER SLOT-STATS ORDERBY key-count; FT._LIST; FT.SEARCH index *; FT.INFO index; FT.CURSOR READ index 1; \
         FT.DICTDUMP words; FT.DROPINDEX index DD; TS.QUERYINDEX a=b; TS.MRANGE - + FILTER a=b; \
         COTERIE.WATCH snapshot; FCALL f 0; ITEM.CALL k f",
    );
    ada.expect_ok("SELECT 1");
    assert_eq!(ada.run("FT._LIST").items(), []);
    let page = ada.run("COTERIE.WATCH now");
    assert!(!page.is_error(""), "{page}");
}

#[test]
fn a_selector_for_other_databases_adds_no_keys() {
    let server = Server::start(Options::new(Program::Subject).flag("change-log-size", "1mb"));
    let mut admin = server.connect();
    admin.expect_ok("ACL SETUSER ada on >word ~own:* +@all (~* +@all db=1)");
    admin.expect_ok("FT.CREATE index SCHEMA f TEXT");
    let mut ada = log_in(server.connect());
    for line in [
        "FT.SEARCH index *",
        "COTERIE.WATCH now KEY k",
        "COTERIE.BACKUP SNAPSHOT 0",
        "SYNC",
        "MOVE k 1",
    ] {
        assert!(ada.run(line).is_error("NOPERM"), "{line}");
    }
}

#[test]
fn refusals_are_logged_and_counted() {
    let server = Server::subject();
    let mut admin = server.connect();
    prepare(&mut admin);
    admin.expect_ok("ACL SETUSER ada -get");
    let mut ada = log_in(server.connect());
    assert_refused(&mut ada, "GET k; SELECT 2");
    ada.expect_ok("SELECT 1");
    assert!(ada.run("GET k").is_error("NOPERM User ada"));
    assert_refused(&mut ada, "EVAL \"redis.call('SELECT', 2)\" 0");
    let told = |entry: &Reply| [3, 5, 7].map(|it| entry.items()[it].text()).join(" ");
    assert_eq!(
        Vec::from_iter(admin.run("ACL LOG").items().iter().map(told)),
        [
            "database lua 2",
            "command toplevel get",
            "database toplevel 2",
            "database toplevel get"
        ]
    );
    assert_eq!(admin.info("acl_access_denied_db"), 3);
    assert_eq!(admin.info("acl_access_denied_cmd"), 1);
    assert_eq!(
        admin.run("ACL LIST").items()[0]
            .text()
            .split_once(" ~* ")
            .unwrap()
            .1,
        "&* db=1 +@all -get"
    );
}

#[test]
fn the_node_that_runs_a_forwarded_script_keeps_the_limit() {
    for layout in ["single", "sharded"] {
        let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", layout));
        prepare(&mut cluster.client(0));
        let library = "#!lua name=l\nredis.register_function('f', function(k) redis.call('SELECT', 2) return redis.call('GET', k[1]) end)";
        assert_eq!(
            cluster
                .client(0)
                .call(&["FUNCTION", "LOAD", library])
                .text(),
            "l"
        );
        let script = "EVAL \"redis.call('SELECT', 2) return redis.call('GET', KEYS[1])\"";
        for node in 0..3 {
            let mut ada = log_in(cluster.client(node));
            assert_refused(&mut ada, "GET k; SELECT 2");
            ada.expect_ok("SELECT 1");
            assert_eq!(ada.run("GET k").text(), "own");
            for call in [
                format!("{script} 1 k"),
                format!("{script} 4 k a b c"),
                "FCALL f 1 k".to_owned(),
            ] {
                assert_refused(&mut ada, &call);
                ada.expect_ok("MULTI");
                ada.run("GET other");
                ada.run(&call);
                assert_refused(&mut ada, "EXEC");
            }
        }
    }
}

#[tokio::test]
async fn the_native_client_keeps_the_limit() {
    let server = Server::subject();
    prepare(&mut server.connect());
    let options = crate::native_users::at(server.port()).user("ada", "word");
    let client = Client::connect(options).await.unwrap();
    for database in [0, 2] {
        let refused = client.database(database).command(&["GET", "k"]).await;
        assert!(refused.unwrap_err().to_string().contains(REFUSAL));
    }
    client.database(1).command(&["GET", "k"]).await.unwrap();
}

#[test]
fn the_http_api_keeps_the_limit() {
    let (server, api) = api::server(&[("change-log-size", "1mb")]);
    let mut admin = server.connect();
    prepare(&mut admin);
    let ada = api.as_user("ada", "word");
    for query in ["", "?db=0", "?db=2"] {
        for path in [
            "api/v1/kv/k",
            "api/v1/watch",
            "items/k",
            "indexes/i",
            "api/v1/keys",
        ] {
            (ada.get(&format!("/{path}{query}"))).expect_error(403, REFUSAL);
        }
        let answer = ada.post(&format!("/{query}"), r#"["GET","k"]"#);
        assert!(answer.text().contains(REFUSAL), "{answer:?}");
    }
    assert!(ada.get("/api/v1/kv/k?db=1").text().contains("own"));

    let mut stream = ada.connect();
    stream.send(&ada.encode("GET", "/api/v1/watch?db=1", b""));
    assert_eq!(stream.read().status, 200);
    for line in ["ACL SETUSER ada db=2", "SELECT 1", "SET k foreign"] {
        admin.expect_ok(line);
    }
    let mut sent = String::new();
    wait_until("the watch ends", || {
        let chunk = stream.read_chunk();
        sent += &chunk;
        chunk.is_empty()
    });
    assert!(
        sent.contains(REFUSAL) && !sent.contains("foreign"),
        "{sent}"
    );
}

#[tokio::test]
async fn grpc_keeps_the_limit() {
    fn signed<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        let token = "Bearer ada:word".parse().unwrap();
        request.metadata_mut().insert("authorization", token);
        request
    }
    let (server, api) = api::server(&[("change-log-size", "1mb")]);
    prepare(&mut server.connect());
    let mut grpc = CoterieClient::new(Endpoint::from_shared(api.url()).unwrap().connect_lazy());
    let get = |db| {
        signed(message!(GetRequest {
            key: "k".into(),
            options: Some(message!(coterie_grpc::Options { db: db }))
        }))
    };
    for database in [0, 2] {
        let watch = signed(message!(WatchRequest { db: database }));
        for status in [
            grpc.get(get(database)).await.unwrap_err(),
            grpc.watch(watch).await.unwrap_err(),
        ] {
            assert!(
                status.code() == Code::PermissionDenied && status.message().contains(REFUSAL),
                "{status:?}"
            );
        }
    }
    assert_eq!(grpc.get(get(1)).await.unwrap().into_inner().value, "own");
}

#[test]
fn the_console_keeps_the_limit() {
    let (server, site) = site::server(&[]);
    prepare(&mut server.connect());
    let ada = site.as_user("ada", "word");
    // The key and the command `GET k` are in Base64.
    let run = |db: u32| {
        ada.post(
            "/api/commands",
            &json!({"db": db, "commands": [["R0VU", "aw=="]]}),
        )
    };
    for db in [0, 2] {
        for path in [
            format!("/api/keys?db={db}"),
            format!("/api/value?id=aw&db={db}"),
        ] {
            assert_eq!(ada.get(&path).status, 403, "{path}");
        }
        assert!(run(db).body.contains(REFUSAL));
    }
    assert!(run(1).body.contains("own") && ada.text("/api/value?id=aw&db=1").contains("own"));
    assert_eq!(ada.get("/api/slow-log").status, 403);
    let denied = ada.json("/api/session")["deniedCommands"].to_string();
    assert!(denied.contains("\"flushall\"") && !denied.contains("\"get\""));
    let everywhere = ada.post("/api/node-command", &json!({"command": ["SLOWLOG", "GET"]}));
    assert_eq!(everywhere.status, 403);
}

#[test]
fn a_new_cluster_starts_with_such_users_in_its_files() {
    let setup = Setup::new(2, Link::Loopback).flag("user", "ada on >word ~* +@all db=1");
    assert_refused(&mut log_in(Cluster::start(setup).client(1)), "GET k");
}
