//! Values dumped by servers newer than Redis 7.0, which the oracle can't read.
//!
//! Redis 8.2.3 wrote the payloads, or reads them as this file says; those of Valkey 9 follow its format.

use coterie_harness::Server;

const PLAIN_11: &[u8] = b"\x00\x05hello\x0b\x00\x0a\xadb\x05\x98\xab\xc9\x83";
const PLAIN_80: &[u8] = b"\x00\x05helloP\x00\xacX\x16\xe7\xfbfG\xfe";
const SET: &[u8] =
    b"\x14\x0f\x0f\x00\x00\x00\x03\x00\x81a\x02\x81b\x02\x05\x01\xff\x0c\x00\xf4f\xcd\x9c\xfe\xa4ip";
const HASH: &[u8] =
    b"\x19\x00@\x94R\xa3\x03\x00\x00  \x00\x00\x00\x06\x00\x81a\x02\x01\x01\xf4\x00@\x94R\xa3\x03\x00\x00\x09\x81b\x02\x83two\x04\x00\x01\xff\x0c\x00;k\xafCTb\xa5a";
const LARGE_HASH: &[u8] =
    b"\x18\x00@\x94R\xa3\x03\x00\x00\x03\x06\x01b\x03two\x01\x01a\xc0\x01\x00\x01c\xc0\x03\x0c\x00\xb2\x15)_[A\xda\x13";
const STREAM: &[u8] =
    b"\x15\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01((\x00\x00\x00\x0f\x00\x02\x01\x00\x01\x01\x01\x81f\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81v\x02\x04\x01\x02\x01\x01\x01\x00\x01\x81w\x02\x04\x01\xff\x02\x02\x01\x01\x01\x00\x00\x02\x01\x01g\x01\x01\x01\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01F\xe1>\x8a\xa2\x01\x00\x00\x01\x02\x04idleF\xe1>\x8a\xa2\x01\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x00\x02meF\xe1>\x8a\xa2\x01\x00\x00F\xe1>\x8a\xa2\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01\x0c\x00\xc5#\xc5\xdc\xac\xef\xc7\xd6";
const VALKEY_HASH: &[u8] =
    b"\x16\x02\x01a\xc0\x01\x00@\x94R\xa3\x03\x00\x00\x01b\x03two\xff\xff\xff\xff\xff\xff\xff\xffP\x00:X\xee\x00\xc6s \xb9";
const SOME_OVER: &[u8] =
    b"\x19d\x00\x00\x00\x00\x00\x00\x00\x18\x18\x00\x00\x00\x06\x00\x81a\x02\x01\x01d\x01\x81b\x02\x83two\x04\x00\x01\xff\x0c\x00\xf6\xbe\x05\x92\\&iH";
const ALL_OVER: &[u8] =
    b"\x19d\x00\x00\x00\x00\x00\x00\x00\x0e\x0e\x00\x00\x00\x03\x00\x81a\x02\x01\x01d\x01\xff\x0c\x00\x8c\xe0\x13=$\x87\xdc\xbd";
const VALKEY_SET: &[u8] =
    b"\x18\x01\x01a\xff\xff\xff\xff\xff\xff\xff\xffR\x00\x91W\xbe\x96\xb5\xc2\xc2U";
const VECTORS: &[u8] =
    b"\x07\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x00\x02\x02\x02\x01\x02P\x01\x02\x00\x05\x02el\x05\x02?\x7f\x02\x0c\x02\x03\x02\x80\x01\x00\x00\x02\x02\x00\x02 \x02\x00\x02\x00\x02\x10\x02\x00\x02\x00\x02\x10\x02\x00\x02\x81?d\xf9.@\x0f\x1b\xbd\x00\x0c\x00'\xf0ZOr\xc0\x00\xc6";
const FUNCTIONS: &[u8] =
    b"\xf5@B#!lua name=l\x0aredis.register_function('f', function() return 1 end)\x0c\x00\xa9\xe3\\&\xa5k\xb5\xab";

/// Commands and their expected replies.
type Questions = &'static [(&'static str, &'static str)];

/// Payloads, and commands about the key `k` that each is restored to.
const RESTORED: &[(&[u8], Questions)] = &[
    (PLAIN_11, &[("GET k", "\"hello\"")]),
    (PLAIN_80, &[("GET k", "\"hello\"")]),
    (
        SET,
        &[
            ("SCARD k", ":3"),
            ("SMISMEMBER k a b 5 c", "[:1, :1, :1, :0]"),
        ],
    ),
    (
        HASH,
        &[
            ("HMGET k a b", "[\"1\", \"two\"]"),
            ("HPEXPIRETIME k FIELDS 2 a b", "[:4000000000000, :-1]"),
        ],
    ),
    (
        LARGE_HASH,
        &[
            ("HMGET k a b c", "[\"1\", \"two\", \"3\"]"),
            (
                "HPEXPIRETIME k FIELDS 3 a b c",
                "[:4000000000000, :4000000000005, :-1]",
            ),
        ],
    ),
    (
        VALKEY_HASH,
        &[
            ("HMGET k a b", "[\"1\", \"two\"]"),
            ("HPEXPIRETIME k FIELDS 2 a b", "[:4000000000000, :-1]"),
        ],
    ),
    (
        STREAM,
        &[
            ("XLEN k", ":2"),
            ("XPENDING k g", "[:1, \"1-1\", \"1-1\", [[\"me\", \"1\"]]]"),
            (
                "XREADGROUP GROUP g idle STREAMS k >",
                "[[\"k\", [[\"2-1\", [\"f\", \"w\"]]]]]",
            ),
        ],
    ),
    (
        SOME_OVER,
        &[("HGETALL k", "[\"b\", \"two\"]"), ("HLEN k", ":1")],
    ),
    (VECTORS, &[("VSIM k VALUES 2 1 2", "[\"el\"]")]),
    (ALL_OVER, &[("EXISTS k", ":0")]),
];

/// Payloads that can't be restored, and a part of each error.
const REFUSED: &[(&[u8], &str)] = &[(VALKEY_SET, "type 24 (Valkey)")];

#[test]
fn values_of_newer_servers_are_restored() {
    restore_values(&Server::subject());
    restore_values(&Server::follower());
}

fn restore_values(server: &Server) {
    let mut client = server.connect();
    for (payload, answers) in RESTORED {
        client.run("SET k before");
        let reply = client.call(&[b"RESTORE", &b"k"[..], b"0", payload, b"REPLACE"]);
        assert!(reply.is_ok(), "{reply}: {payload:x?}");
        for (command, answer) in *answers {
            assert_eq!(client.run(command).to_string(), *answer, "{command}");
        }
    }
    client.run("SET k before");
    for (payload, why) in REFUSED {
        let reply = client.call(&[b"RESTORE", &b"k"[..], b"0", payload, b"REPLACE"]);
        assert!(reply.is_error("ERR Bad data format"), "{reply}");
        assert!(reply.text().contains(why), "{reply}");
    }
    assert_eq!(client.run("GET k").to_string(), "\"before\"");
}

#[test]
fn functions_of_newer_servers_are_restored() {
    let server = Server::subject();
    let mut client = server.connect();
    let reply = client.call(&[b"FUNCTION", &b"RESTORE"[..], FUNCTIONS]);
    assert!(reply.is_ok(), "{reply}");
    assert_eq!(client.run("FCALL f 0").to_string(), ":1");
}
