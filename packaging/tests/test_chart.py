"""Checks what the Helm chart renders and refuses, without a cluster."""

import unittest

import yaml
from control_plane import Object
from support import CHART, PACKAGING, run


def render(*values: str, release: str = "coterie") -> list[Object]:
    text = run("helm", "--kubeconfig=/dev/null", "template", release, CHART, *(f"--set-json={it}" for it in values))
    return [it for it in yaml.safe_load_all(text) if it]


def server(*values: str) -> Object:
    [nodes] = (it for it in render(*values) if it["kind"] == "StatefulSet")
    container: Object = nodes["spec"]["template"]["spec"]["containers"][0]
    return container


class Chart(unittest.TestCase):
    def test_upgrades_are_held_unless_that_is_turned_off(self) -> None:
        for values, expected in {"upgrade={}": "yes", "upgrade=null": "yes", "upgrade.hold=false": "no"}.items():
            self.assertIn({"name": "COTERIE_HOLD_UPGRADE", "value": expected}, server(values)["env"])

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

    def test_passwords_and_users_come_from_the_mounted_secret(self) -> None:
        container = server('auth={"existingSecret": "auth", "users": true}', "serviceMonitor.enabled=true")
        for flag in ("--requirepass-file=/run/auth/password", "--aclfile=/run/auth/users.acl", "--reload-aclfile=yes"):
            self.assertIn(flag, container["args"])
        self.assertFalse({"COTERIE_REQUIREPASS", "COTERIE_USER"} & {it["name"] for it in container["env"]})

    def test_mistakes_are_refused(self) -> None:
        for values, message in {
            "replicas=5": "replicas",
            "auth.users=true": "needs auth.existingSecret",
            "replicaCount=0": "replicaCount",
            "replicaCount=65": "replicaCount",
            'config.requirepass="secret"': "the chart manages it",
            'resources.limits.memory="2GB"': "maxmemory can't be derived",
            "resources=null": "Set resources.limits.memory",
            "backup.enabled=true": "either backup.url or",
            'backup.url="bucket/prefix"': "backup/url",
        }.items():
            with self.assertRaisesRegex(AssertionError, f"(?s)exited with 1:.*{message}"):
                render(values)

    def test_a_backup_to_a_bucket_gets_its_credentials(self) -> None:
        objects = render('backup={"enabled": true, "url": "s3://bucket/prefix", "existingSecret": "s3"}')
        [backup] = (it for it in objects if it["kind"] == "CronJob")
        [container] = backup["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
        self.assertEqual(container["command"], ["coterie-ctl", "backup", "s3://bucket/prefix", "--keep=7d", "--full-every=1d"])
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
