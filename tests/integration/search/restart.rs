//! A node loads its saved indexes when it starts. Ties show that: only a loaded index knows the order of writing.

use std::fs;
use std::path::PathBuf;

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::{CREATE, fill, flat, found, indexed, options, run, total};

fn first_written(client: &mut Connection) -> String {
    flat(&client.run("FT.SEARCH idx * NOCONTENT LIMIT 0 4"))
}

fn files(server: &Server) -> Vec<PathBuf> {
    let list = |path| fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
    Vec::from_iter(list(server.dir().join("index-checkpoints")).flat_map(list))
}

fn saved() -> (Server, Connection) {
    let (server, mut client) = indexed(options());
    fill(&mut client, 300);
    run(&mut client, &["FT.SEARCH idx *", "SAVE"]);
    (server, client)
}

#[test]
fn a_saved_index_catches_up_with_the_later_changes() {
    let (mut server, mut client) = saved();
    run(
        &mut client,
        &[
            "DEL doc:0",
            "HSET doc:1 text new",
            "SET doc:2 text",
            "RENAME doc:3 doc:new",
            "HSET doc:4 other 1",
            "PEXPIRE doc:5 1",
        ],
    );
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert_eq!(first_written(client), "297 doc:4 doc:6 doc:7 doc:8");
    assert_eq!(found(client, "word0|word2|word3|new"), "2 doc:1 doc:new");
    assert_eq!(total(client, "word1"), 0);
}

#[test]
fn vectors_are_not_linked_again() {
    let mut server = Server::start(options());
    let client = &mut server.connect();
    client.expect_ok(
        "FT.CREATE idx ON JSON SCHEMA $ AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
    );
    let write = |it: u32| {
        [
            "JSON.SET",
            &it.to_string(),
            "$",
            &format!("[{it},{}]", it % 37),
        ]
        .map(String::from)
        .to_vec()
    };
    client.pipeline(&Vec::from_iter((0..3000).map(write)));
    let nearest = "FT.SEARCH idx '*=>[KNN 2 @v $v]' PARAMS 2 v 00000000 NOCONTENT DIALECT 2";
    run(client, &[nearest]);
    wait_until("all are linked", || {
        client.info("search_unlinked_vectors") == 0
    });
    client.expect_ok("SAVE");
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert_eq!(flat(&client.run(nearest)), "2 0 1");
    assert_eq!(client.info("search_unlinked_vectors"), 0);
}

#[test]
fn a_damaged_file_costs_only_a_rebuild() {
    let (mut server, _) = saved();
    let path = files(&server).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    for length in [bytes.len(), middle, 0] {
        server.kill();
        fs::write(&path, &bytes[..length]).unwrap();
        server.restart();
        assert_eq!(total(&mut server.connect(), "@tag:{odd}"), 150);
        assert!(server.log_tail().contains("a saved index can't be used"));
    }
}

#[test]
fn the_file_of_a_dropped_index_goes_with_the_next_checkpoint() {
    let (server, mut client) = saved();
    assert_eq!(files(&server).len(), 1);
    run(&mut client, &["FT.DROPINDEX idx", "SAVE"]);
    assert!(files(&server).is_empty());
}

#[test]
fn the_members_of_a_cluster_load_their_indexes() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let client = &mut cluster.client(0);
    client.expect_ok(CREATE);
    (0..50).for_each(|it| run(client, &[&format!("HSET doc:{it} n 1"), "WAIT 2 0"]));
    for node in 0..3 {
        let client = &mut cluster.client(node);
        wait_until("all are indexed", || {
            client.info("search_total_num_docs_in_indexes") == 50
        });
        client.expect_ok("SAVE");
    }
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    cluster.eventually(|| match first_written(&mut cluster.client(1)) {
        found if found == "50 doc:0 doc:1 doc:2 doc:3" => Ok(()),
        other => Err(other),
    });
}
