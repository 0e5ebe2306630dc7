"""Checks what the Helm chart renders and refuses, without a cluster."""

import json
import tempfile
import unittest
from pathlib import Path

from control_plane import Object
from pods import expand
from support import CHART, PACKAGING, render, run


def pods(objects: list[Object]) -> list[Object]:
    """Returns every pod and pod template."""
    workloads = [it["spec"].get("jobTemplate", it) for it in objects if it["kind"] in ("Pod", "Job", "CronJob", "StatefulSet")]
    return [it["spec"].get("template", it) for it in workloads]


def images(objects: list[Object]) -> set[str]:
    return {it["image"] for pod in pods(objects) for it in pod["spec"]["containers"]}


def node_spec(*values: str) -> Object:
    [nodes] = (it for it in render(*values) if it["kind"] == "StatefulSet")
    spec: Object = nodes["spec"]["template"]["spec"]
    return spec


def server(*values: str) -> Object:
    container: Object = node_spec(*values)["containers"][0]
    return container


class Chart(unittest.TestCase):
    def test_the_hold_of_an_older_chart_changes_nothing(self) -> None:
        self.assertEqual(node_spec("upgrade.hold=true"), node_spec())

    def test_the_rule_for_hosts_is_added_to_the_affinity(self) -> None:
        required, own = "requiredDuringSchedulingIgnoredDuringExecution", {"topologyKey": "rack"}
        affinity = {"nodeAffinity": {}, "podAntiAffinity": {required: [own]}}
        for shares, expected in {"null": ["rack", "kubernetes.io/hostname"], "true": ["rack"]}.items():
            found = node_spec(f"affinity={json.dumps(affinity)}", f"shareHosts={shares}")["affinity"]
            self.assertEqual(found.keys(), affinity.keys())
            self.assertEqual([it["topologyKey"] for it in found["podAntiAffinity"][required]], expected)

    def test_lint(self) -> None:
        for values in (CHART / "values.yaml", PACKAGING / "tests/all-options.yaml"):
            run("helm", "--kubeconfig=/dev/null", "lint", "--strict", CHART, "--values", values)

    def test_the_image_is_that_of_the_manifests(self) -> None:
        self.assertIn(f"image: {server()['image']}\n", (PACKAGING / "container/compose.yaml").read_text())

    def test_maxmemory_follows_the_memory_of_the_container(self) -> None:
        for values, expected in {
            'resources.limits.memory="1.5Gi"': 1152 * 2**20,
            'resources.limits.memory="400M"': 300_000_000,
            "resources.limits.memory=4000000000": 3_000_000_000,
            'resources.limits=null,resources.requests.memory="64Gi"': 48 * 2**30,
            'resources=null,config.maxmemory="1gb"': "1gb",
        }.items():
            self.assertIn(f"--maxmemory={expected}", server(values)["args"])

    def test_the_memory_limit_follows_maxmemory(self) -> None:
        self.assertIn(f"--maxmemory={1536 * 2**20}", server()["args"])
        for values, expected in {
            "config=null": "2404Mi",
            'config.maxmemory="4GB"': "6244Mi",
            f"config.maxmemory={4 * 2**30}": "6244Mi",
            'config.maxmemory="256mb"': "2048Mi",
            'resources.limits.memory="3Gi"': "3Gi",
            'resources.requests.memory="8Gi"': "8192Mi",
        }.items():
            self.assertEqual(server(values)["resources"]["limits"], {"memory": expected})

    def test_a_default_setting_can_be_taken_away(self) -> None:
        self.assertEqual(set(server()["args"]) - set(server("config.cluster-enabled=null")["args"]), {"--cluster-enabled=no"})

    def test_a_rendering_without_a_cluster_cannot_replace_the_generated_secrets(self) -> None:
        [secret] = (it for it in render() if it["kind"] == "Secret")
        self.assertIs(secret["immutable"], True)

    def test_passwords_and_users_come_from_the_mounted_secret(self) -> None:
        container = server('auth={"existingSecret": "auth", "users": true}', "serviceMonitor.enabled=true")
        for flag in ("--requirepass-file=/run/auth/password", "--aclfile=/run/auth/users.acl", "--reload-aclfile=yes"):
            self.assertIn(flag, container["args"])
        self.assertFalse({"COTERIE_REQUIREPASS", "COTERIE_USER"} & {it["name"] for it in container["env"]})

    def test_mistakes_are_refused(self) -> None:
        for values, message in {
            "replicas=5": "replicas",
            "auth.users=true": "needs auth.existingSecret",
            "upgrade.hold=false": "Every upgrade is held",
            "replicaCount=0": "replicaCount",
            "replicaCount=65": "replicaCount",
            'config.requirepass="secret"': "the chart manages it",
            'config.user=["a on >$(A)"],extraEnv=[{"name": "A", "value": "a"}]': "set COTERIE_USER in extraEnv",
            'resources.limits.memory="2GB"': "maxmemory can't be derived",
            "resources=null": "Set resources.limits.memory",
            "backup.enabled=true": "either backup.url or",
            'backup.url="bucket/prefix"': "backup/url",
            'image.digest="abc"': "image/digest",
            'commonLabels={"app.kubernetes.io/component": "node"}': "app.kubernetes.io/component",
            "prometheusRule.enabled=true": "needs serviceMonitor.enabled",
            'serviceMonitor.enabled=true,prometheusRule={"enabled": true, "disabledAlerts": ["Slow"]}': "names Slow",
        }.items():
            with self.assertRaisesRegex(AssertionError, f"(?s)exited with 1:.*{message}"):
                render(values)

    def test_a_backup_to_a_bucket_gets_its_credentials(self) -> None:
        objects = render('backup={"enabled": true, "url": "s3://bucket/pre$$fix", "existingSecret": "s3"}')
        [backup] = (it for it in objects if it["kind"] == "CronJob")
        [container] = backup["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
        command = [expand(it, {}) for it in container["command"]]
        self.assertEqual(command, ["coterie-ctl", "backup", "s3://bucket/pre$$fix", "--keep=7d", "--full-every=1d"])
        self.assertEqual(container["envFrom"], [{"secretRef": {"name": "s3"}}])

    def test_an_encrypted_backup_finds_its_key(self) -> None:
        objects = render('backup={"enabled": true, "existingClaim": "claim", "encryptionSecret": "age"}')
        [pod] = (it["spec"]["jobTemplate"]["spec"]["template"]["spec"] for it in objects if it["kind"] == "CronJob")
        [container] = pod["containers"]
        [volume] = (it["name"] for it in pod["volumes"] if it.get("secret") == {"secretName": "age"})
        [path] = (it["mountPath"] for it in container["volumeMounts"] if it["name"] == volume)
        self.assertIn({"name": "COTERIE_CTL_ENCRYPTION_KEY", "value": f"{path}/backup.key"}, container["env"])

    def test_the_longest_release_name_fits(self) -> None:
        for it in render('backup={"enabled": true, "existingClaim": "claim"}', release="r" * 53):
            self.assertLessEqual(len(it["metadata"]["name"]), 52 if it["kind"] in ("CronJob", "StatefulSet") else 63)

    def test_the_hook_may_never_delete_the_claim_of_a_node_that_stays(self) -> None:
        for count in (3, 64):
            rules = [rule for it in render(f"replicaCount={count}") for rule in it.get("rules", [])]
            [names] = (it["resourceNames"] for it in rules if "delete" in it["verbs"])
            self.assertEqual(min(int(it.removeprefix("data-coterie-")) for it in names), count)

    def test_settings_are_written_as_the_server_takes_them(self) -> None:
        for values, expected in {
            "bf-error-rate=0.001": ["--bf-error-rate=0.001"],
            "maxclients=1000000": ["--maxclients=1000000"],
            f"slowlog-max-len={2**53 - 1}": [f"--slowlog-max-len={2**53 - 1}"],
            "unixsocketperm=660": ["--unixsocketperm=660"],
            "tls-auth-clients-user=false": ["--tls-auth-clients-user=off"],
            "latency-tracking-info-percentiles=[50, 99.9]": ["--latency-tracking-info-percentiles=50 99.9"],
            'user=["a on >x", "b off"]': ["--user=a on >x", "--user=b off"],
        }.items():
            usual = server()["args"]
            self.assertEqual([it for it in server(f"config.{values}")["args"] if it not in usual], expected)

    def test_a_text_reaches_the_server_unchanged(self) -> None:
        for text in ("a$$b$", "$(POD_NAME) $$(POD_NAME)", "a\n---\nb\t\r", " 'a' \"b\" \\n #c: {{d}} ", "é\x7f\x85\u2028😀", "007", ""):
            objects = render(f"config={json.dumps({'masterauth': text, 'user': [text]})}")
            servers = [it for pod in pods(objects) for it in pod["spec"]["containers"] if it["name"] == "coterie"]
            self.assertEqual(len(servers), 2)
            for container in servers:
                arguments = {expand(it, {"POD_NAME": "coterie-0"}) for it in container["args"]}
                self.assertLessEqual({f"--masterauth={text}", f"--user={text}"}, arguments)

    def test_a_value_that_yaml_changes_is_refused(self) -> None:
        values = Path(self.enterContext(tempfile.TemporaryDirectory())) / "values.yaml"
        for name, text in (("masterauth", "007"), ("masteruser", "no"), ("unixsocketperm", "0660"), ("slowlog-max-len", str(2**53 + 1))):
            values.write_text(f"config: {{{name}: {text}}}")
            with self.assertRaisesRegex(AssertionError, f"config.{name} needs quotes"):
                run("helm", "--kubeconfig=/dev/null", "template", CHART, "--values", values)
            self.assertIn(f"--{name}={text}", server(f'config.{name}="{text}"')["args"])

    def test_all_pods_get_the_image_and_all_objects_the_labels(self) -> None:
        digest = f"sha256:{'0' * 64}"
        image = f'image={{"registry": "example.com:5000", "repository": "team/coterie", "tag": "1", "digest": "{digest}"}}'
        objects = render(image, 'commonLabels={"team": "a"}', 'backup={"enabled": true, "existingClaim": "claim"}')
        self.assertEqual(images(objects), {f"example.com:5000/team/coterie:1@{digest}"})
        self.assertEqual({it["metadata"]["labels"].get("team") for it in objects + pods(objects)}, {"a"})

    def test_the_chart_of_a_release_has_its_image_and_its_checksum(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        run(PACKAGING / "package-chart", "example.com/team/coterie", folder)
        version = server()["image"].split(":")[1]
        self.assertEqual(images(render(chart=folder / f"coterie-{version}.tgz")), {f"example.com/team/coterie:{version}"})
        run("env", "--chdir", folder, "sha256sum", "--check", "SHA256SUMS")

    def test_the_checksum_changes_exactly_when_the_pods_do(self) -> None:
        def template(*values: str) -> tuple[str, Object]:
            [found] = (it["spec"]["template"] for it in render(*values) if it["kind"] == "StatefulSet")
            return found["metadata"]["annotations"].pop("coterie/checksum"), found

        checksum, usual = template()
        same = ["replicaCount=5", "networkPolicy.enabled=true", "upgrade.checkPods=false"]
        others = ['image.tag="1"', "config.threads=2", 'podLabels.a="b"', 'podAnnotations.a="b"', 'commonLabels.a="b"']
        for values in same + others:
            other_checksum, other = template(values)
            self.assertEqual((other_checksum == checksum, other == usual), (values in same, values in same), values)

    def test_the_network_policy_has_no_rule_that_admits_everybody(self) -> None:
        for values, expected in {
            "api.enabled=false": [[], [6379], [9121]],
            "api.enabled=true": [[], [6379, 8080], [9121]],
            "networkPolicy.clients=[],networkPolicy.monitoring=[]": [[]],
        }.items():
            objects = render("networkPolicy.enabled=true", values)
            [rules] = (it["spec"]["ingress"] for it in objects if it["kind"] == "NetworkPolicy")
            self.assertTrue(all(it["from"] for it in rules))
            self.assertEqual([[it["port"] for it in rule.get("ports", [])] for rule in rules], expected)
            [peer] = rules[0]["from"]
            for pod in pods(objects):
                self.assertLessEqual(peer["podSelector"]["matchLabels"].items(), pod["metadata"]["labels"].items())

    def test_the_values_of_an_older_chart_get_the_checks(self) -> None:
        newer = "upgrade image.registry image.digest commonLabels networkPolicy prometheusRule extraVolumes extraVolumeMounts"
        objects = render(*(f"{it}=null" for it in newer.split()))
        self.assertEqual(images(objects), images(render()))
        self.assertEqual([it["metadata"]["name"] for it in objects], [it["metadata"]["name"] for it in render()])

    def test_no_check_refuses_a_rollback(self) -> None:
        hooks = {it["metadata"]["name"] for it in render() if "rollback" in it["metadata"].get("annotations", {}).get("helm.sh/hook", "")}
        self.assertEqual(hooks, {"coterie-scale-down"})

    def test_a_release_without_hooks_gets_only_the_checks_that_it_asks_for(self) -> None:
        without = "scaleDown.enabled=false,leaderService.enabled=false"
        self.assertFalse({"Job", "Role"} & {it["kind"] for it in render(without)})
        jobs = [it["metadata"]["name"] for it in render(without, "upgrade.checkSettings=true") if it["kind"] == "Job"]
        self.assertEqual(jobs, ["coterie-check-settings"])

    def test_the_check_does_not_wait_for_a_secret_that_the_upgrade_creates(self) -> None:
        objects = render('extraEnv=[{"name": "A", "valueFrom": {"secretKeyRef": {"name": "new", "key": "a"}}}, {"name": "B"}]')
        is_optional = {
            pod["metadata"]["labels"]["app.kubernetes.io/component"]: variable["valueFrom"]["secretKeyRef"].get("optional", False)
            for pod in pods(objects)
            for variable in pod["spec"]["containers"][0]["env"]
            if variable["name"] == "A"
        }
        self.assertEqual(is_optional, {"node": False, "check-settings": True})
