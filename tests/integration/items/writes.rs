//! Conditions, expiry, batches, permissions and events.

use coterie_harness::{Connection, Protocol, Server};

use super::{play, show};

pub fn conditions(client: &mut Connection) {
    let put = client.run("ITEM.PUT k r one NX IFVERSION 0").items();
    assert_eq!(client.run("ITEM.GET k r").items()[2..4], put[..2]);
    client.expect_ok("SET text one");
    assert_eq!(client.run("DIGEST text"), put[0]);
    let (etag, version) = (put[0].text(), put[1].text());
    let lines = format!(
        "ITEM.PUT k r two NX => -CONDITION The item 'r' of 'k' exists already
         ITEM.PUT k s two XX => -CONDITION The item 's' of 'k' does not exist
         ITEM.PUT k s two IFMATCH {etag} => -CONDITION
         ITEM.PUT k r two IFNONEMATCH {etag} => -CONDITION
         ITEM.PUT k r two IFVERSION 0 => -CONDITION
         ITEM.PUT k r two XX IFMATCH {etag} IFVERSION {version} EXAT 9000000000 => [# # 9000000000000 0]
         ITEM.DEL k r IFMATCH {etag} => -CONDITION
         ITEM.PUT k r one IFNONEMATCH {etag} KEEPTTL
         ITEM.GET k r => [r one # # 9000000000000]
         ITEM.DEL k r IFVERSION {version} => -CONDITION
         ITEM.PUT k r one => [# # nil 0]
         HTTL k FIELDS 1 r => [-1]
         ITEM.PUT k '' whole => [# # nil 1]
         HGET k '' => whole
         ITEM.PUT k '' past PXAT 1
         ITEM.GET k '' => nil
         ITEM.DEL k r IFMATCH {etag} => 1
         ITEM.DEL k r => 0
         ITEM.PUT text r v => -WRONGTYPE
         ITEM.RANGE text => -WRONGTYPE
         DEL k text => 1"
    );
    play(client, &lines);
}

/// Without a hash tag, the keys are in different partitions.
pub fn batches(client: &mut Connection, tag: &str) {
    play(client, &format!("ITEM.PUT {tag}a old 0\nSET {tag}d text"));
    let old = client.run(&format!("ITEM.GET {tag}a old")).items();
    let (etag, version) = (old[2].text(), old[3].text());
    let lines = format!(
        "ITEM.BATCH 3 @a @b @c DEL old PUT x 1 CHECK x XX => -CONDITION The item 'x' of '@c'
         ITEM.BATCH 2 @b @a PUT x 1 DEL old IFNONEMATCH {etag} => -CONDITION
         ITEM.BATCH 2 @b @a PUT x 1 DEL old IFMATCH other => -CONDITION
         ITEM.BATCH 2 @b @a PUT x 1 DEL old IFVERSION 1 => -CONDITION
         ITEM.BATCH 2 @b @d PUT x 1 PUT x 1 => -WRONGTYPE
         ITEM.BATCH 3 @b @a @b PUT x 1 DEL old DEL x => -ERR The item 'x' of '@b' is in the batch twice
         ITEM.BATCH 2 @b @a PUT x 1 PUT x => -ERR syntax
         EXISTS @b @c => 0
         ITEM.BATCH 4 @a @b @a @c PUT x 1 NX PUT PUT DEL EXAT 9000000000 DEL old IFVERSION {version} CHECK x => [# # 1 0]
         MULTI
         ITEM.PUT @c x 1
         ITEM.BATCH 2 @a @c DEL x PUT x 2 NX
         ITEM.BATCH 2 @b @c PUT PUT 3 KEEPTTL DEL x XX
         EXEC
         ITEM.RANGE @a => [nil [[x 1 # # nil]]]
         ITEM.RANGE @b => [nil [[PUT 3 # # 9000000000000]]]
         EXPIREAT @a 9000000000
         ITEM.BATCH 4 @a @b @c @a DEL x CHECK PUT CHECK x PUT y 1 => [1 1 0 #]
         ITEM.BATCH 2 @a @a PUT y 1 PXAT 1 PUT x 1
         EXPIRETIME @a => 9000000000
         EVAL 'return redis.call(unpack(ARGV))' 1 @a ITEM.BATCH 2 @a @b DEL x DEL PUT => [1 1]
         DEL @a @b @c @d => 1"
    );
    play(client, &lines.replace('@', tag));
}

#[test]
fn on_one_node() {
    let server = Server::subject();
    for protocol in Protocol::BOTH {
        conditions(&mut server.connect_as(protocol));
        batches(&mut server.connect_as(protocol), "");
    }
    let (mut client, mut listener) = (server.connect(), server.connect());
    listener.run("SUBSCRIBE __keyspace@0__:k");
    assert!(
        client
            .run(&format!("ITEM.BATCH 1001 {}", "k ".repeat(1001)))
            .is_error("ERR A batch takes 1 to 1000")
    );
    play(
        &mut client,
        "CONFIG SET notify-keyspace-events KA
         ITEM.PUT k r v NX XX => -ERR syntax
         ITEM.PUT k r v EX 1 KEEPTTL => -ERR syntax
         ITEM.PUT k r v EX 0 => -ERR invalid expire
         ITEM.PUT k r v EX 9223372036854775807 => -ERR invalid expire
         ITEM.DEL k r EX 1 => -ERR syntax
         ITEM.BATCH 99999999999 k DEL r => -ERR A batch takes
         ITEM.RANGE k LIMIT 0 => -ERR The limit
         ITEM.RANGE k LIMIT 10001 => -ERR The limit
         ITEM.RANGE k PREFIX => -ERR syntax
         ACL SETUSER limited on nopass ~k %R~read +@hash
         AUTH limited any
         ITEM.RANGE read => [nil []]
         ITEM.RANGE other => -NOPERM
         ITEM.BATCH 2 k read PUT r v DEL r => -NOPERM
         ITEM.DEL k r => 0
         ITEM.PUT k r v EX 1000
         ITEM.BATCH 2 k k PUT s v DEL r
         ITEM.DEL k s",
    );
    for event in ["hset", "hexpire", "hset", "hdel", "hdel", "del"] {
        assert_eq!(show(&listener.read().items()[2]), event);
    }
}
