//! The expiring set members of Redis 8.12, whose replies and events these are. `migration/` has their files and replicas.

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Reply, Server, Setup, cold, wait_until,
};

/// Each key begins with `@`.
const REPLIES: &str = r#"SADDEX @s MXX MEMBERS 1 a => :0
SADDEX @s PXAT 1 MEMBERS 1 a => :0
SEXPIRE @s 100 MEMBERS 2 a b => [:-2, :-2]
EXISTS @s => :0
SADDEX @s MEMBERS 4 1 2 3 3 MNX PXAT 4000000000001 => :1
OBJECT ENCODING @s => "listpackex"
SADDEX @s PXAT 4000000000001 MEMBERS 1 1 => :0
SADDEX @s MNX MEMBERS 2 1 4 => :0
SADDEX @s MXX MEMBERS 2 1 4 => :0
SADDEX @s KEEPTTL MEMBERS 2 1 4 => :1
SADDEX @s KEEPTTL MEMBERS 2 1 4 => :0
SADDEX @s MXX MEMBERS 1 2 => :1
SADD @s 1 5 => :1
SPEXPIRETIME @s MEMBERS 5 1 2 4 5 6 => [:4000000000001, :-1, :-1, :-1, :-2]
SEXPIRETIME @s MEMBERS 1 1 => [:4000000001]
SEXPIREAT @s 4000000001 NX MEMBERS 4 1 2 2 6 => [:0, :1, :0, :-2]
SEXPIREAT @s 4000000002 MEMBERS 2 1 4 XX => [:1, :0]
SEXPIREAT @s 4000000002 GT MEMBERS 3 1 2 4 => [:0, :1, :0]
SPEXPIREAT @s 4000000001000 LT MEMBERS 3 2 3 4 => [:1, :0, :1]
SPERSIST @s MEMBERS 4 4 4 5 6 => [:1, :-1, :-1, :-2]
STTL @s MEMBERS 2 4 6 => [:-1, :-2]
SPTTL @none MEMBERS 1 a => [:-2]
SPEXPIRE @s 0 MEMBERS 2 5 5 => [:2, :-2]
SADDEX @s EXAT 1 MEMBERS 2 4 6 => :1
SCARD @s => :3
SADD @t 1 2 x => :3
SPEXPIREAT @t 4000000009000 MEMBERS 2 1 x => [:1, :1]
SUNIONSTORE @d @t @s => :4
SPEXPIRETIME @d MEMBERS 4 1 2 3 x => [:4000000009000, :4000000001000, :4000000000001, :4000000009000]
SINTERSTORE @d @t @s => :2
SPEXPIRETIME @d MEMBERS 3 1 2 3 => [:4000000002000, :4000000001000, :-2]
SDIFFSTORE @d @t @s => :1
SPEXPIRETIME @d MEMBERS 2 1 x => [:-2, :4000000009000]
SMOVE @t @s 2 => :1
SMOVE @s @t 1 => :1
SPEXPIRETIME @s MEMBERS 2 1 2 => [:-2, :-1]
COPY @t @copy => :1
RENAME @copy @renamed => +OK
SPEXPIRETIME @renamed MEMBERS 2 1 x => [:4000000002000, :4000000009000]
SEXPIRE @renamed 0 MEMBERS 2 1 x => [:2, :2]
EXISTS @renamed => :0
HSET @h a 1 => :1
SEXPIRE @h x MEMBERS 1 a => -WRONGTYPE
STTL @h MEMBERS 1 a => -WRONGTYPE
SPERSIST @h MEMBERS 1 a => -WRONGTYPE
SADDEX @h MEMBERS 1 a => -WRONGTYPE
HTTL @s FIELDS 1 a => -WRONGTYPE
SEXPIRE @s -1 MEMBERS 1 a => -ERR invalid expire time, must be >= 0
SPEXPIREAT @s 70368744177664 MEMBERS 1 a => -ERR invalid expire time in 'spexpireat' command
SPEXPIREAT @s 70368744177663 MEMBERS 1 a => [:-2]
SEXPIRE @s 1 XX GT MEMBERS 1 a => -ERR Multiple condition flags specified
SEXPIRE @s 1 FIELDS 1 a => -ERR unknown argument: FIELDS
SEXPIRE @s 1 NX NX NX => -ERR missing MEMBERS argument
SEXPIRE @s 1 NX MEMBERS 1 => -ERR MEMBERS requires at least nummembers and one member argument
SEXPIRE @s 1 MEMBERS 0 a => -ERR Parameter `numMembers` should be greater than 0
SEXPIRE @s 1 MEMBERS 3000000000 a => -ERR Parameter `numMembers` should be greater than 0
SEXPIRE @s 1 MEMBERS 2 a => -ERR wrong number of arguments
SEXPIRE @s 1 MEMBERS 1 a MEMBERS 1 a => -ERR MEMBERS keyword specified multiple times
STTL @s FIELDS 1 a => -ERR Mandatory argument MEMBERS is missing or not at the right position
STTL @s MEMBERS 0 a => -ERR Number of members must be a positive integer
SPERSIST @s MEMBERS 2 a => -ERR The `nummembers` parameter must match the number of arguments
SADDEX @s NX MEMBERS 1 a => -ERR unknown argument: NX
SADDEX @s MNX MXX MEMBERS 1 a => -ERR Only one of MXX or MNX arguments can be specified
SADDEX @s EX 1 KEEPTTL MEMBERS 1 a => -ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified
SADDEX @s MEMBERS 1 a EX => -ERR missing expire time
SADDEX @s MEMBERS 0 a => -ERR invalid number of members
SADDEX @s MNX EX 1 => -ERR missing MEMBERS argument"#;

