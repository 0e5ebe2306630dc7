"""A real Kubernetes control plane (etcd, API server, controllers and scheduler), and clients for it."""

import contextlib
import http.client
import json
import secrets
import ssl
import subprocess
import time
from pathlib import Path
from typing import Any

from network import GATEWAY
from support import eventually, in_background, issue_certificate, run

Object = dict[str, Any]

CONTROLLERS = (
    "statefulset,job,endpointslice,disruption,garbagecollector,persistentvolume-binder,pvc-protection,serviceaccount,root-ca-cert-publisher"
)


class ControlPlane:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes: list[subprocess.Popen[bytes]] = []
        self.token = secrets.token_hex()
        self.kubeconfig = folder / "kubeconfig"
        self.common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        issue_certificate(folder, f"IP:{GATEWAY},DNS:kubernetes.default.svc")
        self.tls = ssl.create_default_context(cafile=folder / "ca.crt")
        (folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        configuration = {
            "clusters": [{"name": "test", "cluster": {"server": f"https://{GATEWAY}", "certificate-authority": str(folder / "ca.crt")}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(configuration))

    def start(self) -> None:
        folder, etcd, peers = self.folder, "http://127.0.0.1:2379", "http://127.0.0.1:2380"
        self.spawn(
            "etcd",
            f"--data-dir={folder}/etcd",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--bind-address={GATEWAY}",
            f"--advertise-address={GATEWAY}",
            "--secure-port=443",
            f"--tls-cert-file={folder}/tls.crt",
            f"--tls-private-key-file={folder}/tls.key",
            f"--token-auth-file={folder}/tokens",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={folder}/tls.crt",
            f"--service-account-signing-key-file={folder}/tls.key",
            "--service-cluster-ip-range=10.58.0.0/24",
            # No controller is running that would take the taint of a new node away.
            "--disable-admission-plugins=TaintNodesByCondition",
            # The first copies a node's zone to the labels of its pods. The second only adds a field to StatefulSets.
            "--feature-gates=PodTopologyLabelsAdmission=true,MaxUnavailableStatefulSet=true",
        )
        eventually("the API server is ready", self.is_ready)
        # The scheduler can miss that a pod's claim was bound. By default it looks again after five minutes, longer than tests wait.
        self.spawn("kube-scheduler", *self.common, "--pod-max-in-unschedulable-pods-duration=5s")
        self.start_controllers()

    def start_controllers(self, *options: str) -> None:
        controllers = [f"--controllers={CONTROLLERS}", f"--root-ca-file={self.folder}/ca.crt", "--pvclaimbinder-sync-period=1s"]
        self.spawn("kube-controller-manager", *self.common, *controllers, *options)

    def restart_controllers(self, *options: str) -> None:
        process = self.processes.pop()
        process.kill()
        process.wait()
        self.start_controllers(*options)

    def spawn(self, *command: str) -> None:
        with (self.folder / f"{command[0]}.log").open("w") as log:
            # Collecting garbage less often saves CPU time.
            self.processes.append(subprocess.Popen(["env", "GOGC=400", *command], stdout=log, stderr=log))

    def is_ready(self) -> bool:
        for process in self.processes:
            assert process.poll() is None, f"{process.args!r} has exited"
        with contextlib.suppress(ConnectionError), contextlib.closing(self.send("GET", "/readyz")) as connection:
            return connection.getresponse().status == 200
        return False

    def close(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def send(self, method: str, path: str, body: Object | None = None) -> http.client.HTTPSConnection:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = http.client.HTTPSConnection(GATEWAY, context=self.tls)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection.request(method, path, json.dumps(body) if body else None, headers)
        return connection

    def call(self, method: str, path: str, body: Object | None = None, tolerate: tuple[int, ...] = ()) -> Object:
        with contextlib.closing(self.send(method, path, body)) as connection:
            response = connection.getresponse()
            answer: Object = json.load(response)
        assert response.status < 300 or response.status in tolerate, f"{method} {path}: {answer}"
        return answer

    def watch(self, path: str) -> dict[str, Object]:
        """Returns the objects of a collection by their UIDs, in a dictionary that keeps itself up to date."""
        objects: dict[str, Object] = {}

        def follow() -> None:
            version = ""
            while self.processes:
                with (
                    contextlib.suppress(OSError, http.client.HTTPException),
                    contextlib.closing(self.send("GET", f"{path}?watch=true&resourceVersion={version or 0}")) as connection,
                ):
                    for event in map(json.loads, connection.getresponse()):
                        assert event.get("type") in ("ADDED", "MODIFIED", "DELETED"), event
                        metadata = event["object"]["metadata"]
                        version = metadata["resourceVersion"]
                        if event["type"] == "DELETED":
                            del objects[metadata["uid"]]
                        else:
                            objects[metadata["uid"]] = event["object"]
                time.sleep(0.1)

        in_background(follow)
        return objects

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        return run("kubectl", f"--kubeconfig={self.kubeconfig}", *arguments, stdin=stdin)

    def helm(self, *arguments: str | Path) -> str:
        return run("helm", f"--kubeconfig={self.kubeconfig}", *arguments)
