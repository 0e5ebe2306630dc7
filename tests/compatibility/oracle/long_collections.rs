//! Lists, streams and sorted sets of many blocks or leaves answer as in Redis, also after checkpoints and kills.

use coterie_harness::{Connection, Server};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const ROUNDS: usize = 6;
/// Enough for several blocks or leaves.
const FOLLOWER_ROUNDS: usize = 2;
const STEPS: usize = 250;

/// In each line `#` stands for a number up to the number of additions so far, `%` for a small one, `$` for a value.
struct Case {
    /// Adds an element; `@` is its number.
    add: &'static str,
    steps: &'static [&'static str],
    /// Removes many elements.
    cut: &'static str,
    read_all: &'static str,
}

fn words(line: &str, added: usize, rng: &mut StdRng) -> Vec<String> {
    let mut fill = |sign| match sign {
        '@' => added.to_string(),
        '#' => rng.random_range(0..=added).to_string(),
        '%' => rng.random_range(1..400).to_string(),
        '$' => match rng.random_range(0..2000) {
            0 => "x".repeat(9000),
            number @ ..100 => "y".repeat(number * 2),
            number => format!("v{}", number % 300),
        },
        other => other.to_string(),
    };
    line.split(' ')
        .map(|word| word.chars().map(&mut fill).collect())
        .collect()
}

fn compare(sides: &mut [Connection; 2], commands: &[Vec<String>]) {
    for commands in commands.chunks(500) {
        let [ours, theirs] = sides.each_mut().map(|side| side.pipeline(commands));
        for ((command, ours), theirs) in commands.iter().zip(ours).zip(theirs) {
            assert!(
                ours == theirs,
                "{command:?}\n  oracle:  {:.300}\n  subject: {:.300}",
                theirs.to_string(),
                ours.to_string()
            );
        }
    }
}

fn run(case: &Case) {
    run_rounds(case, Server::subject(), ROUNDS);
    run_rounds(case, Server::follower(), FOLLOWER_ROUNDS);
}

fn run_rounds(case: &Case, mut subject: Server, rounds: usize) {
    let oracle = Server::redis_8();
    let mut sides = [subject.connect(), oracle.connect()];
    let (rng, mut added) = (&mut StdRng::seed_from_u64(0), 0);
    for round in 0..rounds {
        let numbers = added + 1..=added + [100, 3000, 40_000][round % 3];
        added = *numbers.end();
        let additions: Vec<_> = numbers.map(|number| words(case.add, number, rng)).collect();
        compare(&mut sides, &additions);

        let steps = (0..STEPS).map(|_| case.steps[rng.random_range(0..case.steps.len())]);
        let mut lines: Vec<_> = steps.collect();
        lines.insert(5, case.cut);
        if round % 2 == 0 {
            lines.extend([
                "COPY k other",
                "MULTI",
                case.cut,
                "EXEC",
                case.read_all,
                "RENAME other k",
            ]);
        }
        lines.push(case.read_all);
        let commands: Vec<_> = lines.iter().map(|line| words(line, added, rng)).collect();
        sides[0].run("BGSAVE");
        compare(&mut sides, &commands);

        subject.kill();
        subject.restart();
        sides[0] = subject.connect();
        compare(&mut sides, &[words(case.read_all, added, rng)]);
    }
}

#[test]
fn lists() {
    run(&Case {
        add: "RPUSH k $",
        steps: &[
            "LPUSH k $ $ $",
            "RPUSH k $",
            "LPOP k",
            "RPOP k",
            "LPOP k %",
            "RPOP k 3",
            "LSET k % $",
            "LSET k # $",
            "LINDEX k #",
            "LINDEX k -%",
            "LINSERT k BEFORE $ $",
            "LINSERT k AFTER v7 $",
            "LREM k 0 $",
            "LREM k -2 $",
            "LPOS k $ RANK -2",
            "LRANGE k % %",
            "LTRIM k 2 -4",
            "LMOVE k k RIGHT LEFT",
        ],
        cut: "LTRIM k % #",
        read_all: "LRANGE k 0 -1",
    });
}

