"""Paths, commands, threads and waiting, for all tests in this folder."""

import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

PACKAGING = Path(__file__).resolve().parent.parent
CHART = PACKAGING / "helm/coterie"
PATIENCE_SECONDS = 120

_thread_errors: list[BaseException] = []


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the output of a command, which must succeed."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def render(
    *values: str, release: str = "coterie", namespace: str = "default", chart: Path = CHART, kubernetes: str = "1.34.0"
) -> list[dict[str, Any]]:
    """Returns the objects of the chart. Each of `values` is NAME=JSON."""
    options = [f"--namespace={namespace}", f"--kube-version={kubernetes}", *(f"--set-json={it}" for it in values)]
    return [it for it in yaml.safe_load_all(run("helm", "--kubeconfig=/dev/null", "template", release, chart, *options)) if it]


def in_background(work: Callable[[], object]) -> threading.Thread:
    """Starts a thread whose exception fails the test."""

    def watched() -> None:
        try:
            work()
        except Exception as error:
            _thread_errors.append(error)
            raise

    thread = threading.Thread(target=watched, daemon=True)
    thread.start()
    return thread


def check_threads() -> None:
    if _thread_errors:
        raise AssertionError("a thread has failed") from _thread_errors.pop()


def eventually(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        check_threads()
        assert time.monotonic() < deadline, f"it never happened that {what}"
        time.sleep(0.2)


def issue_certificate(folder: Path, names: str) -> None:
    """Writes a new CA's ca.crt, and its tls.crt and tls.key for a server and client with these alternative names."""
    folder.mkdir(exist_ok=True)
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30"]
    run(*request, "-subj", "/CN=ca", "-keyout", folder / "ca.key", "-out", folder / "ca.crt")
    request += ["-CA", str(folder / "ca.crt"), "-CAkey", str(folder / "ca.key")]
    for extension in ("basicConstraints=CA:FALSE", "extendedKeyUsage=serverAuth,clientAuth", f"subjectAltName={names}"):
        request += ["-addext", extension]
    run(*request, "-subj", "/CN=server", "-keyout", folder / "tls.key", "-out", folder / "tls.crt")
