//! The methods on one node, whose data Redis clients share.

use bytes::Bytes;
use coterie_grpc::condition::Kind;
use coterie_grpc::{self as pb, message};
use coterie_harness::{Connection, api};
use tonic::Code::{
    FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unauthenticated,
};
use tonic::Request;

use super::{Client, channel, fails, get, ok, only_if, put};

const BINARY: Bytes = Bytes::from_static(b"\0\xff\r\n");

#[tokio::test]
async fn keys_items_and_functions() {
    let (server, api) = api::server(&[]);
    let (mut client, mut redis) = (Client::new(channel(&api)), server.connect());
    keys(&mut client, &mut redis).await;
    items(&mut client, &mut redis).await;
    batches(&mut client, &mut redis).await;
    ranges(&mut client, &mut redis).await;
    compute(&mut client, &mut redis).await;
    users(&mut client, &mut redis).await;
}

async fn keys(client: &mut Client, redis: &mut Connection) {
    assert!(!ok(client.get(get("k")).await).found);
    ok(client
        .put(message!(pb::PutRequest {
            key: BINARY,
            value: BINARY
        }))
        .await);
    assert_eq!(
        redis.call(&["GET".into(), BINARY]).bytes(),
        Some(&BINARY[..])
    );
    assert_eq!(
        ok(client.get(message!(pb::GetRequest { key: BINARY })).await).value,
        BINARY
    );

    let mut write = put("k", "");
    (write.condition, write.ttl_ms) = (only_if(Kind::Exists(false)), Some(3_600_000));
    let etag = ok(client.put(write.clone()).await).etag;
    assert_eq!(redis.run("DIGEST k").text(), etag);
    assert!(matches!(redis.run("TTL k").integer(), Some(1..=3600)));
    assert_eq!(
        ok(client.get(get("k")).await),
        message!(pb::GetResponse {
            found: true,
            etag: etag.clone()
        })
    );
    for (condition, code, part) in [
        (
            only_if(Kind::Exists(false)),
            FailedPrecondition,
            "not exist",
        ),
        (
            only_if(Kind::IfNoneMatch(etag.clone())),
            FailedPrecondition,
            "another ETag",
        ),
        (only_if(Kind::IfMatch("x".into())), InvalidArgument, "ETag"),
        (only_if(Kind::IfVersion(1)), InvalidArgument, "Only items"),
        (Some(pb::Condition::default()), InvalidArgument, "empty"),
    ] {
        (write.condition, write.value) = (condition, "changed".into());
        fails(client.put(write.clone()).await, code, part);
    }
    let delete = message!(pb::DeleteRequest {
        key: "k".into(),
        condition: only_if(Kind::IfMatch(etag))
    });
    assert!(ok(client.delete(delete.clone()).await).deleted);
    fails(client.delete(delete).await, FailedPrecondition, "ETag");

    let mut read = get("k");
    read.options = Some(message!(pb::Options { db: 65_536 }));
    fails(
        client.get(read.clone()).await,
        InvalidArgument,
        "out of range",
    );
    read.options = Some(message!(pb::Options {
        read: "most".into()
    }));
    fails(client.get(read).await, InvalidArgument, "`read`");
}

async fn items(client: &mut Client, redis: &mut Connection) {
    // An empty range key still makes an item.
    let (mut write, mut read) = (put("item", "1"), get("item"));
    (write.range_key, read.range_key) = (Some(Bytes::new()), Some(Bytes::new()));
    write.ttl_ms = Some(3_600_000);
    let written = ok(client.put(write.clone()).await);
    assert_eq!(redis.call(&["HGET", "item", ""]).text(), "1");
    let found = ok(client.get(read.clone()).await);
    assert!(found.found && found.value == "1" && found.expires_at_ms.is_some());
    assert_eq!((found.etag, found.version), (written.etag, written.version));
    fails(
        client.get(get("item")).await,
        FailedPrecondition,
        "WRONGTYPE",
    );

    (write.value, write.condition) = ("2".into(), only_if(Kind::IfVersion(found.version)));
    assert!(ok(client.put(write.clone()).await).version > found.version);
    fails(
        client.put(write.clone()).await,
        FailedPrecondition,
        "CONDITION",
    );
    write.context = Some(String::new());
    fails(client.put(write).await, InvalidArgument, "no siblings");

    redis.run("HSET item other 1");
    for existed in [true, false] {
        let delete = message!(pb::DeleteRequest {
            key: "item".into(),
            range_key: Some(Bytes::new())
        });
        assert_eq!(ok(client.delete(delete).await).deleted, existed);
    }
    assert!(!ok(client.get(read).await).found);
    assert_eq!(redis.run("HLEN item").integer(), Some(1));
}

