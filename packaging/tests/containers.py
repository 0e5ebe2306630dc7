"""Stands in for a container engine: runs a command as the Dockerfile's user, in namespaces and a root folder of its own."""

import contextlib
import json
import os
import re
import select
import shlex
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from network import GATEWAY, Host
from support import PACKAGING, PATIENCE_SECONDS

DOCKERFILE = (PACKAGING / "container/Dockerfile").read_text()
# These are in every Debian image. A script that needs another program fails here, as it would in the real one.
BASE_PROGRAMS = ["cat", "env", "grep", "sed", "seq", "setpriv", "sh", "sleep", "timeout", "wc"]


def instruction(name: str) -> str:
    found: list[str] = re.findall(rf"^{name} (.*)", DOCKERFILE, re.MULTILINE)
    return found[-1]


USER, GROUP = map(int, instruction("USER").split(":"))
ENTRYPOINT: list[str] = json.loads(instruction("ENTRYPOINT"))
COMMAND: list[str] = json.loads(instruction("CMD"))
ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/bin"} | dict(it.split("=") for it in shlex.split(instruction("ENV")))


def image() -> list[str | Path]:
    """Returns the options of bwrap for a root folder with this machine's libraries and the programs of the image."""
    options: list[str | Path] = ["--proc", "/proc", "--dev", "/dev", "--dir", "/tmp"]
    for folder in ("/usr", "/usr/bin", "/usr/local", "/usr/local/bin", "/etc", "/etc/ssl", "/run", instruction("WORKDIR")):
        options += ["--perms", "755", "--dir", folder]
    options += ["--symlink", "usr/bin", "/bin"]
    for folder in ("/lib", "/lib64", "/usr/lib", "/usr/lib64"):
        options += ["--ro-bind-try", folder, folder]
    installed = re.findall(r"apt-get install (.*)", DOCKERFILE)[-1].split()
    if "ca-certificates" in installed:
        options += ["--ro-bind", *["/etc/ssl/certs/ca-certificates.crt"] * 2]
    for name in BASE_PROGRAMS + [it for it in installed if it == "curl"]:
        options += ["--ro-bind", str(shutil.which(name, path="/usr/bin:/bin")), f"/usr/bin/{name}"]
    programs = Path(os.environ["PROGRAMS"])
    scripts = [PACKAGING / it for it in re.findall(r"^COPY packaging/(\S+)", DOCKERFILE, re.MULTILINE)]
    for program in (programs / "coterie", programs / "coterie-ctl", *scripts):
        options += ["--ro-bind", program, f"/usr/local/bin/{program.name}"]
    return options


@dataclass
class Specification:
    command: list[str]
    environment: dict[str, str]
    # By the path in the container: the folder, and whether it is writable.
    mounts: dict[str, tuple[Path, bool]]
    # Domains in which short names are looked up.
    search: list[str] = field(default_factory=list)


class Container:
    """Its command is PID 1, has no capabilities, and can write only to its mounts."""

    def __init__(self, host: Host, specification: Specification, log: Path) -> None:
        self.environment = ENVIRONMENT | specification.environment
        command = ["nsenter", f"--net=/run/netns/{host.namespace}", "bwrap", *image()]
        command += ["--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", host.name]
        for path, (folder, is_writable) in specification.mounts.items():
            command += ["--bind" if is_writable else "--ro-bind", folder, path]
        files = {
            "/etc/resolv.conf": f"nameserver {GATEWAY}\nsearch {' '.join(specification.search)}\noptions ndots:5\n",
            "/etc/hosts": f"127.0.0.1 localhost\n{host.address} {host.name}\n",
        }
        with contextlib.ExitStack() as stack:
            reader, writer = os.pipe()
            descriptors = [writer]
            for path, text in files.items():
                file = stack.enter_context(tempfile.TemporaryFile("w+"))
                file.write(text)
                file.seek(0)
                descriptors.append(file.fileno())
                command += ["--perms", "644", "--file", str(file.fileno()), path]
            command += ["--remount-ro", "/", "--chdir", instruction("WORKDIR")]
            command += ["--info-fd", str(writer), *self.as_user(specification.command)]
            output = stack.enter_context(log.open("a"))
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, pass_fds=descriptors)
            os.close(writer)
            with open(reader) as information:
                self.pid: int = json.load(information)["child-pid"]

    def as_user(self, command: list[str]) -> list[str]:
        drop = ["/usr/bin/setpriv", f"--reuid={USER}", f"--regid={GROUP}", "--clear-groups", "--no-new-privs", "--bounding-set=-all"]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return [*drop, "--inh-caps=-all", "/usr/bin/env", "--ignore-environment", *variables, *command]

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        return subprocess.run(enter + self.as_user(list(command)), capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)

    def stop(self, grace_seconds: float) -> int:
        """Sends SIGTERM, and SIGKILL once the time is over. Returns the exit code."""
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError), open(os.pidfd_open(self.pid)) as process:
                if grace_seconds > 0:
                    signal.pidfd_send_signal(process.fileno(), signal.SIGTERM)
                if not select.select([process], [], [], max(grace_seconds, 0))[0]:
                    signal.pidfd_send_signal(process.fileno(), signal.SIGKILL)
        return self.process.wait()


def print_logs(folder: Path) -> None:
    for log in sorted(folder.glob("*.log")):
        print(f"\n--- The end of {log.name}", *log.read_text(errors="replace").splitlines()[-30:], sep="\n")
