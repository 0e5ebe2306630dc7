"""Runs the services of the Compose file with their names, volumes and health checks, while a client writes."""

import contextlib
import json
import re
import shutil
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path

import yaml
from containers import COMMAND, ENTRYPOINT, GROUP, USER, Container, Specification, print_logs
from network import Host, Network, get
from support import PACKAGING, PATIENCE_SECONDS, eventually
from writer import Writer

SERVICES = yaml.safe_load((PACKAGING / "container/compose.yaml").read_text())["services"]
VARIABLES = {"PASSWORD": "a password", "CLUSTER_SECRET": "s" * 32}


class Compose(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.hosts: dict[str, Host] = {}
        self.containers: dict[str, Container] = {}
        self.network = Network(lambda name: [host.address] if (host := self.hosts.get(name)) else [])
        self.addCleanup(self.network.close)
        self.addCleanup(lambda: [self.kill(it) for it in list(self.hosts)])
        self.writer = self.enterContext(contextlib.closing(Writer(self.addresses, VARIABLES["PASSWORD"])))

    @contextlib.contextmanager
    def logs_on_failure(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            print_logs(self.folder)
            raise

    def addresses(self) -> list[str]:
        return [it.address for it in self.hosts.copy().values()]

    def specification(self, name: str) -> Specification:
        given = SERVICES[name]["environment"]
        environment = {key: re.sub(r"\$\{(\w+):\?.*\}", lambda it: VARIABLES[it[1]], value) for key, value in given.items()}
        volume, path = SERVICES[name]["volumes"][0].split(":")
        (self.folder / volume).mkdir(exist_ok=True)
        shutil.chown(self.folder / volume, USER, GROUP)
        return Specification(ENTRYPOINT + SERVICES[name].get("command", COMMAND), environment, {path: (self.folder / volume, True)})

    def start(self, name: str, specification: Specification | None = None, address: str | None = None) -> None:
        host = Host(self.network, name, address)
        self.containers[name] = Container(host, specification or self.specification(name), self.folder / f"{name}.log")
        self.hosts[name] = host

    def kill(self, name: str, grace_seconds: int = 0) -> int:
        code = self.containers.pop(name).stop(grace_seconds)
        self.hosts.pop(name).close()
        return code

    def is_healthy(self, name: str) -> bool:
        kind, *command = SERVICES[name]["healthcheck"]["test"]
        self.assertEqual(kind, "CMD")
        self.assertIsNone(self.containers[name].process.poll(), f"{name} has exited")
        return self.containers[name].execute(*command).returncode == 0

    def members(self) -> set[str]:
        done = self.containers["two"].execute("coterie-ctl", "cluster", "nodes", "--json")
        self.assertEqual(done.returncode, 0, done.stderr)
        return {it["id"] for it in json.loads(done.stdout)["nodes"]}

    def wait_for_cluster(self) -> set[str]:
        """Waits for three healthy members that have all writes, and returns their IDs."""
        eventually("all health checks pass", lambda: all(map(self.is_healthy, SERVICES)))
        eventually("there are three members", lambda: len(self.members()) == 3)
        eventually("the cluster is healthy", lambda: self.containers["two"].execute("coterie-ctl", "cluster", "status").returncode == 0)
        self.writer.check()
        return self.members()

    def lose_first_volume(self, members: set[str]) -> None:
        self.kill("one")
        shutil.rmtree(self.folder / "one")
        self.start("one")
        self.assertEqual(len(members & self.wait_for_cluster()), 2)

    def test_the_cluster_outlives_its_addresses_and_a_volume(self) -> None:
        with self.logs_on_failure():
            self.start("three")
            eventually("the first node logs why it waits", (self.folder / "three.log").read_text)
            self.assertFalse(self.is_healthy("three"))
            self.assertNotEqual(self.kill("three", PATIENCE_SECONDS), 128 + 9, "a node that waits ignores SIGTERM")
            for name in SERVICES:
                self.start(name)
            members = self.wait_for_cluster()
            page = int(SERVICES["one"]["ports"][-1].split(":")[-1])
            self.assertIn("<html", get(self.hosts["one"].address, page, "/", f"default:{self.writer.password}")[1])

            # After a reboot, an engine hands out the same addresses in another order.
            addresses = [self.hosts[it].address for it in SERVICES]
            for name in SERVICES:
                self.kill(name)
            for name, address in zip(SERVICES, addresses[1:] + addresses[:1], strict=True):
                self.start(name, address=address)
            self.assertEqual(self.wait_for_cluster(), members)
            self.lose_first_volume(members)

    def test_a_cluster_from_start_member_changes_over_node_by_node(self) -> None:
        with self.logs_on_failure():
            for name in SERVICES:
                earlier = self.specification(name)
                earlier.command = [*ENTRYPOINT, "start-member", f"{name}:6379", *(f"{it}:6379" for it in SERVICES)]
                for variable in ("COTERIE_CLUSTER_SIZE", "COTERIE_JOIN", "COTERIE_CLUSTER_ANNOUNCE_HOSTNAME"):
                    del earlier.environment[variable]
                earlier.environment["FOUND_CLUSTER"] = "yes"
                self.start(name, earlier)
            members = self.wait_for_cluster()
            for name in SERVICES:
                self.assertEqual(self.kill(name, PATIENCE_SECONDS), 0)
                self.start(name)
                self.assertEqual(self.wait_for_cluster(), members)
            self.lose_first_volume(members)

    def test_the_image_takes_the_commands_of_redis_image(self) -> None:
        volume = self.specification("one").mounts
        (self.folder / "one/redis.conf").write_text("port 7000\n")
        # Without IPv6, the server skips that address.
        address = "[::1]:7000" if Path("/proc/net/if_inet6").exists() else "127.0.0.1:7000"

        def ctl(*arguments: str) -> bool:
            return self.containers["one"].execute("coterie-ctl", "--address", address, *arguments).returncode == 0

        with self.logs_on_failure():
            for command in ("--port 7000", "redis.conf", "redis-server --port 7000", "coterie --port 7000"):
                self.start("one", Specification(ENTRYPOINT + command.split(), {}, volume))
                eventually(f"{command} serves", lambda: ctl("set", "key", "value"))
                self.assertTrue(ctl("backup", "backups"))
                self.assertEqual(self.kill("one", PATIENCE_SECONDS), 0)
            self.assertTrue(any((self.folder / "one/backups").iterdir()))
