//! Running in the background, and under a supervisor.

use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use coterie_harness::process::{Process, program};
use coterie_harness::{Connection, Protocol, free_port, wait_until};
use rustix::process::{Pid, Signal, kill_process};

#[test]
fn a_daemon_is_there_when_the_command_returns() {
    let directory = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let words = "- --daemonize yes --pidfile pid --logfile log";
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("settings"), format!("port {port}\ndir data\n")).expect("a file");
    let input = std::fs::File::open(path("settings")).expect("the file");
    let started = program(&directory, port, words, &[])
        .stdin(input)
        .output()
        .expect("the program");
    let said = String::from_utf8_lossy(&started.stderr).into_owned();
    assert!(started.status.success(), "{said}");
    let mut connection = Connection::open(port, Protocol::Resp2).expect("it listens");
    let info = connection.run("INFO server").text();
    let pid = std::fs::read_to_string(path("pid")).expect("the pid file");
    assert!(
        info.contains(&format!("process_id:{}\r\n", pid.trim())),
        "{info}"
    );

    // The reason why a second server can't start is printed before the command returns.
    let words = "--port {port} --dir other --daemonize yes";
    let second = program(&directory, port, words, &[])
        .output()
        .expect("the program");
    let said = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(
        !second.status.success() && said.contains("can't listen on"),
        "{said}"
    );

    connection.send(b"SHUTDOWN\r\n").expect("it listens");
    wait_until("it has ended", || !path("pid").exists());
}

#[test]
fn systemd_is_told_when_the_server_is_ready() {
    let directory = tempfile::tempdir().expect("a directory");
    let address = directory.path().join("notify");
    let socket = UnixDatagram::bind(&address).expect("a socket");
    socket
        .set_read_timeout(Some(coterie_harness::DEADLINE))
        .expect("a time limit");
    let port = free_port();
    let mut child = program(
        &directory,
        port,
        "--port {port} --dir data --supervised systemd",
        &[],
    )
    .env("NOTIFY_SOCKET", &address)
    .stdout(Stdio::null())
    .spawn()
    .expect("the program");
    let mut message = [0; 100];
    let told = socket.recv(&mut message);
    let is_there = Connection::open(port, Protocol::Resp2).is_ok();
    child.kill().expect("it runs");
    child.wait().expect("its end");
    let length = told.expect("a message");
    assert!(message[..length].starts_with(b"READY=1\n") && is_there);
}

#[test]
fn without_a_supervisor_it_starts_all_the_same() {
    let process = Process::start("--port {port} --dir data --supervised systemd", &[], "");
    wait_until("it tells that nobody waits for it", || {
        process.log().contains("NOTIFY_SOCKET")
    });
}

#[test]
fn a_restart_keeps_the_process_and_reads_the_settings_again() {
    let files = [("settings", "maxclients 77\n")];
    let input = "port {port}\ndir data\nlog-segment-size 4mb\n";
    let process = Process::start("settings -", &files, input);
    let process_id = |client: &mut Connection| {
        let info = client.run("INFO server").text();
        let line = info.lines().find(|line| line.starts_with("process_id:"));
        line.expect("the process id").to_owned()
    };
    let mut client = process.connect().expect("it listens");
    let before = process_id(&mut client);
    assert!(client.run("SET key kept").is_ok());
    assert!(
        client
            .run("COTERIE.NODE RESTART")
            .is_error("ERR 256 partitions")
    );
    assert!(
        client
            .run("COTERIE.NODE RESTART NOW")
            .is_error("ERR syntax")
    );

    let settings = process.directory.path().join("settings");
    std::fs::write(&settings, "maxclinets 78\n").expect("a file");
    wait_until("its start is complete", || {
        let refusal = client.run("COTERIE.NODE RESTART FORCE");
        assert!(refusal.is_error("ERR"), "{refusal}");
        refusal.to_string().contains("maxclinets")
    });

    std::fs::write(&settings, "maxclients 78\n").expect("a file");
    wait_until("it stops", || {
        // It refuses until its start is complete.
        !client
            .try_run("COTERIE.NODE RESTART FORCE")
            .is_ok_and(|it| it.is_error("ERR"))
    });
    wait_until("it has the new setting", || {
        let reply = process
            .connect()
            .and_then(|mut it| it.try_run("CONFIG GET maxclients").ok());
        reply.is_some_and(|it| it.items()[1].text() == "78")
    });
    let mut client = process.connect().expect("it listens");
    assert_eq!(client.run("GET key").text(), "kept");
    assert_eq!(process_id(&mut client), before);
}

/// A server in the background, which is killed on drop.
struct Daemon(Pid);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

#[test]
fn a_restart_follows_the_link_to_the_program_whatever_the_process_is_called() {
    const PROGRAM: &str = env!("CARGO_BIN_EXE_coterie");
    // A hard link needs the file system of the program.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let path = |name: &str| directory.path().join(name);
    std::os::unix::fs::symlink(PROGRAM, path("current")).expect("a link");
    let port = free_port();
    let words = format!("--port {port} --daemonize yes --pidfile pid --log-segment-size 4mb");
    let mut command = Command::new(path("current"));
    command.arg0("another-name").args(words.split(' '));
    let started = command
        .current_dir(directory.path())
        .output()
        .expect("the program");
    assert!(started.status.success(), "{started:?}");
    let pid = std::fs::read_to_string(path("pid")).expect("the pid file");
    let pid = pid.trim().parse().expect("a number");
    let _daemon = Daemon(Pid::from_raw(pid).expect("a process id"));
    let run = |line: &str| {
        Connection::open(port, Protocol::Resp2)
            .ok()?
            .try_run(line)
            .ok()
    };
    let run_id = || {
        let info = run("INFO server")?.to_string();
        Some(info.split_once("run_id:")?.1[..40].to_owned())
    };
    let restart = || {
        let before = run_id().expect("it answers");
        // It refuses until its start is complete.
        wait_until("it stops", || {
            run("COTERIE.NODE RESTART FORCE").is_none_or(|it| it.is_ok())
        });
        wait_until("it is back", || run_id().is_some_and(|it| it != before));
    };

    if std::fs::hard_link(PROGRAM, path("upgraded")).is_err() {
        std::fs::copy(PROGRAM, path("upgraded")).expect("a copy");
    }
    std::fs::remove_file(path("current")).expect("the link");
    std::os::unix::fs::symlink("upgraded", path("current")).expect("a link");
    restart();
    let running = std::fs::read_link(format!("/proc/{pid}/exe")).expect("it runs");
    assert!(running.ends_with("upgraded"), "{running:?}");

    std::fs::remove_file(path("current")).expect("the link");
    std::os::unix::fs::symlink("/bin/false", path("current")).expect("a link");
    let refusal = run("COTERIE.NODE RESTART FORCE").expect("it answers");
    assert!(refusal.text().contains("--version' fails"), "{refusal}");

    std::fs::remove_file(path("current")).expect("the link");
    restart();
}