/// Runs lines. A reply has to be the one behind `=>`, or else no error.
#[track_caller]
fn check(client: &mut Connection, lines: &str) {
    for line in lines.lines().map(str::trim) {
        match line.split_once(" => ") {
            Some((request, "-WRONGTYPE")) => {
                assert!(client.run(request).is_error("WRONGTYPE"), "{line}")
            }
            Some((request, reply)) => {
                let shown = client.run(request).to_string().replace("\\'", "'");
                assert_eq!(shown, reply, "{line}")
            }
            None => assert!(!client.run(line).is_error(""), "{line}"),
        }
    }
}

/// Gives a member a millisecond, and waits until it is gone.
fn expire(client: &mut Connection, key: &str, member: &str) {
    check(
        client,
        &format!("SPEXPIRE {key} 1 MEMBERS 1 {member} => [:1]"),
    );
    let line = format!("SISMEMBER {key} {member}");
    wait_until("the member expires", || {
        client.run(&line) == Reply::Integer(0)
    });
}

#[test]
fn replies_and_events_are_those_of_redis() {
    let server = Server::subject();
    let (client, mut subscriber) = (&mut server.connect(), server.connect());
    check(client, &REPLIES.replace('@', ""));
    client.expect_ok("CONFIG SET notify-keyspace-events EgsV");
    subscriber.run("PSUBSCRIBE __*");
    for (line, events) in [
        (
            "SADDEX a EX 9000 MEMBERS 2 x y",
            "sadd a; sadd|a 1:x,1:y; sexpire a; sexpire|a 1:x,1:y",
        ),
        ("SADDEX a MEMBERS 2 x z", "sadd a; sadd|a 1:x,1:z"),
        ("SEXPIRE a 9000 MEMBERS 2 z no", "sexpire a; sexpire|a 1:z"),
        ("SPERSIST a MEMBERS 2 x z", "spersist a; spersist|a 1:z"),
        ("SMOVE a b y", "srem a; sadd b; sexpire b"),
        ("SADD a y", "sadd a"),
        ("SMOVE a b y", "srem a; spersist b"),
        ("SEXPIRE a 0 MEMBERS 1 x", "srem a; srem|a 1:x"),
        ("SADDEX a EX 0 MEMBERS 2 x z", "srem a; srem|a 1:z; del a"),
        // No command looks at the key again.
        (
            "SPEXPIRE b 1 MEMBERS 1 y",
            "sexpire b; sexpire|b 1:y; sexpired b; sexpired|b 1:y; del b",
        ),
    ] {
        check(client, line);
        for event in events.split("; ") {
            let message = subscriber.read().items();
            let seen = format!("{} {}", message[2].text(), message[3].text());
            assert_eq!(seen.split_once(':').map(|it| it.1), Some(event), "{line}");
        }
    }
    assert_eq!(client.info("expired_subkeys"), 1);
}

