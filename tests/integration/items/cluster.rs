//! Items in both layouts, and in eventually consistent databases.

use coterie_harness::{Cluster, Link, Setup, cold};

use super::{compute, fill, play, ranges, writes};

/// Calls each kind of read-only script at every node and read level.
fn read_only_scripts(cluster: &Cluster, database: u8) {
    for node in 0..3 {
        for level in ["one", "all"] {
            let lines = format!(
                "SELECT {database}
                 COTERIE.CONSISTENCY READ {level}
                 EVAL_RO 'return redis.call(ARGV[1], KEYS[1])' 1 user_123 HLEN => 3
                 EVAL_RO 'return 1' 0 => 1
                 FCALL_RO count 1 user_123 => 3
                 ITEM.CALL_RO sum_amounts user_123 => 150"
            );
            play(&mut cluster.client(node), &lines);
        }
    }
}

const LIBRARY: &str = r##"FUNCTION LOAD "#!lua name=l\nredis.register_function{function_name='count', flags={'no-writes'}, callback=function(keys) return redis.call('HLEN', keys[1]) end}""##;

#[test]
fn with_one_leader_and_with_none() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let (mut client, mut reader) = (cluster.client(1), cluster.client(2));
    play(&mut client, LIBRARY);
    for (database, tag) in [(0, ""), (1, "{t}")] {
        if database == 1 {
            cluster.set_policy("1", "consistency available");
            cluster.wait_for_eventual_mode(true);
        }
        play(
            &mut client,
            &format!("SELECT {database}\nCOTERIE.CONSISTENCY WRITE all"),
        );
        play(
            &mut reader,
            &format!("SELECT {database}\nCOTERIE.CONSISTENCY READ one"),
        );
        writes::conditions(&mut client);
        writes::batches(&mut client, tag);
        ranges::follow_a_model(&mut client, &mut reader);
        play(&mut client, compute::SUM);
        read_only_scripts(&cluster, database);
    }
    play(
        &mut client,
        "ITEM.BATCH 2 a b PUT r v PUT r v => -CROSSSLOT",
    );
    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    play(
        &mut client,
        "ITEM.CALL_RO sum_amounts user_123 => 150
         COTERIE.CONSISTENCY READ all
         ITEM.CALL_RO sum_amounts user_123 => -NOREPLICAS Not enough good replicas to read",
    );
}

#[test]
fn with_several_leaders() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    for node in 0..3 {
        writes::conditions(&mut cluster.client(node));
        writes::batches(&mut cluster.client(node), "");
        play(&mut cluster.client(node), compute::SUM);
    }
    let mut client = cluster.client(0);
    fill(&mut client, "a", 600);
    play(
        &mut client,
        r#"ITEM.FUNCTION SET move "local i = next_item() delete_item(i.range_key) redis.call('ITEM.PUT', 'b', 'r', i.message, 'NX')"
           ITEM.CALL move a => null
           ITEM.CALL move a => -CONDITION
           MULTI
           ITEM.PUT c r v
           ITEM.CALL_RO sum_amounts a
           ITEM.CALL_RO sum_amounts b
           EXEC => [[# nil nil 1] 599 1]"#,
    );
    // Loading the following hashes from disk is a long command by itself.
    if cold::is_requested() {
        return;
    }
    // Copying one of these hashes would be a long command, which would never get past its breakpoint.
    for key in ["a", "b"] {
        for field in ["x", "y", "z"] {
            client.call(&["ITEM.PUT", key, field, &"v".repeat(400 << 10)]);
        }
    }
    let mut debuggers = [0, 1, 2].map(|node| cluster.client(node));
    debuggers
        .iter_mut()
        .for_each(|it| it.expect_ok("DEBUG BREAKPOINT"));
    play(&mut client, "ITEM.BATCH 2 a b PUT r v NX DEL r XX => [# 1]");
}
