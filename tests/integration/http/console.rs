//! The routes by which the console runs commands, and their guards.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_harness::site::{Answer, Site, cluster, server};
use coterie_harness::{Cluster, free_port, wait_until};
use serde_json::{Value, json};

use crate::regions::{follow, setup};

const WRITES: (&str, &str) = ("console-writes", "yes");
const PATHS: (&str, &str) = ("api-path-commands", "yes");

fn commands(lines: &[&str]) -> Value {
    let encode =
        |line: &&str| Value::from_iter(line.split(' ').map(|it| BASE64_STANDARD.encode(it)));
    json!({ "commands": Value::from_iter(lines.iter().map(encode)) })
}

fn run(site: &Site, lines: &[&str]) -> Answer {
    site.post("/api/commands", &commands(lines))
}

fn on_nodes(site: &Site, line: &str) -> Answer {
    site.post(
        "/api/node-command",
        &json!({ "command": Value::from_iter(line.split(' ')) }),
    )
}

fn parsed(answer: Answer) -> Value {
    serde_json::from_str(&answer.body).expect(&answer.body)
}

fn decoded(base64: &Value) -> String {
    String::from_utf8(BASE64_STANDARD.decode(base64.as_str().unwrap()).unwrap()).unwrap()
}

/// Returns the response of the HTTP API.
fn tried(site: &Site, method: &str, target: &str) -> String {
    let answer = site.post("/api/try", &json!({ "method": method, "target": target }));
    decoded(&parsed(answer)["response"])
}

#[test]
fn a_user_learns_its_permissions_without_refusals() {
    let (server, site) = server(&[WRITES, ("databases", "3")]);
    let mut client = server.connect();
    client.expect_ok("ACL SETUSER tenant on >word ~own +get +set +select|2");
    let tenant = site.as_user("tenant", "word");
    let asked = commands(&["SET own 1", "GET other", "DEL own", "UNKNOWN", "GET"]);
    let answer = parsed(tenant.post("/api/permitted", &asked));
    assert_eq!(answer, json!([true, false, false, false, false]));
    assert_eq!(tenant.json("/api/session")["deniedDatabases"], json!([1]));
    assert_eq!(site.json("/api/session")["deniedDatabases"], json!([]));
    assert_eq!(run(&site, &["EXISTS own", "ACL LOG"]).body, ":0\r\n*0\r\n");
}