async fn batches(client: &mut Client, redis: &mut Connection) {
    let batch = |all: Vec<pb::Write>| message!(pb::BatchRequest { writes: all });
    let add = |number: u32| {
        message!(pb::Write {
            key: "to".into(),
            range_key: number.to_string().into(),
            value: Some("1".into())
        })
    };
    let moved = |exists| {
        let delete = message!(pb::Write {
            key: "from".into(),
            range_key: "a".into(),
            delete: true
        });
        let check = message!(pb::Write {
            key: "lock".into(),
            condition: only_if(Kind::Exists(exists))
        });
        batch(vec![add(0), delete, check])
    };
    redis.run("HSET from a 1");
    fails(
        client.batch(moved(true)).await,
        FailedPrecondition,
        "CONDITION",
    );
    fails(
        client
            .batch(batch(vec![add(0), pb::Write::default()]))
            .await,
        InvalidArgument,
        "`value`",
    );
    fails(
        client.batch(batch((0..1001).map(add).collect())).await,
        InvalidArgument,
        "1000",
    );
    assert_eq!(redis.run("EXISTS to").integer(), Some(0));

    let results = ok(client.batch(moved(false)).await).results;
    assert_eq!(
        Vec::from_iter(results.iter().map(|it| (it.etag.len(), it.existed))),
        [(16, false), (0, true), (0, false)]
    );
    assert_eq!(redis.run("EXISTS from").integer(), Some(0));
    ok(client.batch(batch((0..1000).map(add).collect())).await);
    assert_eq!(redis.run("HLEN to").integer(), Some(1000));
}

async fn ranges(client: &mut Client, redis: &mut Connection) {
    redis.run("HSET range b3 4 a 1 c 5 b1 2 b2 3");
    let mut request = message!(pb::RangeRequest {
        key: "range".into(),
        limit: Some(2)
    });
    for (selection, pages) in [
        (
            pb::Selection::default(),
            &[&["a", "b1"][..], &["b2", "b3"], &["c"]][..],
        ),
        (
            message!(pb::Selection {
                prefix: Some("b".into()),
                reverse: true
            }),
            &[&["b3", "b2"][..], &["b1"]][..],
        ),
        (
            message!(pb::Selection {
                min: Some("b2".into()),
                max: Some("b3".into())
            }),
            &[&["b2", "b3"][..]][..],
        ),
    ] {
        request.selection = Some(selection);
        for names in pages {
            let page = ok(client.range(request.clone()).await);
            assert_eq!(
                Vec::from_iter(page.items.into_iter().map(|it| it.range_key)),
                *names
            );
            request.cursor = page.cursor;
        }
        assert_eq!(request.cursor, "");
    }
    request.selection = None;
    request.cursor = ok(client.range(request.clone()).await).cursor;
    request.key = "other".into();
    fails(
        client.range(request).await,
        InvalidArgument,
        "another query",
    );
}

async fn compute(client: &mut Client, redis: &mut Connection) {
    redis.run("HSET numbers a 1 b 2 c 3");
    for (name, script) in [
        (
            "scale",
            "local all = {} for it in next_item do all[#all + 1] = it.data * ARGV[1] end return all",
        ),
        ("add", "put_item('d', '4')"),
        ("fail", "error(string.rep('ø\\n', 50000))"),
    ] {
        assert!(redis.call(&["ITEM.FUNCTION", "SET", name, script]).is_ok());
    }
    let call = |name: &str| {
        message!(pb::ComputeRequest {
            key: "numbers".into(),
            function: name.into()
        })
    };
    let mut scale = call("scale");
    (scale.arguments, scale.limit) = (vec!["0.25".into()], Some(2));
    scale.selection = Some(message!(pb::Selection { reverse: true }));
    assert_eq!(ok(client.compute(scale).await).result, "[0.75,0.5]");
    fails(
        client.compute(call("missing")).await,
        NotFound,
        "NOFUNCTION",
    );
    fails(client.compute(call("fail")).await, InvalidArgument, "ø");
    let mut add = call("add");
    fails(
        client.compute(add.clone()).await,
        InvalidArgument,
        "read-only",
    );
    add.may_write = true;
    ok(client.compute(add).await);
    assert_eq!(redis.run("HGET numbers d").text(), "4");
}

fn signed<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", format!("Bearer {token}").parse().unwrap());
    request
}

async fn users(client: &mut Client, redis: &mut Connection) {
    redis.expect_ok("ACL SETUSER ann on >secret ~ann:* +get");
    redis.expect_ok("SET ann:k v");
    redis.expect_ok("CONFIG SET requirepass other");
    assert_eq!(
        ok(client.get(signed("ann:secret", get("ann:k"))).await).value,
        "v"
    );
    // Credentials count for a call, not for its connection.
    fails(client.get(get("ann:k")).await, Unauthenticated, "");
    fails(
        client.get(signed("ann:wrong", get("ann:k"))).await,
        Unauthenticated,
        "",
    );
    fails(
        client.get(signed("ann:secret", get("k"))).await,
        PermissionDenied,
        "NOPERM",
    );
    fails(
        client.put(signed("ann:secret", put("ann:k", "w"))).await,
        PermissionDenied,
        "NOPERM",
    );
    fails(
        client
            .metadata(signed("ann:secret", pb::MetadataRequest::default()))
            .await,
        PermissionDenied,
        "NOPERM",
    );
}