#[test]
fn expiry_survives_the_disk_tier_a_rollback_and_crashes() {
    const STATE: &str = "SCARD large => :2999
        SPEXPIRETIME large MEMBERS 4 1 2 3 4 => [:-2, :4000000000000, :-1, :-1]
        SCARD copy => :2999
        SPEXPIRETIME copy MEMBERS 4 1 2 3 4 => [:-2, :4000000000000, :-1, :-1]
        SPEXPIRETIME small MEMBERS 2 a b => [:-1, :-2]
        EXISTS gone => :0";
    let options = Options::new(Program::Subject).flag("max-reply-size", "1mb");
    let mut server = Server::start(
        cold::FLAGS
            .iter()
            .fold(options, |all, it| all.flag(it.0, it.1)),
    );
    let client = &mut server.connect();
    client.add_numbers("SADD", "large", 3000);
    check(
        client,
        "SADD small a
        SADD gone a
        SETRANGE long 1100000 x
        DEBUG SPILL
        SPEXPIREAT large 4000000000000 MEMBERS 2 2 3 => [:1, :1]
        SPERSIST large MEMBERS 1 3 => [:1]
        DEBUG SPILL",
    );
    expire(client, "large", "1");
    expire(client, "gone", "a");
    check(
        client,
        "SUNIONSTORE copy large => :2999
        MULTI
        SPERSIST large MEMBERS 1 2
        SEXPIRE large 9000 MEMBERS 1 4
        SADDEX small EX 9000 MEMBERS 2 a b
        GETDEL long",
    );
    // The reply is too large.
    assert!(client.run("EXEC").is_error("ERR"));
    check(client, STATE);
    // The first start replays the WAL, and the second reads a checkpoint.
    for _ in 0..2 {
        server.kill();
        server.restart();
        check(&mut server.connect(), STATE);
        server.connect().expect_ok("DEBUG RELOAD");
    }
}

#[test]
fn members_expire_across_partitions_and_where_replicas_merge() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let client = &mut cluster.client(1);
    check(client, &REPLIES.replace('@', ""));
    expire(client, "t", "x");
    // Only a subset of the large set travels.
    client.add_numbers("SADD", "large", 3000);
    check(
        client,
        "SPEXPIREAT large 4000000000000 MEMBERS 1 1 => [:1]
        SINTERSTORE d t large => :1
        SPEXPIRETIME d MEMBERS 1 1 => [:4000000000000]
        SELECT 1",
    );
    // Otherwise a command can miss the one before it, which another replica may have executed.
    client.expect_ok("COTERIE.CONSISTENCY WRITE all");
    check(client, &REPLIES.replace('@', "{tag}"));
    expire(client, "{tag}t", "x");
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        let lines = "SPEXPIRETIME t MEMBERS 2 1 x => [:4000000002000, :-2]
            SELECT 1
            SPEXPIRETIME {tag}t MEMBERS 1 1 => [:4000000002000]";
        let client = &mut cluster.client(node);
        check(client, lines);
        wait_until("the member expires", || {
            client.run("SCARD {tag}t") == Reply::Integer(1)
        });
    }
}