#[test]
fn streams() {
    run(&Case {
        add: "XADD k @-% field $ n @",
        steps: &[
            "XADD k @-* $ $",
            "XADD k @-* field $ n 1",
            "XDEL k #-% @-% @-%",
            "XRANGE k # + COUNT %",
            "XREVRANGE k # - COUNT %",
            "XREAD COUNT 3 STREAMS k #",
            "XTRIM k MINID %",
            "XLEN k",
        ],
        cut: "XTRIM k MAXLEN #",
        read_all: "XRANGE k - +",
    });
}

#[test]
fn sorted_sets() {
    run(&Case {
        add: "ZADD k % m@",
        steps: &[
            "ZADD k % m# % $",
            "ZREM k m#",
            "ZPOPMIN k",
            "ZPOPMAX k",
            "ZPOPMIN k %",
            "ZPOPMAX k 3",
            "ZRANK k m#",
            "ZSCORE k m#",
            "ZREMRANGEBYRANK k % %",
            "ZREMRANGEBYSCORE k % 30",
        ],
        cut: "ZREMRANGEBYRANK k % #",
        read_all: "ZRANGE k 0 -1 WITHSCORES",
    });
}

#[test]
fn an_element_takes_few_bytes_beyond_its_value() {
    const ELEMENTS: usize = 20_000;
    let server = Server::subject();
    let mut client = server.connect();
    let rng = &mut StdRng::seed_from_u64(0);
    for (add, most) in [
        ("LPUSH k 0123456789abcdef", 18),
        ("XADD k @-0 field 0123456789abcdef", 22),
    ] {
        let commands: Vec<_> = (1..=ELEMENTS)
            .map(|number| words(add, number, rng))
            .collect();
        commands
            .chunks(500)
            .for_each(|commands| drop(client.pipeline(commands)));
        let bytes = client.run("MEMORY USAGE k").integer().unwrap() as usize;
        assert!(bytes <= most * ELEMENTS, "{add}: {bytes} bytes");
        client.run("DEL k");
    }
}

/// Results are copied and applied in parts, whose bounds these sizes meet.
#[test]
fn stored_sets_are_whole_also_after_a_kill() {
    store_sets(Server::subject());
    store_sets(Server::follower());
}

fn store_sets(mut server: Server) {
    const SIZES: [i64; 6] = [255, 256, 257, 512, 4096, 9000];
    let mut client = server.connect();
    for size in SIZES {
        let mut add = vec!["SADD".to_owned(), format!("set:{size}")];
        add.extend((0..size).map(|number| format!("m{number}")));
        assert_eq!(client.call(&add).integer(), Some(size));
        assert!(client.run(&format!("SET replaced:{size} v")).is_ok());
        for target in ["new", "replaced"] {
            let stored = client.run(&format!("SUNIONSTORE {target}:{size} set:{size}"));
            assert_eq!(stored.integer(), Some(size));
        }
    }
    server.kill();
    server.restart();
    let mut client = server.connect();
    for size in SIZES {
        let common = format!("SINTERCARD 3 set:{size} new:{size} replaced:{size}");
        assert_eq!(client.run(&common).integer(), Some(size));
    }
}

#[test]
fn lists_around_the_limit_of_packing_come_back_from_a_checkpoint_as_they_were() {
    let mut server = Server::subject();
    let (mut client, lengths) = (server.connect(), [513, 1024, 1025]);
    for length in lengths {
        let push = |number: i32| vec!["RPUSH".into(), format!("q{length}"), number.to_string()];
        client.pipeline(&Vec::from_iter((0..length).map(push)));
    }
    let state = |client: &mut Connection| {
        let values = lengths.map(|length| client.run(&format!("LRANGE q{length} 0 -1")));
        (values, client.run("MEMORY USAGE q1024"))
    };
    let before = state(&mut client);
    assert_eq!(before.0[1].items().len(), 1024);
    assert!(client.run("SAVE").is_ok());
    server.kill();
    server.restart();
    assert_eq!(state(&mut server.connect()), before);
}
