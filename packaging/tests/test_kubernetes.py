"""Takes the Helm chart and the plain manifest through the life of a cluster, while a client writes."""

import base64
import contextlib
import itertools
import json
import ssl
import tempfile
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path

from cluster import ZONES, Cluster
from containers import print_logs
from control_plane import Object
from network import get
from pods import Pod
from support import CHART, PACKAGING, PATIENCE_SECONDS, eventually, issue_certificate, render
from writer import Connection, Refused, Writer

TIMEOUT = f"--timeout={PATIENCE_SECONDS}s"
NUMBERS = itertools.count()

cluster: Cluster


def setUpModule() -> None:
    global cluster
    stack = unittest.enterModuleContext(contextlib.ExitStack())
    cluster = Cluster(Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)


class InNamespace(unittest.TestCase):
    """Has a Kubernetes namespace that admits only restricted pods, for a StatefulSet named coterie."""

    writer: Writer

    def setUp(self) -> None:
        self.namespace = f"{type(self).__name__.lower()}-{next(NUMBERS)}"
        self.objects = f"/api/v1/namespaces/{self.namespace}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        cluster.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": self.namespace, "labels": labels}})
        self.addCleanup(self.stop_pods)

    def stop_pods(self) -> None:
        cluster.api.call("DELETE", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/coterie", tolerate=(404,))
        cluster.api.call("DELETE", f"{self.objects}/pods?gracePeriodSeconds=0")
        for log in cluster.folder.glob("*.log"):
            log.unlink()

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Afterwards writes must succeed, and none may be lost."""
        began = time.monotonic()
        try:
            yield
            pause = self.writer.check()
            print(f"\n    {time.monotonic() - began:3.0f} s, longest pause {pause:4.1f} s: {name}", end=" ", flush=True)
        except Exception:
            print(f"\nThis step has failed: {name}\n{self.kubectl('get', 'pods,pvc,events', '--output=wide')}")
            print_logs(cluster.folder)
            raise

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        return cluster.api.kubectl(f"--namespace={self.namespace}", *arguments, stdin=stdin)

    def helm(self, *arguments: str | Path) -> str:
        return cluster.api.helm(f"--namespace={self.namespace}", *arguments)

    def create_secret(self, name: str, data: dict[str, str]) -> None:
        cluster.api.call("POST", f"{self.objects}/secrets", {"metadata": {"name": name}, "stringData": data})

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(cluster.api.call("GET", f"{self.objects}/secrets/{name}")["data"][key]).decode()

    def claims(self) -> list[str]:
        return [it["metadata"]["name"] for it in cluster.api.call("GET", f"{self.objects}/persistentvolumeclaims")["items"]]

    def endpoints(self, service: str = "coterie") -> list[str]:
        return cluster.resolve(f"{service}.{self.namespace}.svc.cluster.local")

    def node(self, ordinal: int) -> Pod:
        return cluster.pod(self.namespace, f"coterie-{ordinal}")

    def start_writer(self, password: str, tls: ssl.SSLContext | None = None) -> None:
        self.writer = self.enterContext(contextlib.closing(Writer(self.endpoints, password, tls)))

    def ctl(self, *arguments: str) -> Object:
        done = self.node(0).containers["coterie"].execute("coterie-ctl", *arguments, "--json")
        self.assertTrue(done.stdout, done.stderr)
        answer: Object = json.loads(done.stdout)
        return answer

    def members(self) -> dict[str, Object]:
        return {it["id"]: it for it in self.ctl("cluster", "nodes")["nodes"]}

    def wait_for_nodes(self, count: int) -> None:
        """Waits until the StatefulSet is rolled out, and its pods are the members of a healthy cluster."""

        def are_ready() -> bool:
            found = cluster.api.call("GET", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/coterie")
            status = found["status"]
            counts = {status.get(it) for it in ("replicas", "readyReplicas", "updatedReplicas")} | {len(self.endpoints())}
            if status.get("observedGeneration") != found["metadata"]["generation"] or counts != {count}:
                return False
            return not any(self.node(it).deleted.is_set() for it in range(count))

        eventually(f"{count} pods are ready", are_ready)
        eventually(f"{count} members are healthy", lambda: len(self.members()) == count and self.ctl("cluster", "status")["state"] == "ok")

    def lose_volume(self, ordinal: int) -> None:
        """Runs the guide's commands for a lost volume, and waits for the next pod to be ready."""
        lost = self.node(ordinal)
        self.kubectl("delete", "pvc", f"data-{lost.name}", "--wait=false")
        self.kubectl("delete", "pod", lost.name, "--grace-period=0", "--force", "--wait=false")
        eventually("the next pod is ready", lambda: self.node(ordinal) is not lost and self.node(ordinal).host.address in self.endpoints())

    def check_zones(self, count: int) -> None:
        zones = sorted(ZONES[self.node(it).spec["nodeName"]] for it in range(count))
        self.assertEqual(sorted(it["zone"] for it in self.members().values()), zones)
        self.assertEqual(len(set(zones)), min(count, 3))

    def leader(self) -> Pod:
        """Waits until the leader Service has exactly the node that leads."""

        def leaders() -> list[str]:
            return [it for it in self.endpoints() if get(it, 9121, "/health/leader")[0] == 200]

        eventually("the Service follows the leader", lambda: len(found := leaders()) == 1 and found == self.endpoints("coterie-leader"))
        [address] = self.endpoints("coterie-leader")
        [pod] = (it for it in cluster.pods.copy().values() if it.host.address == address)
        return pod

    def run_hooks(self, objects: list[Object]) -> None:
        """Does what Argo CD does with a rendering before each sync, also the first. All Jobs must succeed."""
        hooks = [it for it in objects if "pre-upgrade" in it["metadata"].get("annotations", {}).get("helm.sh/hook", "")]
        manifests = "\n".join(map(json.dumps, sorted(hooks, key=lambda it: it["kind"] == "Job")))
        self.kubectl("delete", "--filename=-", "--ignore-not-found", stdin=manifests)
        self.kubectl("create", "--filename=-", stdin=manifests)
        jobs = [f"job/{it['metadata']['name']}" for it in hooks if it["kind"] == "Job"]
        self.kubectl("wait", *jobs, "--for=condition=complete", TIMEOUT)
        self.kubectl("delete", "--filename=-", stdin=manifests)

    def run_backup(self) -> Pod:
        self.kubectl("create", "job", "backup-now", "--from=cronjob/coterie-backup")
        self.kubectl("wait", "job/backup-now", "--for=condition=complete", TIMEOUT)
        pods = cluster.pods.copy().values()
        [pod] = (it for it in pods if it.metadata["namespace"] == self.namespace and it.name.startswith("backup-now"))
        return pod


class Defaults(InNamespace):
    def upgrade(self, *values: str) -> None:
        self.helm("upgrade", "coterie", CHART, "--reuse-values", TIMEOUT, *(f"--set={it}" for it in values))

    def test_the_life_of_a_release(self) -> None:
        # These two values only make the test faster.
        install: list[str | Path] = ["install", "coterie", CHART, "--set=shutdownDelaySeconds=1,config.partitions=16"]
        with self.step("install"):
            self.helm(*install, "--wait", TIMEOUT)
            self.start_writer(self.secret("coterie", "password"))
            self.helm("test", "coterie", TIMEOUT)
            self.assertEqual(self.kubectl("get", "secret", "coterie", "--output=jsonpath={.immutable}"), "")
            self.check_zones(3)
            with self.writer.connect(self.node(0).host.address) as connection:
                self.assertEqual(connection.call("CONFIG", "GET", "maxmemory"), ["maxmemory", str(1536 * 2**20)])
                self.assertIn("cluster_enabled:0", connection.call("INFO", "cluster"))
            self.assertNotEqual(self.node(0).containers["coterie"].execute("cat", "/run/kubernetes/token").returncode, 0)

        with self.step("evict the leader"):
            first = self.leader()
            other = self.node(1 if first is self.node(0) else 0)
            for pod, code in ((first, 201), (other, 429)):
                eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
                self.assertEqual(cluster.api.call("POST", f"{pod.path}/eviction", eviction, tolerate=(429,))["code"], code)
            first.thread.join()
            self.assertEqual(first.exit_codes, {"coterie": [0], "label-leader": [0]})
            self.wait_for_nodes(3)
            self.leader()

        with self.step("lose a volume, and upgrade as soon as its pod is ready"):
            before, pods = self.members(), [self.node(it) for it in (1, 2)]
            self.lose_volume(0)
            self.upgrade("config.maxclients=1000000")
            self.wait_for_nodes(3)
            self.assertEqual(len(before.keys() & self.members().keys()), 2)
            self.assertEqual([it.exit_codes["coterie"] for it in pods], [[0], [0]])

        with self.step("scale up, and shard"):
            pods = [self.node(it) for it in range(3)]
            self.upgrade("replicaCount=5")
            self.wait_for_nodes(5)
            self.ctl("cluster", "layout", "sharded")
            self.assertTrue(all(it["holds"] for it in self.members().values()))
            eventually("all nodes are in the leader Service", lambda: len(self.endpoints("coterie-leader")) == 5)

        with self.step("scale down by a rollback, after an attempt that has removed one node"):
            for action in ("drain", "remove"):
                name = f"coterie-4.coterie-nodes.{self.namespace}.svc.cluster.local:6379"
                done = self.node(0).containers["coterie"].execute("coterie-ctl", "node", action, name)
                self.assertEqual(done.returncode, 0, done.stderr)
            self.helm("rollback", "coterie", TIMEOUT)
            self.assertEqual([it["holds"] for it in self.members().values()], [16] * 3)
            self.wait_for_nodes(3)
            eventually("two claims are deleted", lambda: self.claims() == [f"data-coterie-{it}" for it in range(3)])
            self.assertEqual([self.node(it) for it in range(3)], pods, "scaling restarts no pod")

        with self.step("uninstall, and install again"):
            before = self.members()
            self.helm("uninstall", "coterie")
            for pod in pods:
                pod.thread.join()
            self.helm(*install)
            self.wait_for_nodes(3)
            self.assertEqual(self.members().keys(), before.keys())


class Mistakes(InNamespace):
    FOR_SPEED = "--set=shutdownDelaySeconds=0,config.partitions=16"

    def apply(self, *values: str) -> None:
        self.helm("upgrade", "--install", "coterie", CHART, TIMEOUT, self.FOR_SPEED, *(f"--set={it}" for it in values))

    def check_refused(self, hook: str, reason: str, *values: str) -> None:
        """The hook fails the upgrade with this reason, and the StatefulSet stays as it is."""
        state = ["get", "statefulset/coterie", "--output=jsonpath={.metadata.uid} {.metadata.generation}"]
        before, log = self.kubectl(*state), f"coterie-{hook}-*.log"
        for earlier in cluster.folder.glob(log):
            earlier.unlink()
        with self.assertRaisesRegex(AssertionError, f"(?s)pre-upgrade hooks failed.*coterie-{hook}"):
            self.apply(*values)
        [said] = cluster.folder.glob(log)
        self.assertRegex(said.read_text(), reason)
        self.assertEqual(self.kubectl(*state), before)

    def install_and_repair(self) -> None:
        with self.step("install with a misspelt setting, and repair that"):
            self.apply("config.durabilty=always")
            eventually("all pods have run", lambda: len(list(cluster.folder.glob("coterie-?.coterie.log"))) == 3)
            self.helm("upgrade", "coterie", CHART, "--wait", TIMEOUT, self.FOR_SPEED)
            self.wait_for_nodes(3)
            self.start_writer(self.secret("coterie", "password"))

    def test_an_upgrade_repairs_a_cluster_in_which_kubernetes_replaces_no_pod(self) -> None:
        # As by default from 1.35.0 to 1.35.3.
        cluster.api.restart_controllers("--feature-gates=MaxUnavailableStatefulSet=true")
        self.addCleanup(cluster.api.restart_controllers)
        self.install_and_repair()

    def test_an_upgrade_repairs_mistakes_and_makes_none(self) -> None:
        self.install_and_repair()

        with self.step("refuse a misspelt setting"):
            self.check_refused("check-settings", "durabilty", "config.durabilty=always")

        with self.step("refuse a Secret that is missing, or lacks a key"):
            self.check_refused("check-settings", "/run/tls/", "tls.existingSecret=missing")
            self.create_secret("auth", {it: self.secret("coterie", it) for it in ("password", "cluster-secret")})
            self.kubectl("apply", "--filename", Path(__file__).with_name("prerequisites.yaml"))
            self.kubectl("wait", "crd", "--all", "--for=condition=established", TIMEOUT)
            self.check_refused("check-settings", "metrics-password", "auth.existingSecret=auth", "serviceMonitor.enabled=true")

        with self.step("refuse to restart a pod while another one is down"):
            pods = [self.node(it) for it in range(3)]
            pods[0].volumes["data"].chmod(0)
            pods[0].containers["coterie"].stop(0)
            eventually("the pod is not ready", lambda: len(self.endpoints()) == 2)
            self.check_refused("check-pods", "coterie-0 is not ready, and restarting coterie-2", "config.durability=always")
            self.run_hooks(render('config.durability="always"', namespace=self.namespace, kubernetes="1.37.0"))
            self.apply("networkPolicy.enabled=true")
            self.assertFalse(any(it.deleted.is_set() for it in pods))
            self.assertNotIn("repair", self.kubectl("get", "jobs,roles"))


class FirstSync(InNamespace):
    def test_the_hooks_need_nothing_that_the_installation_creates(self) -> None:
        volumes = [{"name": "a", "configMap": {"name": "a"}}, {"name": "b", "projected": {"sources": [{"secret": {"name": "b"}}]}}]
        values = ['auth.existingSecret="auth"', 'tls.existingSecret="tls"', "serviceMonitor.enabled=true"]
        self.run_hooks(render(*values, f"extraVolumes={json.dumps(volumes)}", namespace=self.namespace))


class Placement(InNamespace):
    INSTALL = ("install", "coterie", CHART, "--set=auth.existingSecret=coterie,shutdownDelaySeconds=0,config.partitions=16")

    def cordon_all_but(self, *numbers: int) -> None:
        """No controller is running that would add the taint. Without its label, a machine counts as little as one that is gone."""
        for number, name in enumerate(ZONES):
            taints = [] if number in numbers else [{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]
            metadata = {"labels": {"kubernetes.io/hostname": None if taints else name}}
            patch = {"metadata": metadata, "spec": {"unschedulable": bool(taints), "taints": taints}}
            cluster.api.call("PATCH", f"/api/v1/nodes/{name}", patch)

    def wait_for_pending_pod(self) -> None:
        """Waits until the scheduler has decided on all three pods, of which it must have left one pending."""
        machines: list[str] = []

        def is_decided() -> bool:
            pods = cluster.api.call("GET", f"{self.objects}/pods")["items"]
            machines[:] = [it["spec"]["nodeName"] for it in pods if "nodeName" in it["spec"]]
            reasons = [it.get("message", "") for pod in pods for it in pod["status"].get("conditions", [])]
            return len(machines) + sum("didn't match pod" in it for it in reasons) == 3

        eventually("the scheduler has decided", is_decided)
        self.assertEqual((len(machines), len(set(machines))), (2, 2), machines)

    def check_third_pod_waits(self, install: Callable[[], object], *machines: int) -> None:
        """These machines have room for only two pods, so the third needs machine 2."""
        self.addCleanup(self.cordon_all_but, *range(len(ZONES)))
        self.create_secret("coterie", {"password": "a password", "cluster-secret": "s" * 32})
        with self.step("install, and add the third machine"):
            self.cordon_all_but(*machines)
            install()
            self.wait_for_pending_pod()
            self.cordon_all_but(2, *machines)
            self.wait_for_nodes(3)
            self.start_writer("a password")

        with self.step("drain it"):
            [drained] = (it for it in map(self.node, range(3)) if it.spec["nodeName"] == "machine-2")
            self.cordon_all_but(*machines)
            self.kubectl("delete", "pod", drained.name)
            self.wait_for_pending_pod()

        with self.step("uncordon it"):
            self.cordon_all_but(2, *machines)
            self.wait_for_nodes(3)

    def test_the_chart_gives_each_pod_a_host(self) -> None:
        self.check_third_pod_waits(lambda: self.helm(*self.INSTALL), 0, 1)

    def test_the_manifest_gives_each_pod_a_host(self) -> None:
        self.check_third_pod_waits(lambda: self.kubectl("apply", "--filename", PACKAGING / "container/kubernetes.yaml"), 0, 1)

    def test_required_zones_are_three(self) -> None:
        self.check_third_pod_waits(lambda: self.helm(*self.INSTALL, "--set=zones.required=true"), 0, 1, 3, 4)


class Encryption(InNamespace):
    def test_a_running_release_turns_tls_on(self) -> None:
        certificates = cluster.folder / "later-certificates"
        issue_certificate(certificates, "DNS:db.example")
        self.create_secret("tls", {it: (certificates / it).read_text() for it in ("ca.crt", "tls.crt", "tls.key")})
        tls = ssl.create_default_context(cafile=certificates / "ca.crt")
        tls.check_hostname = False
        tls.load_cert_chain(certificates / "tls.crt", certificates / "tls.key")
        release: list[str | Path] = ["coterie", CHART, "--set=shutdownDelaySeconds=1,config.partitions=16", TIMEOUT]
        encrypted = [*release, "--set=tls.existingSecret=tls"]

        with self.step("install without TLS"):
            self.helm("install", *release, "--wait")
            self.start_writer(self.secret("coterie", "password"))

        with self.step("refuse a name that the certificate lacks"):
            misnamed = "--set=tls.optional=true,tls.serverNames={other.example}"
            self.assertRaisesRegex(AssertionError, "coterie-check-settings", self.helm, "upgrade", *encrypted, misnamed)

        with self.step("accept clients with and without TLS"):
            self.helm("upgrade", *encrypted, "--set=tls.optional=true")
            self.wait_for_nodes(3)

        with self.step("require TLS"):
            self.writer.tls = tls
            self.helm("upgrade", *encrypted, "--set=tls.serverNames={db.example}")
            self.wait_for_nodes(3)
            self.assertRaises((OSError, Refused), Connection, self.node(0).host.address, self.writer.password)


class Options(InNamespace):
    def test_a_release_with_all_options_grows_and_shrinks(self) -> None:
        certificates = cluster.folder / "certificates"
        issue_certificate(certificates, "DNS:coterie")
        self.create_secret("tls", {it: (certificates / it).read_text() for it in ("ca.crt", "tls.crt", "tls.key")})
        self.create_secret("auth", {"password": "a $(password)", "cluster-secret": "s" * 32, "metrics-password": "scrape"})
        tls = ssl.create_default_context(cafile=certificates / "ca.crt")
        tls.check_hostname = False
        tls.load_cert_chain(certificates / "tls.crt", certificates / "tls.key")
        self.kubectl("apply", "--filename", Path(__file__).with_name("prerequisites.yaml"))
        self.kubectl("wait", "crd", "--all", "--for=condition=established", TIMEOUT)
        release: list[str | Path] = ["coterie", CHART, "--values", Path(__file__).with_name("all-options.yaml"), TIMEOUT]

        with self.step("install one node"):
            self.helm("install", *release, "--set=replicaCount=1", "--wait")
            self.start_writer("a $(password)", tls)
            with self.writer.connect(self.node(0).host.address) as connection:
                self.assertEqual(connection.call("CONFIG", "GET", "masterauth")[1], "a$$b $(POD_NAME) \"c\" 'd'\ne")
            self.helm("test", "coterie", TIMEOUT)
            self.assertRaises((OSError, Refused), Connection, self.node(0).host.address, self.writer.password)

        with self.step("grow to three nodes"):
            self.helm("upgrade", *release)
            self.wait_for_nodes(3)
            self.check_zones(3)
            self.leader()

        with self.step("scrape, use the API port, and back up"):
            self.scrape()
            url, pod = "https://coterie:8080/", self.node(0).containers["coterie"]
            curl = ["curl", "--silent", "--user", "default:a $(password)", "--cacert", "/run/tls/ca.crt"]
            curl += ["--cert", "/run/tls/tls.crt", "--key", "/run/tls/tls.key"]
            self.assertIn('"result":"key:0"', pod.execute(*curl, url, "--data", '["GET","key:0"]').stdout)
            self.assertIn("api-path-commands", pod.execute(*curl, url + "flushall", "--request", "POST").stdout)
            written = len(self.writer.acknowledged)
            self.assertGreaterEqual(json.loads(self.run_backup().log("backup").read_text().splitlines()[-1])["keys"], written)

        with self.step("shrink to one node"):
            self.helm("upgrade", *release, "--set=replicaCount=1")
            self.wait_for_nodes(1)
            eventually("two claims are deleted", lambda: self.claims() == ["backups", "data-coterie-0"])

    def scrape(self) -> None:
        """Does what Prometheus would do with the ServiceMonitor."""
        monitor = cluster.api.call("GET", f"/apis/monitoring.coreos.com/v1/namespaces/{self.namespace}/servicemonitors/coterie")["spec"]
        selector = ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))
        [service] = cluster.api.call("GET", f"{self.objects}/services?labelSelector={selector}")["items"]
        self.assertEqual(service["metadata"]["labels"][monitor["jobLabel"]], "coterie")
        [endpoint] = monitor["endpoints"]
        [port] = (it["port"] for it in service["spec"]["ports"] if it["name"] == endpoint["port"])
        login = ":".join(self.secret(**endpoint["basicAuth"][it]) for it in ("username", "password"))
        addresses = self.endpoints(service["metadata"]["name"])
        self.assertEqual(len(addresses), 3)
        for address in addresses:
            self.assertIn("\ncoterie_ready 1\n", get(address, port, endpoint["path"], login)[1])
            self.assertEqual(get(address, port, endpoint["path"])[0], 401)


class Manifest(InNamespace):
    def test_the_plain_manifest_forms_a_cluster_that_outlives_a_volume(self) -> None:
        self.create_secret("coterie", {"password": "a password", "cluster-secret": "s" * 32})
        with self.step("apply"):
            self.kubectl("apply", "--filename", PACKAGING / "container/kubernetes.yaml")
            self.wait_for_nodes(3)
            self.start_writer("a password")

        with self.step("lose a volume"):
            before = self.members()
            self.lose_volume(0)
            self.wait_for_nodes(3)
            self.assertEqual(len(before.keys() & self.members().keys()), 2)
