//! Users, and the pages of other sites.

use coterie_harness::api;

#[test]
fn each_request_has_the_present_permissions_of_its_user() {
    let (server, api) = api::server(&[]);
    let (mut client, mut http) = (server.connect(), api.connect());
    let bearer = |token: &str| api.with("Authorization", &format!("Bearer {token}"));
    client.expect_ok("ACL SETUSER alice on >secret ~app:* +@all -select");
    bearer("anything").get("/ping").ok();
    bearer("alice:wrong")
        .get("/ping")
        .expect_error(401, "WRONGPASS");
    assert!(client.run("ACL LOG").to_string().contains("alice"));

    client.expect_ok("CONFIG SET requirepass with:colon");
    let alice = bearer("alice:secret");
    for (sender, name) in [
        (&api.as_user("", "with:colon"), "default"),
        (&api.as_user("alice", "secret"), "alice"),
        (&bearer("with:colon"), "default"),
        (&alice, "alice"),
    ] {
        assert_eq!(http.post(sender, "/acl/whoami", "").ok()["result"], name);
    }
    let anonymous = http.post(&api, "/ping", "");
    anonymous.expect_error(401, "NOAUTH");
    assert!(anonymous.header("www-authenticate").is_some());
    assert_eq!(
        anonymous.header("content-type"),
        Some("application/problem+json")
    );
    http.post(&bearer("alice:secre"), "/ping", "")
        .expect_error(401, "WRONGPASS");

    api.get("/set/app:1/v?_token=alice:secret").ok();
    alice.with("Host", "db.example").get("/ping").ok();
    http.post(&alice, "/get/other", "")
        .expect_error(403, "NOPERM");
    http.post(&alice, "/?db=1", r#"["PING"]"#)
        .expect_error(403, "select");
    for (rules, status) in [
        ("-get", 403),
        ("+get", 200),
        ("off", 401),
        ("on", 200),
        ("<secret", 401),
    ] {
        client.expect_ok(&format!("ACL SETUSER alice {rules}"));
        assert_eq!(
            http.post(&alice, "/get/app:1", "").status,
            status,
            "{rules}"
        );
    }
    client.run("ACL DELUSER alice");
    assert_eq!(http.read_to_end(), b"");
}

#[test]
fn pages_of_other_sites_are_refused_unless_they_are_allowed() {
    let (server, api) = api::server(&[]);
    let mut client = server.connect();
    let page = api.with("Origin", "https://app.example");
    let asking = page
        .with("Access-Control-Request-Method", "PUT")
        .with("Access-Control-Request-Headers", "authorization");
    page.post("/incr/n", "")
        .expect_error(403, "api-allowed-origins");
    assert_eq!(asking.request("OPTIONS", "/", b"").status, 403);
    api.with("Sec-Fetch-Site", "cross-site")
        .get("/get/n")
        .expect_error(403, "another site");
    api.with("Host", "app.example")
        .post("/incr/n", "")
        .expect_error(403, "Without a password");
    for path in [
        "/incr/n",
        "/incr/n?_token=x",
        "/publish/a/b",
        "/eval_ro/return/0",
        "/script/flush",
        "/config/set/timeout/1",
    ] {
        api.get(path).expect_error(403, "needs POST");
    }
    assert_eq!(
        api.with("Authorization", "Bearer x").get("/incr/n").ok()["result"],
        1
    );

    client.expect_ok("CONFIG SET api-allowed-origins https://app.example");
    let allowed = asking.request("OPTIONS", "/", b"");
    assert_eq!(
        allowed.header("access-control-allow-headers"),
        Some("authorization")
    );
    for (response, status) in [
        (allowed, 204),
        (page.post("/incr/n", ""), 200),
        (page.get("/get"), 400),
    ] {
        let origin = response.header("access-control-allow-origin");
        assert_eq!(
            (response.status, origin),
            (status, Some("https://app.example"))
        );
    }
    assert_eq!(
        api.with("Origin", "https://app.example.test")
            .get("/ping")
            .status,
        403
    );
}
