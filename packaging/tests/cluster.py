"""A Kubernetes cluster: the real control plane, with stand-ins for its kubelets, its DNS and a provisioner of volumes."""

import contextlib
import threading
from pathlib import Path

from control_plane import ControlPlane, Object
from network import Host, Network
from pods import Pod
from support import check_threads, in_background

ZONES = {f"machine-{n}": f"zone-{n % 3}" for n in range(6)}


class Cluster:
    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        # By their UIDs, including those that have ended.
        self.pods: dict[str, Pod] = {}
        self.provisioned: set[str] = set()
        self.closed = threading.Event()
        self.network = stack.enter_context(contextlib.closing(Network(self.resolve)))
        self.api = stack.enter_context(contextlib.closing(ControlPlane(folder / "control-plane")))
        self.api.start()
        self.manifests = self.api.watch("/api/v1/pods")
        self.claims = self.api.watch("/api/v1/persistentvolumeclaims")
        self.slices = self.api.watch("/apis/discovery.k8s.io/v1/endpointslices")
        for name, zone in ZONES.items():
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
            capacity = {"cpu": "8", "memory": "32Gi", "pods": "100"}
            self.api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {"capacity": capacity}})
        self.thread = in_background(self.follow)
        stack.callback(self.close)

    def follow(self) -> None:
        while not self.closed.wait(0.1):
            for uid, claim in self.claims.copy().items():
                if uid not in self.provisioned:
                    self.provision(uid, claim)
            manifests = self.manifests.copy()
            for uid, manifest in manifests.items():
                if uid not in self.pods and "nodeName" in manifest["spec"]:
                    self.pods[uid] = Pod(self.api, manifest, Host(self.network, manifest["metadata"]["name"]), self.folder)
            for uid, pod in self.pods.items():
                grace_seconds = manifests[uid]["metadata"].get("deletionGracePeriodSeconds") if uid in manifests else 0
                if grace_seconds is not None:
                    pod.delete(grace_seconds)

    def provision(self, uid: str, claim: Object) -> None:
        self.provisioned.add(uid)
        folder = self.folder / f"volume-{uid}"
        # As on a new ext4 file system.
        (folder / "lost+found").mkdir(0o700, parents=True)
        specification = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {it: claim["metadata"][it] for it in ("namespace", "name", "uid")},
            "hostPath": {"path": str(folder)},
        }
        self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": folder.name}, "spec": specification})

    def resolve(self, name: str) -> list[str]:
        """There is no kube-proxy, so every Service resolves to its ready endpoints, as a headless one does."""
        addresses = []
        for part in self.slices.copy().values():
            service = f"{part['metadata']['labels']['kubernetes.io/service-name']}.{part['metadata']['namespace']}.svc.cluster.local"
            for endpoint in part.get("endpoints") or []:
                if endpoint["conditions"]["ready"] and name in (service, f"{endpoint.get('hostname')}.{service}"):
                    addresses += endpoint["addresses"]
        return addresses

    def pod(self, namespace: str, name: str) -> Pod:
        """Returns the latest pod of this name."""
        return [it for it in self.pods.copy().values() if (it.metadata["namespace"], it.name) == (namespace, name)][-1]

    def close(self) -> None:
        self.closed.set()
        self.thread.join()
        for pod in self.pods.values():
            pod.delete(0)
        for pod in self.pods.values():
            pod.thread.join()
        check_threads()
