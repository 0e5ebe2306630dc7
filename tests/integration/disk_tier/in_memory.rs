//! Values that are compressed in memory, with the tier off.

use coterie_harness::{Connection, Options, Program, Server, wait_until};

use super::noise;

fn expect_compressed(client: &mut Connection, keys: u64) {
    wait_until("the values are converted", || {
        client.info("compressed_keys") == keys
    });
}

#[test]
fn large_values_take_less_memory_and_behave_the_same() {
    let options = Options::new(Program::Subject).flag("disk-tier", "no");
    let mut server = Server::start(options.flag("compress-values-above", "1kb"));
    let mut client = server.connect();
    let text = "some words ".repeat(50_000);
    assert!(
        client
            .call(&[&b"SET"[..], b"random", &noise(1, 5000)])
            .is_ok()
    );
    assert!(
        client
            .call(&["MSET", "short", &text[..1000], "text", &text])
            .is_ok()
    );
    client.expect_ok("SELECT 3");
    client.call(&["HSET", "hash", "a", &text[..20_000], "b", "1"]);
    let digest = client.run("DEBUG DIGEST");
    expect_compressed(&mut client, 2);
    client.expect_ok("SAVE");

    server.kill();
    server.restart();
    let mut client = server.connect();
    assert_eq!(client.info("compressed_keys"), 2);
    assert!(client.info("used_memory_dataset") < 100_000);
    assert_eq!(client.run("DEBUG DIGEST"), digest);
    assert_eq!(client.run("GETRANGE text 5 9").text(), "words");
    assert_eq!(client.run("APPEND text !").integer(), Some(550_001));

    client.expect_ok("CONFIG SET compress-values-above 0");
    expect_compressed(&mut client, 0);
    assert!(client.run("GET text").text() == text + "!");
    client.expect_ok("SELECT 3");
    assert_eq!(client.run("HINCRBY hash b 1").integer(), Some(2));
    assert_eq!(client.info("disk_tier_files"), 0);
}
