"""Runs one pod as a kubelet would: its volumes, environment, containers, probes and hooks, and the reports of its status."""

import base64
import functools
import re
import shutil
import threading
import time
from pathlib import Path

from containers import COMMAND, ENTRYPOINT, GROUP, USER, Container, Specification
from control_plane import ControlPlane, Object
from network import Host, get
from support import in_background

RESTART_DELAY_SECONDS = 2


def expand(text: str, environment: dict[str, str]) -> str:
    """Replaces $(NAME) if there is such a variable, and $$ by $."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda it: "$" if it[0] == "$$" else environment.get(it[1], it[0]), text)


class Probe:
    def __init__(self, container: Object, kind: str) -> None:
        self.settings: Object | None = container.get(kind)
        self.ports = {it["name"]: it["containerPort"] for it in container.get("ports", [])}
        self.has_passed = self.settings is None
        self.failures = 0
        self.due = 0.0

    def poll(self, address: str) -> None:
        if self.settings and time.monotonic() >= self.due:
            request = self.settings["httpGet"]
            status, _ = get(address, self.ports[request["port"]], request["path"], timeout=self.settings["timeoutSeconds"])
            self.failures = 0 if 200 <= status < 400 else self.failures + 1
            self.has_passed |= self.failures == 0
            self.due = time.monotonic() + self.settings["periodSeconds"]

    def has_failed(self) -> bool:
        return self.settings is not None and self.failures >= self.settings["failureThreshold"]


class Pod:
    def __init__(self, api: ControlPlane, manifest: Object, host: Host, folder: Path) -> None:
        self.api, self.host, self.logs = api, host, folder
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name: str = self.metadata["name"]
        self.namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self.path = f"{self.namespace}/pods/{self.name}"
        self.folder = folder / self.metadata["uid"]
        self.containers: dict[str, Container] = {}
        self.ready: set[str] = set()
        self.exit_codes: dict[str, list[int]] = {it["name"]: [] for it in self.spec["containers"]}
        self.grace_seconds = 0
        self.deleted = threading.Event()
        self.reported: Object = {}
        self.thread = in_background(self.live)

    def delete(self, grace_seconds: int) -> None:
        if not self.deleted.is_set():
            self.grace_seconds = grace_seconds
            self.deleted.set()

    def live(self) -> None:
        security = self.spec["securityContext"]
        assert (security.get("runAsUser", USER), security["fsGroup"]) == (USER, GROUP), "only the image's user is supported"
        self.report("Pending")
        self.volumes = {it["name"]: self.volume(it) for it in self.spec.get("volumes", [])}
        for container in self.spec.get("initContainers", []):
            while not self.deleted.is_set() and self.start(container).process.wait() != 0:
                self.deleted.wait(RESTART_DELAY_SECONDS)
        threads = [in_background(functools.partial(self.supervise, it)) for it in self.spec["containers"]]
        while any(it.is_alive() for it in threads):
            self.report("Running")
            time.sleep(0.1)
        self.ready.clear()
        self.report("Succeeded" if all(codes[-1:] == [0] for codes in self.exit_codes.values()) else "Failed")
        self.host.close()
        self.deleted.wait()
        shutil.rmtree(self.folder, ignore_errors=True)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
        self.api.call("DELETE", self.path, options, tolerate=(404, 409))

    def report(self, phase: str) -> None:
        ready = str(phase == "Running" and len(self.ready) == len(self.spec["containers"]))
        status: Object = {"phase": phase, "podIP": self.host.address, "podIPs": [{"ip": self.host.address}]}
        if self.reported != (state := {"phase": phase, "ready": ready}):
            self.reported = state
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            status["conditions"] = [{"type": "Ready", "status": ready, "lastTransitionTime": now}]
            # The UID keeps the report from reaching a later pod of the same name.
            patch = {"metadata": {"uid": self.metadata["uid"]}, "status": status}
            self.api.call("PATCH", f"{self.path}/status", patch, tolerate=(404, 409, 422) if self.deleted.is_set() else ())

    def supervise(self, container: Object) -> None:
        name = container["name"]
        while not self.deleted.is_set():
            running = self.start(container)
            startup, liveness, readiness = (Probe(container, f"{it}Probe") for it in ("startup", "liveness", "readiness"))
            while running.process.poll() is None and not (startup.has_failed() or liveness.has_failed() or self.deleted.wait(0.1)):
                for probe in (liveness, readiness) if startup.has_passed else (startup,):
                    probe.poll(self.host.address)
                is_ready = startup.has_passed and readiness.has_passed and not readiness.has_failed()
                (self.ready.add if is_ready else self.ready.discard)(name)
            deadline = time.monotonic() + self.grace_seconds
            if "lifecycle" in container and self.grace_seconds and running.process.poll() is None:
                hook = running.execute(*container["lifecycle"]["preStop"]["exec"]["command"])
                assert hook.returncode == 0 or running.process.poll() is not None, hook
            self.exit_codes[name].append(running.stop(deadline - time.monotonic()))
            self.ready.discard(name)
            if self.spec["restartPolicy"] == "Never":
                return
            self.deleted.wait(RESTART_DELAY_SECONDS)

    def start(self, container: Object) -> Container:
        environment: dict[str, str] = {}
        for source in container.get("envFrom", []):
            environment |= self.data("secrets", source["secretRef"])
        for variable in container.get("env", []):
            source = variable.get("valueFrom")
            value = self.value(source) if source else expand(variable.get("value", ""), environment)
            if value is not None:
                environment[variable["name"]] = value
        command = container.get("command", ENTRYPOINT) + container.get("args", [] if "command" in container else COMMAND)
        mounts = {it["mountPath"]: (self.volumes[it["name"]], not it.get("readOnly")) for it in container.get("volumeMounts", [])}
        search = [f"{self.metadata['namespace']}.svc.cluster.local", "svc.cluster.local", "cluster.local"]
        specification = Specification([expand(it, environment) for it in command], environment, mounts, search)
        self.containers[container["name"]] = Container(self.host, specification, self.log(container["name"]))
        return self.containers[container["name"]]

    def log(self, container: str) -> Path:
        return self.logs / f"{self.name}.{container}.log"

    def value(self, source: Object) -> str | None:
        [(kind, reference)] = source.items()
        if kind != "fieldRef":
            data = self.data({"secretKeyRef": "secrets", "configMapKeyRef": "configmaps"}[kind], reference)
            return data.get(reference["key"]) if reference.get("optional") else data[reference["key"]]
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", reference["fieldPath"]):
            return str(self.metadata["labels"].get(label[1], ""))
        fields = {"metadata.name": self.name, "spec.nodeName": self.spec["nodeName"], "status.podIP": self.host.address}
        return str(fields[reference["fieldPath"]])

    def data(self, kind: str, reference: Object) -> dict[str, str]:
        path = f"{self.namespace}/{kind}/{reference.get('secretName') or reference['name']}"
        data: dict[str, str] = self.api.call("GET", path, tolerate=(404,) if reference.get("optional") else ()).get("data", {})
        return {key: base64.b64decode(value).decode() for key, value in data.items()} if kind == "secrets" else data

    def volume(self, volume: Object) -> Path:
        [(kind, source)] = (it for it in volume.items() if it[0] != "name")
        if kind == "persistentVolumeClaim":
            claim = self.api.call("GET", f"{self.namespace}/persistentvolumeclaims/{source['claimName']}")
            folder = Path(self.api.call("GET", f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")["spec"]["hostPath"]["path"])
        else:
            folder = self.folder / volume["name"]
            folder.mkdir(parents=True)
            for name, text in self.files(kind, source).items():
                (folder / name).write_text(text)
                (folder / name).chmod(source["defaultMode"])
                shutil.chown(folder / name, group=GROUP)
        shutil.chown(folder, group=GROUP)
        folder.chmod(0o2775)
        return folder

    def files(self, kind: str, source: Object) -> dict[str, str]:
        match kind:
            case "emptyDir":
                return {}
            case "secret":
                return self.data("secrets", source)
            case "configMap":
                return self.data("configmaps", source)
            case "serviceAccountToken":
                path = f"{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}/token"
                return {source["path"]: self.api.call("POST", path, {"spec": {}})["status"]["token"]}
            case "projected":
                return {name: text for it in source["sources"] for part in it.items() for name, text in self.files(*part).items()}
        raise AssertionError(f"volumes of the kind {kind} are not supported")
