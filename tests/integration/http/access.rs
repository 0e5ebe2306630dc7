//! Access to the HTTP port: logins, rules of users, foreign names, secrets.

use coterie_harness::site::server;

/// `a2V5` is `key`.
const GUARDED: [&str; 13] = [
    "/",
    "/main.js",
    "/metrics",
    "/api/cluster",
    "/api/load",
    "/api/slow-log",
    "/api/audit",
    "/api/keys",
    "/api/value?id=a2V5",
    "/api/nodes",
    "/api/cluster-load",
    "/api/events",
    "/api/findings",
];

#[test]
fn a_password_guards_everything_and_shows_nowhere() {
    let (server, site) = server(&[
        ("requirepass", "hidden:word"),
        ("cluster-secret", "hidden-secret"),
        ("slowlog-log-slower-than", "0"),
    ]);
    let mut client = server.connect();
    for line in [
        "AUTH hidden:word",
        "SET key value",
        "ACL SETUSER off off >hidden-too +@all",
    ] {
        assert!(client.run(line).is_ok(), "{line}");
    }
    let strangers = [
        site.clone(),
        site.as_user("default", "hidden"),
        site.as_user("off", "hidden-too"),
        site.authorized("Basic hidden!"),
        site.authorized("Bearer hidden:word"),
    ];
    for path in GUARDED {
        for stranger in &strangers {
            let answer = stranger.get(path);
            assert_eq!(answer.status, 401, "{path}");
            assert!(answer.head.contains("www-authenticate: Basic"));
            assert!(answer.body.starts_with("Log in") && !answer.body.contains("hidden"));
        }
        for name in ["default", ""] {
            let text = site
                .as_user(name, "hidden:word")
                .named("any.test")
                .text(path);
            assert!(
                !text.contains("hidden:") && !text.contains("hidden-"),
                "{path}"
            );
        }
    }
    let slow = site.as_user("", "hidden:word").text("/api/slow-log");
    assert!(slow.contains("(redacted)"), "{slow}");
    let logged = client.run("ACL LOG").items();
    assert!(
        logged
            .iter()
            .any(|entry| entry.items().iter().any(|it| it.text() == "off"))
    );
    assert!(!server.log_tail().contains("hidden"));
}

#[test]
fn a_user_sees_what_its_rules_allow() {
    let (server, site) = server(&[]);
    let mut client = server.connect();
    for line in [
        "MSET key 1 other 2",
        "ACL SETUSER reader on >word ~key +@read",
        "ACL SETUSER scraper on >word +info",
    ] {
        assert!(client.run(line).is_ok(), "{line}");
    }
    let statuses = |name| GUARDED.map(|path| site.as_user(name, "word").get(path).status);
    assert_eq!(
        statuses("reader"),
        [
            200, 200, 403, 403, 403, 403, 403, 200, 200, 403, 403, 403, 403
        ]
    );
    assert_eq!(
        statuses("scraper"),
        [
            200, 200, 200, 403, 200, 403, 403, 403, 403, 200, 200, 403, 403
        ]
    );
    let reader = site.as_user("reader", "word");
    let other = reader.get("/api/value?id=b3RoZXI");
    assert!(
        other.status == 403 && other.body.starts_with("NOPERM"),
        "{other:?}"
    );
    assert!(
        reader
            .get("/api/keys?db=1")
            .body
            .contains("permission to run SELECT 1")
    );
}

#[test]
fn a_logout_leaves_a_login_that_counts_as_none() {
    let (server, site) = server(&[("requirepass", "word")]);
    let (user, nobody) = (
        site.as_user("default", "word"),
        site.as_user("logged out", "word"),
    );
    assert_eq!(user.request("POST", "/api/logout").status, 401);
    assert_eq!(user.json("/api/logout")["isLoggedOut"], false);
    assert_eq!(nobody.request("POST", "/api/logout").status, 204);
    assert_eq!(nobody.json("/api/logout")["isLoggedOut"], true);
    for path in GUARDED {
        assert_eq!(nobody.get(path).status, 401, "{path}");
    }
    assert_eq!(user.json("/api/session")["hasLoggedIn"], true);
    let mut client = server.connect();
    client.expect_ok("AUTH word");
    assert!(client.run("ACL LOG").items().is_empty());
    assert!(client.call(&["CONFIG", "SET", "requirepass", ""]).is_ok());
    assert_eq!(nobody.json("/api/session")["hasLoggedIn"], false);
}

#[test]
fn without_a_password_foreign_names_are_refused() {
    let (_server, site) = server(&[("cluster-announce-hostname", "own.test")]);
    for host in [
        "localhost",
        "LOCALHOST:80",
        "127.0.0.1",
        "[::1]:8080",
        "own.test:1",
    ] {
        assert_eq!(site.named(host).get("/api/keys").status, 200, "{host}");
    }
    for host in [
        "foreign.test",
        "localhost.foreign.test",
        "127.0.0.1.foreign.test:80",
        "",
    ] {
        let foreign = site.named(host);
        for path in GUARDED.into_iter().filter(|path| *path != "/metrics") {
            assert_eq!(foreign.get(path).status, 403, "{host}{path}");
            // The default user takes any password.
            assert_eq!(foreign.as_user("default", "any").get(path).status, 403);
        }
    }
    assert_eq!(site.named("service.test").get("/metrics").status, 200);
    let head = site.get("/").head;
    assert!(
        head.contains("content-security-policy: default-src 'none'"),
        "{head}"
    );
}
