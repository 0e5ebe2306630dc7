//! Many clients of one thread, whose requests and replies share system calls.

use coterie_harness::{Connection, Options, Program, Server, encode_command, wait_until};

/// More than fit into one call.
const CLIENTS: usize = 150;

fn one_thread() -> Options {
    Options::new(Program::Subject).flag("threads", "1")
}

/// Runs a test with `io_uring`, where the system allows it, and without. The fault tier checks that it does.
fn both_ways(test: impl Fn(&Server)) {
    for setting in ["yes", "no"] {
        test(&Server::start(one_thread().flag("io-uring", setting)));
    }
}

fn connect(server: &Server, count: usize) -> Vec<Connection> {
    let mut clients = Vec::from_iter((0..count).map(|_| server.connect()));
    for client in &mut clients {
        assert_eq!(client.run("PING").text(), "PONG");
    }
    clients
}

fn send(client: &mut Connection, words: &[&str]) {
    client.send(&encode_command(words)).expect("it is open");
}

/// Has each client ask for a text of its own, of sizes around those of the server's buffers.
fn echo(server: &Server, clients: &mut [Connection]) {
    // A request with the fourth has exactly 16 KiB.
    const SIZES: [usize; 7] = [5, 600, 5, 16_360, 5, 20_000, 3_000];
    for turn in 0..SIZES.len() {
        let text = |index: usize| format!("{index:0>0$}", SIZES[(index + turn) % SIZES.len()]);
        server.frozen(|| {
            for (index, client) in clients.iter_mut().enumerate() {
                send(client, &["ECHO", &text(index)]);
            }
        });
        for (index, client) in clients.iter_mut().enumerate() {
            assert!(client.read().text() == text(index), "client {index}");
        }
    }
}

#[test]
fn each_client_gets_its_own_replies() {
    both_ways(|server| echo(server, &mut connect(server, CLIENTS)));
}

#[test]
fn clients_that_leave_or_are_killed_in_a_round_are_closed_and_the_others_served() {
    both_ways(|server| {
        let mut killer = server.connect();
        let [mut killed, mut ending, leaving, mut staying] = [(); 4].map(|()| connect(server, 40));
        let ids = killed.iter_mut().map(|it| it.run("CLIENT ID").integer());
        let ids = Vec::from_iter(ids.map(|id| id.expect("an id").to_string()));
        server.frozen(|| {
            for (index, mut leaves) in leaving.into_iter().enumerate() {
                if index == 20 {
                    (ids.iter()).for_each(|id| send(&mut killer, &["CLIENT", "KILL", "ID", id]));
                }
                send(&mut leaves, &["PING"]);
                send(&mut killed[index], &["PING"]);
                send(&mut staying[index], &["INCR", "count"]);
                send(&mut ending[index], &["INCR", "count"]);
                ending[index].shutdown_write();
            }
        });
        let served = staying.iter_mut().chain(&mut ending);
        let mut counts = Vec::from_iter(served.filter_map(|it| it.read().integer()));
        counts.sort_unstable();
        assert_eq!(counts, Vec::from_iter(1..=80));
        for client in killed.iter_mut().chain(&mut ending) {
            let (rest, is_closed) = client.read_bytes_until(|_| false);
            assert!(is_closed && matches!(&rest[..], b"" | b"+PONG\r\n"));
        }
        wait_until("41 clients", || staying[0].info("connected_clients") == 41);
    });
}

#[test]
fn short_replies_that_fill_a_socket_arrive_whole_and_are_counted_once() {
    const REQUESTS: usize = 1_500;
    both_ways(|server| {
        let (mut late, mut prompt) = (connect(server, 2), server.connect());
        let value = String::from_iter((0..3_000).map(|number| format!("{number:05}")));
        assert!(prompt.call(&["SET", "k", &value]).is_ok());
        assert!(prompt.run("CONFIG RESETSTAT").is_ok());
        for start in 0..REQUESTS {
            for client in &mut late {
                send(client, &["GETRANGE", "k", &start.to_string(), "-1"]);
            }
            assert_eq!(prompt.run("PING").text(), "PONG");
        }
        let mut bytes = "+OK\r\n".len() + REQUESTS * "+PONG\r\n".len();
        for client in &mut late {
            for start in 0..REQUESTS {
                let (reply, raw) = client.read_raw().expect("a reply");
                assert!(reply.text() == value[start..], "reply {start}");
                bytes += raw.len();
            }
        }
        assert_eq!(prompt.info("total_net_output_bytes"), bytes as u64);
    });
}

#[test]
fn requests_that_are_queued_one_by_one_count_against_the_query_limit() {
    let server = Server::start(one_thread().flag("client-query-buffer-limit", "1mb"));
    let (mut client, mut other, value) = (server.connect(), server.connect(), "x".repeat(1_000));
    assert!(client.run("MULTI").is_ok());
    let queued = (0..2_000).take_while(|_| {
        assert_eq!(other.run("PING").text(), "PONG");
        client.try_call(&["SET", "k", &value]).is_ok()
    });
    assert!((400..1_100).contains(&queued.count()));
}
