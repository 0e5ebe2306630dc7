//! `HOTKEYS`, `CLUSTER SLOT-STATS` and `COMMANDLOG`: the references' replies, and figures of known activity.

use std::collections::BTreeSet;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Reply, Server, Setup, wait_until,
};

use super::cluster::start;

/// Returns the value behind a name in a map, or in an array that stands for one.
pub fn field(reply: &Reply, name: &str) -> Reply {
    let items = reply.items();
    let pair = items.chunks(2).find(|pair| pair[0].text() == name);
    pair.unwrap_or_else(|| panic!("no {name} in {reply}"))[1].clone()
}

pub fn number(reply: &Reply, name: &str) -> i64 {
    field(reply, name).integer().expect("an integer")
}

/// Sends commands that are separated by semicolons, and expects no errors.
pub fn run_all(connection: &mut Connection, lines: &str) {
    for line in lines.split(';') {
        let reply = connection.run(line.trim());
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

fn hot_keys(connection: &mut Connection) -> Reply {
    connection.run("HOTKEYS GET").items().remove(0)
}

/// Replaces every value that depends on time by its type.
fn timeless(reply: Reply) -> Reply {
    let value = |name: &Reply, value: Reply| {
        let ends = ["-us", "-ms", "-usec"].map(|end| name.text().ends_with(end));
        match ends.contains(&true) {
            true => Reply::Simple(value.kind().into()),
            false => timeless(value),
        }
    };
    match reply {
        Reply::Array(mut items) => {
            let mut before = Reply::Null;
            for item in &mut items {
                let next = value(&before, item.clone());
                before = std::mem::replace(item, next);
            }
            Reply::Array(items)
        }
        Reply::Map(pairs) => {
            let pair = |(name, it): (Reply, Reply)| (name.clone(), value(&name, it));
            Reply::Map(pairs.into_iter().map(pair).collect()).sorted()
        }
        other => other,
    }
}

/// `a` is in slot 15495, `b` in 3300.
const IN_A_CLUSTER: &str = "SET a 1; SET {a}b 2; SET b 3
    CLUSTER SLOT-STATS SLOTSRANGE 15494 15496; CLUSTER SLOT-STATS SLOTSRANGE 16383 16383
    CLUSTER SLOT-STATS ORDERBY key-count LIMIT 4; CLUSTER SLOT-STATS ORDERBY KEY-COUNT ASC LIMIT 2
    MULTI; CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1; EXEC
    CLUSTER SLOT-STATS SLOTSRANGE 2 1; CLUSTER SLOT-STATS SLOTSRANGE 0 16384; CLUSTER SLOT-STATS SLOTSRANGE x 1
    CLUSTER SLOT-STATS SLOTSRANGE 0; CLUSTER SLOT-STATS x y; CLUSTER SLOT-STATS ORDERBY; CLUSTER MYSHARDID x
    CLUSTER SLOT-STATS ORDERBY cpu-usec; CLUSTER SLOT-STATS ORDERBY key-count LIMIT
    CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0; CLUSTER SLOT-STATS ORDERBY key-count ASC DESC
    CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1 LIMIT 1; CLUSTER SLOT-STATS ORDERBY key-count x";
const SLOT_LOADS: &str = "CONFIG SET cluster-slot-stats-enabled yes
    GET a; MGET a {a}b; SET b 0123456789; GET b; PING
    CLUSTER SLOT-STATS ORDERBY network-bytes-in LIMIT 3; CLUSTER SLOT-STATS ORDERBY network-bytes-out LIMIT 2
    CONFIG RESETSTAT; CLUSTER SLOT-STATS SLOTSRANGE 3300 3300";
const HOT_KEYS: &str = "HOTKEYS START METRICS 1 cpu SLOTS 0; HOTKEYS START METRICS 1 cpu SLOTS 2 1
    HOTKEYS START METRICS 1 cpu SLOTS 2 1 1; HOTKEYS START METRICS 1 cpu SLOTS 1 16384
    HOTKEYS START METRICS 1 cpu SLOTS 1 1 SLOTS 1 2
    HOTKEYS START METRICS 2 cpu net COUNT 2; GET a; GET a; SET b 0123456789; GET c; PING
    EVAL \"return redis.call('GET', '{d}e')\" 1 d; HOTKEYS STOP; GET a; HOTKEYS GET
    HOTKEYS START METRICS 1 net SLOTS 4 15495 2 1 5; GET a; GET b; HOTKEYS GET; HOTKEYS STOP
    HOTKEYS START METRICS 1 cpu SAMPLE 2 SLOTS 1 7; GET a; HOTKEYS GET; HOTKEYS STOP";

fn compare_in_a_cluster(reference: Program, script: &str) {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let servers = [Program::Subject, reference].map(start);
        let [mut ours, mut theirs] = servers.each_ref().map(|it| it.connect_as(protocol));
        for line in script.split([';', '\n']).map(str::trim) {
            let (our, their) = (timeless(ours.run(line)), timeless(theirs.run(line)));
            assert!(our == their, "{line}\n  subject: {our}\n  oracle:  {their}");
        }
    }
}

#[test]
fn slots_and_hot_keys_as_in_redis() {
    compare_in_a_cluster(Program::Redis8, &format!("{IN_A_CLUSTER};{HOT_KEYS}"));
}

#[test]
fn the_load_of_slots_as_in_valkey() {
    compare_in_a_cluster(Program::Valkey, &format!("{IN_A_CLUSTER};{SLOT_LOADS}"));
}

#[test]
fn hot_keys_are_found_among_many_and_over_all_threads() {
    let server = Server::start(Options::new(Program::Subject).flag("threads", "2"));
    let mut c = server.connect();
    run_all(&mut c, "HOTKEYS START METRICS 2 CPU NET COUNT 2");
    for client in 0..2 {
        let get = |n: u32| match n % 10 {
            0 => vec!["GET".to_owned(), "hot".to_owned()],
            _ => vec!["GET".to_owned(), format!("cold:{client}:{n}")],
        };
        let gets: Vec<_> = (0..3000).map(get).collect();
        server.connect().pipeline(&gets);
    }
    // Each is a request of 22 bytes and a reply of 5.
    let ranked = field(&hot_keys(&mut c), "by-net-bytes");
    assert_eq!(
        (number(&ranked, "hot"), ranked.items().len()),
        (600 * 27, 4)
    );

    run_all(&mut c, "HOTKEYS STOP; HOTKEYS START METRICS 2 CPU NET");
    run_all(&mut c, "EVAL 'for i = 1, 100000 do end' 1 slow");
    run_all(&mut c, "BLPOP waited 0.01; MULTI; GET queued; EXEC");
    let report = hot_keys(&mut c);
    assert!(number(&field(&report, "by-cpu-time-us"), "slow") > 0);
    let bytes = |key| number(&field(&report, "by-net-bytes"), key);
    assert_eq!((bytes("waited"), bytes("queued")), (37 + 5, 25 + 5));

    run_all(&mut c, "HOTKEYS STOP; HOTKEYS START METRICS 1 NET SAMPLE 4");
    c.pipeline(&vec![vec!["GET", "hot"]; 2000]);
    let report = hot_keys(&mut c);
    assert_eq!(
        number(&report, "net-bytes-all-commands-all-slots"),
        2000 * 27
    );
    // The bounds are ten standard deviations away.
    let sampled = number(&field(&report, "by-net-bytes"), "hot") / 27;
    assert!((300..700).contains(&sampled), "{sampled}");

    run_all(
        &mut c,
        "HOTKEYS STOP; HOTKEYS START METRICS 1 NET DURATION 1",
    );
    wait_until("the collection stops by itself", || {
        number(&hot_keys(&mut c), "tracking-active") == 0
    });
    assert!(number(&hot_keys(&mut c), "collection-duration-ms") >= 1000);
}

/// Returns size, arguments and client name of the entries of a log.
fn logged(connection: &mut Connection, log: &str) -> Vec<[Reply; 3]> {
    let entries = connection.run(&format!("COMMANDLOG GET -1 {log}")).items();
    let entry = |entry: &Reply| [2, 3, 5].map(|index| entry.items()[index].clone());
    entries.iter().map(entry).collect()
}

#[test]
fn large_commands_as_in_valkey() {
    let logs = |program| {
        let server = Server::start(Options::new(program));
        let mut c = server.connect();
        let limits = "commandlog-request-larger-than 229 commandlog-reply-larger-than 209";
        run_all(
            &mut c,
            &format!("CLIENT SETNAME large; CONFIG SET {limits}"),
        );
        for value in [199, 200, 201, 202].map(|length| "v".repeat(length)) {
            run_all(&mut c, &format!("SET k {value}; GET k"));
        }
        let long = "w".repeat(300);
        run_all(&mut c, &format!("RPUSH l {long}; BLPOP l 0"));
        run_all(&mut c, &format!("CONFIG SET requirepass {long}"));
        ["large-reply", "large-request"].map(|log| logged(&mut c, log))
    };
    let ours = logs(Program::Subject);
    assert_eq!(ours.each_ref().map(Vec::len), [3, 4]);
    assert_eq!(ours, logs(Program::Valkey));
}

/// Reads the key `a` through each node, and three small keys in parts. Returns what the nodes have noted together.
fn noted_of_reads(nodes: &mut [Connection; 3]) -> [i64; 6] {
    for c in nodes.iter_mut() {
        run_all(c, "CONFIG RESETSTAT; COMMANDLOG RESET large-reply");
        run_all(c, "HOTKEYS STOP; HOTKEYS START METRICS 1 NET");
    }
    let mut own_entries = 0;
    for c in nodes.iter_mut() {
        c.run("GET a");
        let is_own = |it: &&[Reply; 3]| it[0] == Reply::Integer(100_011) && it[2].text() == "own";
        own_entries += logged(c, "large-reply").iter().filter(is_own).count() as i64;
    }
    let slots = |c: &mut Connection| c.run("CLUSTER SLOT-STATS SLOTSRANGE 15495 15495").items();
    let slots: Vec<Reply> = nodes.iter_mut().flat_map(slots).collect();
    let sum = |name| slots.iter().map(|it| number(&it.items()[1], name)).sum();
    let bytes = |c: &mut Connection| number(&hot_keys(c), "total-net-bytes");
    let bytes = nodes.iter_mut().map(bytes).sum();
    nodes[0].run("MGET b c d");
    let keys = |c: &mut Connection| field(&hot_keys(c), "by-net-bytes").items().len() as i64 / 2;
    let keys = nodes.iter_mut().map(keys).sum();
    [
        own_entries,
        slots.len() as i64,
        sum("key-count"),
        sum("network-bytes-in"),
        bytes,
        keys,
    ]
}

#[test]
fn in_a_cluster_each_command_counts_once_and_is_logged_where_its_client_is() {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("cluster-slot-stats-enabled", "yes");
    let setup = setup.flag("commandlog-reply-larger-than", "100000");
    let cluster = Cluster::start(setup.flag("partitions", "16"));
    let mut nodes = [0, 1, 2].map(|node| cluster.client(node));
    let value = "v".repeat(100_000);
    wait_until("the key is written", || {
        nodes[0].call(&["SET", "a", &value]).is_ok()
    });
    for c in &mut nodes {
        run_all(c, "CLIENT SETNAME own");
    }
    // A read is executed again, and counts again, if its leader changes meanwhile.
    cluster.eventually(|| {
        let noted = noted_of_reads(&mut nodes);
        let is_exact = noted == [3, 1, 1, 3 * 20, 3 * (20 + 100_011), 4];
        is_exact.then_some(()).ok_or(format!("{noted:?}"))
    });
    let shard = |c: &mut Connection| c.run("CLUSTER MYSHARDID").text();
    let shards: BTreeSet<String> = nodes.iter_mut().map(shard).collect();
    assert_eq!(shards.iter().map(String::len).collect::<Vec<_>>(), [40; 3]);
}
