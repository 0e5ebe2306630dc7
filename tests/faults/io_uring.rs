//! The server uses `io_uring` where it may, and goes on where the system refuses it.

use coterie_harness::{Options, Program, Server, encode_command};

fn one_thread() -> Options {
    Options::new(Program::Subject).flag("threads", "1")
}

fn has_ring(server: &Server) -> bool {
    let open = std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("it runs");
    let mut files = open.flatten().flat_map(|it| it.path().read_link());
    files.any(|file| file.ends_with("anon_inode:[io_uring]"))
}

/// Has the server find the requests of many clients at once, several times, and checks the replies.
fn serve_batches(server: &Server) {
    let mut clients = Vec::from_iter((0..50).map(|_| server.connect()));
    for size in [5, 5, 600, 20_000, 5] {
        let text = |index: usize| format!("{index:0>size$}");
        server.frozen(|| {
            for (index, client) in clients.iter_mut().enumerate() {
                client
                    .send(&encode_command(&["ECHO", &text(index)]))
                    .unwrap();
            }
        });
        let replies = clients.iter_mut().map(|client| client.read().text());
        assert!(replies.eq((0..50).map(text)));
    }
}

#[test]
fn a_ring_is_opened_only_if_wanted() {
    let server = Server::start(one_thread().flag("io-uring", "no"));
    serve_batches(&server);
    assert!(!has_ring(&server));
    server.connect().expect_ok("CONFIG SET io-uring yes");
    serve_batches(&server);
    assert!(
        has_ring(&server),
        "this test needs Linux 6.1 or later, with io_uring allowed"
    );
}

#[test]
fn a_system_that_refuses_io_uring_costs_no_request() {
    for (call, message) in [
        ("io_uring_setup", "io_uring is not available"),
        ("io_uring_enter", "continues without"),
    ] {
        let trace = format!("--trace={call}");
        let fault = format!("--inject={call}:error=EPERM");
        let strace = ["strace", "-Df", "-o/dev/null", &trace, &fault];
        let server = Server::start(one_thread().launcher(&strace));
        serve_batches(&server);
        assert!(!has_ring(&server));
        let log = server.log_tail();
        assert!(log.contains(message), "{log}");
    }
}
