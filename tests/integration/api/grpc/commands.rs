//! Any Redis command, through the method `Execute`.

use bytes::Bytes;
use coterie_grpc::reply::Kind;
use coterie_grpc::{self as pb, message};
use coterie_harness::{api, split_line};
use tonic::Code::{Internal, InvalidArgument, PermissionDenied};

use super::{Client, channel, fails, ok};

fn request(lines: &[&str]) -> pb::ExecuteRequest {
    let commands = lines.iter().map(|line| {
        let words = split_line(line).unwrap().into_iter().map(Bytes::from);
        message!(pb::Command {
            words: words.collect()
        })
    });
    message!(pb::ExecuteRequest {
        commands: commands.collect()
    })
}

fn atomic(lines: &[&str]) -> pb::ExecuteRequest {
    let mut request = request(lines);
    request.atomic = true;
    request
}

fn shown(replies: &[pb::Reply]) -> String {
    let show = |reply: &pb::Reply| match reply.kind.as_ref().unwrap() {
        Kind::Value(bytes) => bytes.escape_ascii().to_string(),
        Kind::Error(line) => format!("-{}", line.split(' ').next().unwrap()),
        Kind::Array(array) => format!("[{}]", shown(&array.elements)),
        Kind::Map(map) => format!("{{{}}}", shown(&map.elements)),
        other => format!("{other:?}"),
    };
    Vec::from_iter(replies.iter().map(show)).join(" ")
}

async fn run(client: &mut Client, request: pb::ExecuteRequest) -> String {
    shown(&ok(client.execute(request).await).replies)
}

#[tokio::test]
async fn any_command_gets_its_reply() {
    let (server, api) = api::server(&[]);
    let (mut client, mut redis) = (Client::new(channel(&api)), server.connect());
    for (line, expected) in [
        (r#"SET k "\x00\xff""#, "OK"),
        ("GET k", r"\x00\xff"),
        ("GET missing", "Null(true)"),
        ("DECRBY n 7", "Integer(-7)"),
        ("ZINCRBY z -inf m", "Number(-inf)"),
        ("ZRANGE z 0 -1 WITHSCORES", "[[m Number(-inf)]]"),
        ("HSET h f v", "Integer(1)"),
        ("HGETALL h", "{f v}"),
        ("SMEMBERS missing", "[]"),
        (r#"EVAL "redis.setresp(3) return true" 0"#, "Boolean(true)"),
        ("BLPOP missing 0.01", "Null(true)"),
        ("NOTHING", "-ERR"),
        ("SELECT 1", "-ERR"),
        ("SUBSCRIBE channel", "-ERR"),
    ] {
        assert_eq!(run(&mut client, request(&[line])).await, expected, "{line}");
    }
    let info = run(&mut client, request(&["INFO server"])).await;
    assert!(info.starts_with("# Server"), "{info}");

    let lines = ["INCR c", "LPOP c", "INCR c"];
    let replies = run(&mut client, request(&lines)).await;
    assert_eq!(replies, "Integer(1) -WRONGTYPE Integer(2)");
    let mut elsewhere = atomic(&lines);
    elsewhere.options = Some(message!(pb::Options { db: 1 }));
    assert_eq!(run(&mut client, elsewhere).await, replies);

    let mut long = request(&["INCR c", "DEL"]);
    long.commands[1].words.resize(1_000_000, Bytes::new());
    redis.expect_ok("ACL SETUSER default -decr");
    for (refused, code, part) in [
        (atomic(&["INCR c", "NOTHING"]), InvalidArgument, "unknown"),
        (atomic(&["INCR c", "DECR c"]), PermissionDenied, "NOPERM"),
        (request(&["INCR c", "MULTI"]), InvalidArgument, "atomic"),
        (request(&["INCR c", ""]), InvalidArgument, "its name"),
        (request(&[]), InvalidArgument, "at least one"),
        (request(&["INCR c"; 2000]), InvalidArgument, "too many"),
        (long, InvalidArgument, "1000000 words"),
    ] {
        fails(client.execute(refused).await, code, part);
    }
    assert_eq!(redis.run("GET c").text(), "2");

    let nested = |levels: usize| {
        let line = format!(r#"EVAL "local t = 1 for i = 2, {levels} do t = {{t}} end return t" 0"#);
        request(&[&line])
    };
    assert!(run(&mut client, nested(32)).await.contains("[Integer(1)]"));
    fails(client.execute(nested(33)).await, Internal, "were executed");
    redis.expect_ok("CONFIG SET client-query-buffer-limit 1mb");
    let many = request(&["HRANDFIELD h -50000"]);
    fails(client.execute(many).await, Internal, "were executed");
}
