"""Assembles the files of a release, and runs the Debian package's commands without systemd. `packaging/check` calls it."""

import contextlib
import os
import random
import re
import shlex
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(os.environ["PROGRAMS"]).resolve()
PATH = f"{PROGRAMS}:{os.environ['PATH']}"
PATIENCE_SECONDS = 120

Environment = dict[str, str]

dist: Path


def setUpModule() -> None:
    global dist
    dist = Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
    subprocess.run([HERE / "assemble", PROGRAMS, dist], check=True)


def free_ports(count: int) -> list[str]:
    """Returns ports that are free, as are those for other nodes above them. Outgoing connections get higher ones."""
    ports: list[str] = []
    for port in random.sample(range(12000, 17000), 1000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 10000)):
            ports.append(str(port))
        if len(ports) == count:
            return ports
    raise AssertionError("there are no free ports")


def output(*command: str | Path) -> str:
    done = subprocess.run(command, env={"PATH": PATH}, capture_output=True, text=True, timeout=600, check=False)
    return done.stdout.strip()


class Processes(unittest.TestCase):
    """Has a temporary folder, and ends the processes that it has started."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, command: list[str], environment: Environment) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, env={"PATH": PATH, "COTERIE_LOGLEVEL": "warning", **environment})
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process


class Release(unittest.TestCase):
    def test_the_files_are_stripped_complete_and_in_the_checksums(self) -> None:
        [archive], [package] = dist.glob("*.tar.gz"), dist.glob("*.deb")
        checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=dist, capture_output=True, text=True, check=True)
        self.assertEqual(checked.stdout.splitlines(), [f"{archive.name}: OK", f"{package.name}: OK"])
        self.assertRegex(output("dpkg-deb", "--field", package, "Depends"), r"^libc6 \(>= 2\.\d+\)")
        subprocess.run([HERE / "smoke-test", archive], check=True)

        image, architecture = dist / "image", output("dpkg", "--print-architecture")
        self.assertNotIn(".symtab", output("readelf", "--sections", image / architecture / "coterie"))
        licenses = (image / "THIRD-PARTY-LICENSES").read_text(errors="replace")
        for holder in ("Tokio Contributors", "Jason Evans", "Lua.org"):
            self.assertTrue(holder in licenses, holder)
        dockerfile = (image / "Dockerfile").read_text().replace("$TARGETARCH", architecture)
        self.assertEqual(len(re.findall("^FROM ", dockerfile, re.MULTILINE)), 1)
        copied = [source for line in re.findall("^COPY (.*)", dockerfile, re.MULTILINE) for source in line.split()[:-1]]
        self.assertCountEqual(copied, [str(it.relative_to(image)) for it in image.rglob("*") if it.is_file() and it.name != "Dockerfile"])
        subprocess.run([PROGRAMS / "../tmp/packaging/node/node_modules/.bin/dockerfile-utils", "lint", image / "Dockerfile"], check=True)


class Debian(Processes):
    def test_the_service_of_the_package_starts_and_stops(self) -> None:
        [package], root = dist.glob("*.deb"), self.folder / "root"
        subprocess.run(["dpkg-deb", "--extract", package, root], check=True)
        version = output("dpkg-deb", "--field", package, "Version").strip()
        self.assertRegex(version, r"^0\.1\.\d+$")
        for program in ("coterie", "coterie-ctl"):
            said = output(root / "usr/bin" / program, "--version")
            self.assertRegex(said, rf"^{program} {version} \(commit \w+, data format \d+, protocol \d+\)")
        self.assertIn("maxmemory", output("zcat", root / "usr/share/man/man1/coterie.1.gz"))
        self.assertEqual(len(list(root.glob("usr/share/doc/coterie/examples/*.toml"))), 8)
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


if __name__ == "__main__":
    unittest.main()
