//! Follows `docs/guides/tutorial.md`, on free ports.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command};

use coterie_harness::pages::{blocks, text};
use coterie_harness::site::Site;
use coterie_harness::{built, free_port, repository, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use crate::browser::browser_script;
use crate::clients::packages::run_script;
use crate::http_api::fits;

/// A program that keeps its terminal. It is stopped gracefully, so that `coterie-ctl local` stops its nodes.
struct Terminal(Child);

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

/// Returns a page with these ports in place of 7001 to 7003.
pub fn with_ports(page: &str, ports: [u16; 3]) -> String {
    // In two steps: a port may contain the digits of another.
    let mut page = page.replace("700", "{port}");
    for (number, port) in (1..).zip(ports) {
        page = page.replace(&format!("{{port}}{number}"), &port.to_string());
    }
    page.replace("{port}", "700")
}

fn consecutive_ports() -> [u16; 3] {
    loop {
        let mut ports = [free_port(), free_port(), free_port()];
        ports.sort_unstable();
        if ports[2] - ports[0] == 2 {
            return ports;
        }
    }
}

fn shell(directory: &Path, line: &str) -> Command {
    let ctl = built("coterie-ctl");
    let programs = ctl.parent().expect("a folder").display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(directory);
    shell.env("PATH", path).env("no_proxy", "*");
    // Other tests keep the machine busy.
    shell.env("COTERIE_FAILURE_TIMEOUT_MS", "20000");
    shell
}

#[test]
fn the_data_survives_the_leader() {
    let folder = tempfile::tempdir().expect("a folder");
    let directory = folder.path();
    let read = |name: &str| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let (ports, site) = (consecutive_ports(), Site::at(consecutive_ports()[0]));
    let page = text(&repository().join("docs/guides/tutorial.md"))
        .replace("9121", "{http}")
        .replace("8080", "{api}")
        .replace(
            "--nodes 3",
            "--nodes 3 --port 7001 --api-port {api} --http-port {http}",
        )
        .replace("$ redis-cli", "$ redis-cli --no-raw");
    let api = Site::at(consecutive_ports()[0]);
    let page = with_ports(&page, ports)
        .replace("{http}", &site.port.to_string())
        .replace("{api}", &api.port.to_string());
    let lines = blocks(&page, "console");
    assert!(lines.len() > 20, "{lines:?}");

    let mut terminals = Vec::new();
    for step in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let (line, shown) = (&step[0][2..], step[1..].join("\n"));
        let printed = || {
            let output = shell(directory, line).output().expect("a shell");
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        };
        if line.starts_with("coterie-ctl local") || line.starts_with("coterie ") {
            let output = File::create(directory.join("output")).expect("a file");
            let mut program = shell(directory, &format!("exec {line} 2>&1"));
            terminals.push(Terminal(program.stdout(output).spawn().expect("a shell")));
            wait_until(line, || fits(&read("output"), &shown));
            // A reader types more slowly than the nodes agree on this.
            wait_until("the cluster outlasts its first node", || {
                let logs = ports.map(|port| read(&format!("tutorial-cluster/{port}.log")));
                logs.iter().all(|log| log.contains("3 nodes vote on"))
            });
        } else if line.starts_with("coterie-ctl") || line.starts_with("curl") {
            wait_until(line, || fits(&printed(), &shown));
        } else {
            assert_eq!(printed(), shown, "{line}");
        }
    }
    let console = format!("http://127.0.0.1:{}/", site.port);
    run_script(browser_script("tutorial.js").args([&console, ""]), |_| {
        false
    });
    assert_eq!(site.json("/api/session")["mayWrite"], true);
    assert!(api.text("/api/v1/kv/greeting").contains("hello"));
}
