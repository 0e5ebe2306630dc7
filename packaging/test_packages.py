"""Runs the commands of the packages without systemd and without containers. `packaging/check` calls it."""

import contextlib
import os
import random
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
import time
import unittest
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(os.environ["PROGRAMS"]).resolve()
PATH = f"{PROGRAMS}:{HERE / 'container'}:{os.environ['PATH']}"
PASSWORD = "a password"
PATIENCE_SECONDS = 120
FOUNDING = {"FOUND_CLUSTER": "yes"}

Environment = dict[str, str]


def free_ports(count: int) -> list[str]:
    """Returns ports that are free, as are those for other nodes above them. Outgoing connections get higher ones."""
    ports: list[str] = []
    for port in random.sample(range(12000, 22000), 1000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 10000)):
            ports.append(str(port))
        if len(ports) == count:
            return ports
    raise AssertionError("there are no free ports")


def output(*command: str | Path) -> str:
    environment = {"PATH": PATH, "REDISCLI_AUTH": PASSWORD}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=600, check=False)
    return done.stdout.strip()


def eventually(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"it never happened that {what}"
        time.sleep(0.2)


def load(name: str) -> Any:
    return next(yaml.safe_load_all((HERE / "container" / name).read_text()))


class Processes(unittest.TestCase):
    """Has a temporary folder, and ends the processes that it has started."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, command: list[str], environment: Environment) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, env={"PATH": PATH, "COTERIE_LOGLEVEL": "warning", **environment})
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process


class Debian(Processes):
    def test_the_service_of_the_package_starts_and_stops(self) -> None:
        subprocess.run([HERE / "debian/build", PROGRAMS, self.folder], check=True)
        root = self.folder / "root"
        subprocess.run(["dpkg-deb", "--extract", *self.folder.glob("*.deb"), root], check=True)
        version = output("dpkg-deb", "--field", *self.folder.glob("*.deb"), "Version").strip()
        self.assertRegex(version, r"^0\.1\.\d+$")
        for program in ("coterie", "coterie-ctl"):
            said = output(root / "usr/bin" / program, "--version")
            self.assertRegex(said, rf"^{program} {version} \(commit \w+, data format \d+, protocol \d+\)")
        self.assertIn("maxmemory", output("zcat", root / "usr/share/man/man1/coterie.1.gz"))
        self.assertEqual(len(list(root.glob("usr/share/doc/coterie/examples/*.toml"))), 7)
        for shell in ("bash-completion", "fish", "zsh"):
            [script] = root.glob(f"usr/share/{shell}/*/*coterie-ctl*")
            self.assertIn("drain", script.read_text())

        unit = self.folder / "coterie.service"
        text = (root / "lib/systemd/system/coterie.service").read_text()
        unit.write_text(re.sub(r"/(usr|etc)/", rf"{root}/\1/", text))
        verified = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, check=True)
        self.assertNotIn(b"coterie.service", verified.stderr)
        subprocess.run(["systemd-analyze", "security", "--offline=yes", "--threshold=20", unit], check=True, capture_output=True)

        supervisor = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        supervisor.bind(str(self.folder / "notify"))
        supervisor.settimeout(PATIENCE_SECONDS)
        [port] = free_ports(1)
        command = shlex.split(re.findall("^ExecStart=(.*)", unit.read_text(), re.MULTILINE)[0])
        flags = ["--dir", str(self.folder / "data"), "--port", port]
        server = self.start(command + flags, {"NOTIFY_SOCKET": str(self.folder / "notify")})
        while b"READY=1" not in supervisor.recv(1000):
            pass
        self.assertEqual(output("redis-cli", "-p", port, "PING"), "PONG")
        server.terminate()
        self.assertEqual(server.wait(PATIENCE_SECONDS), 0)

    def test_completion(self) -> None:
        def completed(line: str) -> list[str]:
            words = line.split()
            script = f"""source {shlex.quote(str(HERE / "debian/completion.bash"))}
                source <(coterie-ctl completions bash)
                [[ $(complete -p {words[0]}) =~ -F.([a-z_]+) ]]
                COMP_WORDS=({line}); COMP_CWORD={len(words) - 1}
                "${{BASH_REMATCH[1]}}" {words[0]} {words[-1]} {words[-2]}; echo "${{COMPREPLY[@]}}" """
            return output("bash", "-c", script).split()

        self.assertEqual(completed("coterie --maxmemory-p"), ["--maxmemory-policy"])
        self.assertEqual(completed("coterie-ctl node dr"), ["drain"])
        self.assertEqual(completed("coterie-ctl cluster status --addr"), ["--address"])


class Containers(Processes):
    """Each node gets ports of this machine in place of its name, and a folder in place of its volume."""

    def start_all(self, nodes: list[tuple[list[str], Environment]]) -> list[tuple[Environment, subprocess.Popen[bytes]]]:
        free = iter(free_ports(3 * len(nodes)))
        ports = {command[1]: next(free) for command, _ in nodes}
        started = []
        for number, (command, given) in enumerate(nodes):
            local = {
                "COTERIE_BIND": "127.0.0.1",
                "COTERIE_FAILURE_TIMEOUT_MS": "20000",
                "COTERIE_HTTP_BIND": "127.0.0.1",
                "COTERIE_PORT": ports[command[1]],
                "COTERIE_DIR": str(self.folder / str(number)),
            }
            local |= {name: next(free) for name in ("COTERIE_HTTP_PORT", "COTERIE_API_PORT") if name in given}
            members = [f"127.0.0.1:{ports[name]}" for name in command[1:]]
            started.append((given | local, self.start([command[0], *members], given | local)))
        return started

    def wait_until_healthy(self, node: Environment) -> None:
        address = f"127.0.0.1:{node['COTERIE_PORT']}"
        status = ["coterie-ctl", "cluster", "status", "--address", address]

        def is_healthy() -> bool:
            has_all = "cluster_known_nodes:3" in self.ask(node, "CLUSTER", "INFO")
            return has_all and subprocess.run(status, env={"PATH": PATH, **node}, capture_output=True, check=False).returncode == 0

        eventually("three nodes are well", is_healthy)

    def ask(self, node: Environment, *words: str) -> str:
        return output("redis-cli", "-p", node["COTERIE_PORT"], *words)

    def test_compose_forms_a_cluster_that_outlives_its_addresses_and_a_volume(self) -> None:
        services = load("compose.yaml")["services"].values()
        nodes = [
            (it["command"], {name: PASSWORD if value.startswith("$") else value for name, value in it["environment"].items()})
            for it in services
        ]
        started = self.start_all([(command, given | FOUNDING) for command, given in nodes])
        self.wait_until_healthy(started[2][0])
        eventually("a key is set", lambda: self.ask(started[1][0], "SET", "key", "kept") == "OK")
        for _, process in started:
            process.kill()
            process.wait()

        started = self.start_all(nodes)
        self.wait_until_healthy(started[0][0])
        first, process = started[0]
        process.kill()
        process.wait()
        shutil.rmtree(first["COTERIE_DIR"])
        assert isinstance(process.args, list)
        self.start(process.args, first)
        eventually("the first has joined anew", lambda: self.ask(first, "GET", "key") == "kept")

    def test_the_pods_of_the_stateful_set_pass_their_probes(self) -> None:
        spec = load("kubernetes.yaml")["spec"]
        container = spec["template"]["spec"]["containers"][0]
        environment = {it["name"]: it.get("value", PASSWORD) for it in container["env"]}
        environment["COTERIE_CLUSTER_ANNOUNCE_IP"] = "127.0.0.1"
        commands = [[word.replace("$(POD_NAME)", f"coterie-{n}") for word in container["command"]] for n in range(spec["replicas"])]
        for node, _ in self.start_all([(command, environment | FOUNDING) for command in commands]):
            self.wait_until_healthy(node)
            for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                url = f"http://127.0.0.1:{node['COTERIE_HTTP_PORT']}{container[probe]['httpGet']['path']}"
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=PATIENCE_SECONDS) as answer:
                    self.assertEqual(answer.status, 200)


if __name__ == "__main__":
    unittest.main()