#[test]
fn it_only_reads_until_writes_are_turned_on() {
    let (server, site) = server(&[PATHS]);
    let mut client = server.connect();
    client.expect_ok("SET key 1");
    assert_eq!(
        run(&site, &["GET key", "GET none"]).body,
        "$1\r\n1\r\n_\r\n"
    );
    let refused = "DEL key,GETEX key PX 1,FLUSHALL,KEYS *,EVAL_RO return 0,FCALL_RO f 0,PUBLISH a b,SUBSCRIBE a,TOUCH key,\
        CONFIG SET console-writes yes,CONFIG GET requirepass,ACL LIST,SHUTDOWN,FT.CREATE i SCHEMA a TAG,FT.DROPINDEX i,\
        FT.ALIASDEL a,FT.CONFIG SET TIMEOUT 1,FT.AGGREGATE i * WITHCURSOR,\
        SLOWLOG RESET,CLIENT PAUSE 1,HOTKEYS START METRICS 1 CPU";
    for line in refused.split(',') {
        let answer = run(&site, &["GET key", line]);
        assert_eq!(answer.status, 403, "{line}");
        let response = tried(&site, "POST", &format!("/{}", line.replace(' ', "/")));
        assert!(response.contains("console is read-only"), "{response}");
    }
    for line in ["COTERIE.NODE RESTART", "CLIENT KILL TYPE normal"] {
        assert_eq!(on_nodes(&site, line).status, 403, "{line}");
    }
    assert_eq!(on_nodes(&site, "DEL key").status, 400);
    client.expect_ok("CONFIG SET console-writes yes");
    assert_eq!(run(&site, &["INCR key"]).body, ":2\r\n");
    assert!(tried(&site, "POST", "/incr/key").ends_with(r#"{"result":3}"#));
}

#[test]
fn it_stays_the_user_who_logged_in() {
    let (server, site) = server(&[WRITES, PATHS]);
    let mut client = server.connect();
    client.expect_ok("ACL SETUSER app on >word ~own +@read +@write +auth +reset +hello");
    let app = site.as_user("app", "word");
    for line in ["AUTH default any", "HELLO 3 AUTH default any", "RESET"] {
        run(&app, &[line, "SET other 1"]);
    }
    assert!(tried(&app, "POST", "/set/other/1?_token=default:any").contains("NOPERM"));
    assert_eq!(on_nodes(&app, "CLIENT LIST").status, 403);
    assert_eq!(app.get("/api/graphs?span=day").status, 403);
    for (name, value) in [("db", json!(1)), ("isAtomic", json!(true))] {
        let mut body = commands(&["SET own 1"]);
        body[name] = value;
        assert_eq!(app.post("/api/commands", &body).status, 403, "{name}");
    }
    assert_eq!(client.run("DBSIZE").integer(), Some(0));
    assert_eq!(run(&app, &["SET own 1"]).body, "+OK\r\n");
    assert_eq!(run(&site.as_user("app", "wrong"), &["PING"]).status, 401);
    assert_eq!(run(&site.named("foreign.test"), &["PING"]).status, 403);
}

#[test]
fn other_sites_can_only_link_to_it() {
    let (_server, site) = server(&[WRITES]);
    let body = commands(&["INCR key"]).to_string();
    let send = |headers: &[&str]| site.send("POST", "/api/commands", headers, &body);
    let (json, link) = ("Content-Type: application/json", "Sec-Fetch-Dest: document");
    for header in [
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-site",
        "Origin: http://127.0.0.1:1",
        "Origin: null",
    ] {
        assert_eq!(send(&[json, link, header]).status, 403, "{header}");
    }
    assert_eq!(send(&["Content-Type: text/plain"]).status, 415);
    let own = format!("Origin: http://127.0.0.1:{}", site.port);
    assert_eq!(send(&[json, &own]).body, ":1\r\n");
    let open = |kind| {
        site.send("GET", "/", &["Sec-Fetch-Site: cross-site", kind], "")
            .status
    };
    assert_eq!([open(link), open("Sec-Fetch-Dest: iframe")], [200, 403]);
}

#[test]
fn malformed_and_oversized_requests_are_refused() {
    let (_server, site) = server(&[WRITES]);
    for list in [json!([]), json!([[]]), json!([["?"]])] {
        let answer = site.post("/api/commands", &json!({ "commands": list }));
        assert_eq!(answer.status, 400, "{list}");
    }
    assert_eq!(run(&site, &["PING"; 2001]).status, 400);
    assert!(
        run(&site, &["SETRANGE key 17000000 x", "GET key"])
            .body
            .contains("16 MiB")
    );
    for (name, value) in [
        ("method", json!("GET /")),
        ("target", json!("/ping HTTP/1.1\r\n")),
        ("target", json!("http://localhost/ping")),
        ("headers", json!({ "Accept": "a\r\nb: c" })),
        ("headers", json!({ "content-LENGTH": "0" })),
    ] {
        let mut body = json!({ "method": "GET", "target": "/ping" });
        body[name] = value;
        assert_eq!(site.post("/api/try", &body).status, 400, "{body}");
    }
}

#[test]
fn a_blocked_command_ends_with_its_request() {
    let (server, site) = server(&[WRITES]);
    assert_eq!(run(&site, &["BLPOP list 0"]).status, 504);
    let mut client = server.connect();
    wait_until("nobody waits", || client.info("blocked_clients") == 0);
    client.run("RPUSH list kept");
    assert_eq!(client.run("LPOP list").text(), "kept");
}

#[test]
fn one_node_reports_the_clients_and_graphs_of_all() {
    let (cluster, sites) = cluster("auto", 4);
    let (mut client, id) = (cluster.client(2), cluster.node_id(2));
    client.expect_ok("CLIENT SETNAME distant");
    let answers = parsed(on_nodes(&sites[0], "CLIENT LIST"));
    assert_eq!(answers.as_array().unwrap().len(), 3);
    for answer in answers.as_array().unwrap() {
        assert_eq!(
            decoded(&answer["reply"]).contains("distant"),
            answer["id"] == id
        );
    }
    for query in ["span=day".to_owned(), format!("span=hour&node={id}")] {
        wait_until("the errors are in the graph", || {
            client.run("UNKNOWN");
            let graphs =
                serde_json::from_str::<Value>(&sites[0].get(&format!("/api/graphs?{query}")).body);
            let graphs = graphs.unwrap_or_default();
            let errors = graphs["columns"]["errorsPerSecond"].as_array();
            errors.is_some_and(|all| all.iter().any(|it| it.as_f64() > Some(0.0)))
        });
    }
}

#[test]
fn one_node_shows_administrators_the_audit_events_of_all() {
    let (cluster, sites) = cluster("auto", 4);
    let rules = "ACL SETUSER watcher on >secret +@all -config";
    cluster.client(2).expect_ok(rules);
    let members = sites[0].json("/api/audit");
    let mut members = members.as_array().unwrap().iter();
    let own = members.find(|it| it["address"] == cluster.address(2).to_string());
    let mut events = own.unwrap()["events"].as_array().unwrap().iter();
    let event = events.find(|it| it["kind"] == "users").unwrap();
    assert_eq!(event["command"], rules.replace("secret", "(redacted)"));
    assert_eq!(
        sites[2]
            .as_user("watcher", "secret")
            .get("/api/audit")
            .status,
        403
    );
}

#[test]
fn a_restarted_node_has_the_earlier_graphs_and_events() {
    let (mut cluster, sites) = cluster("auto", 4);
    let graphs = |node: usize, member: &str| {
        let answer = sites[node].get(&format!("/api/graphs?span=minutes{member}"));
        let graphs = serde_json::from_str::<Value>(&answer.body).unwrap_or_default();
        graphs["columns"]["atMs"][0].as_u64()
    };
    let members = [String::new(), format!("&node={}", cluster.node_id(2))];
    cluster.client(0).run("COTERIE.BACKUP DONE 9999999999999");
    let has_event = |node: usize, text: &str| sites[node].get("/api/events").body.contains(text);
    let has_backup = |node: usize| has_event(node, "A backup was");
    wait_until("all have points, and have noticed the backup", || {
        (0..3).all(|node| has_backup(node) && members.iter().all(|it| graphs(node, it).is_some()))
    });
    // Points begin at multiples of their step, so the latest could still be the restarted node's own.
    let mut killed_ms = 0;
    wait_until("the first points are complete", || {
        killed_ms = sites[2].json("/api/graphs?span=minutes")["nowMs"]
            .as_u64()
            .unwrap()
            - 2500;
        (0..2).all(|node| members.iter().all(|it| graphs(node, it) < Some(killed_ms)))
    });
    cluster.kill(2);
    cluster.restart(2);
    wait_until("the history is back", || {
        let is_back = |it: &String| graphs(2, it).is_some_and(|first| first < killed_ms);
        has_backup(2) && has_event(2, "This node started") && members.iter().all(is_back)
    });
    let events = sites[2].text("/api/events");
    assert_eq!(events.matches("A backup was").count(), 1, "{events}");
    assert_eq!(events.matches("This node started").count(), 1, "{events}");
}

#[test]
fn two_regions_show_each_other_and_mark_their_switchover() {
    let sites = [(); 2].map(|()| Site::at(free_port()));
    let start = |site: &Site| Cluster::start(setup(1).flag("http-port", &site.port.to_string()));
    let sides = sites.each_ref().map(start);
    let shows = |own: usize, role: &str| {
        let (site, peer) = (&sites[own], sides[1 - own].address(0).to_string());
        sides[own].eventually(|| {
            let nodes = site.json("/api/nodes");
            let region = &nodes
                .as_object()
                .unwrap()
                .values()
                .next()
                .ok_or("no sample")?["region"];
            let lag_ms = region["lagMs"].as_u64().ok_or("no lag")?;
            let expected = json!({ "role": role, "peer": peer, "isUp": true, "lagMs": lag_ms });
            (*region == expected)
                .then_some(())
                .ok_or(region.to_string())
        });
        assert_eq!(site.json("/api/session")["isStandby"], role == "standby");
        wait_until("the lag is in the graph", || {
            let graphs = site.json("/api/graphs?span=minutes");
            let lags = graphs["columns"]["standbyLagMs"].as_array();
            lags.is_some_and(|all| all.iter().any(Value::is_number))
        });
    };
    follow(&sides[1], &sides[0]);
    shows(0, "primary");
    shows(1, "standby");
    sides[1].operate(0, &["region", "switchover"]);
    for (own, role) in [(0, "standby"), (1, "primary")] {
        shows(own, role);
        let text = format!("This region's role is now {role}.");
        wait_until("the switchover is marked", || {
            let events = sites[own].json("/api/events");
            let mut events = events.as_array().unwrap().iter();
            events.any(|it| it["text"] == text && it["isFailover"] == true)
        });
    }
}
