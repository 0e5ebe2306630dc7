"""Has promtool evaluate the alert rules, as the file has them and as the chart installs them, with the chart's labels."""

import json
import tempfile
import unittest
from pathlib import Path

import yaml
from control_plane import Object
from support import CHART, render, run

# Samples by metric, one a minute, in promtool's notation: a value, and what each minute adds to it.
Samples = dict[str, str]

HEALTHY: Samples = {
    "up": "1+0",
    "coterie_ready": "1+0",
    "coterie_nodes_down": "0+0",
    "coterie_partitions": "16+0",
    "coterie_partitions_under_replicated": "0+0",
    "coterie_partitions_leaderless": "0+0",
    "coterie_terms_total": "16+0",
    "coterie_topology_quorum": "1+0",
    "coterie_moves_blocked": "0+0",
    "coterie_replica_lag_bytes": "1000+0",
    "coterie_peer_up": "1+0",
    "coterie_log_writable": "1+0",
    "coterie_log_last_sync_duration_seconds": "0.01+0",
    "coterie_checkpoint_failures": "0+0",
    "coterie_backup_last_success_timestamp_seconds": "1+60",
    "coterie_backup_log_bytes": "500+0",
    "coterie_backup_log_max_bytes": "1000+0",
    "coterie_disk_size_bytes": "1000000000000+0",
    "coterie_disk_headroom_bytes": "50000000000+0",
    "coterie_memory_anonymous_bytes": "500+0",
    "coterie_cgroup_memory_limit_bytes": "0+0",
    "redis_total_system_memory_bytes": "1000+0",
    "coterie_working_memory_refusals_total": "3+0",
    'coterie_tls_certificate_expires_in_seconds certificate="server"': "2000000+0",
    'coterie_tls_certificate_expires_in_seconds certificate="ca"': "3000000+0",
    "coterie_tls_certificate_problem": "0+0",
    'coterie_audit_events_total kind="login"': "0+1",
    'coterie_audit_events_total kind="flush"': "0+100",
    'coterie_request_duration_seconds_bucket le="0.001"': "0+1000",
    'coterie_request_duration_seconds_bucket le="2"': "0+1000",
    'coterie_request_duration_seconds_bucket le="+Inf"': "0+1000",
    "coterie_request_duration_seconds_count": "0+1000",
    "coterie_disk_tier_disk_bytes": "950+0",
    "coterie_disk_tier_max_bytes": "0+0",
    "redis_memory_used_bytes": "500+0",
    "redis_memory_max_bytes": "1000+0",
    'redis_instance_info maxmemory_policy="noeviction"': "1+0",
    "redis_connected_clients": "50+0",
    "redis_max_clients": "100+0",
    "coterie_disk_tier_enabled": "0+0",
    "coterie_disk_tier_damaged_keys": "0+0",
    "coterie_disk_tier_full": "0+0",
    "coterie_disk_tier_memory_full": "0+0",
    "coterie_disk_tier_read_duration_seconds_count": "0+100",
    "coterie_disk_tier_read_duration_seconds_sum": "0+0.1",
    "coterie_region_linked": "1+0",
    "coterie_region_link_up": "1+0",
    "coterie_region_lag_seconds": "1+0",
    "coterie_region_refuses_writes": "0+0",
    "coterie_search_indexing_paused": "0+0",
    "coterie_search_indexing_failures": "3+0",
    "redis_search_indexing": "0+0",
}

FAULTS: dict[str, Samples] = {
    "CoterieNotScraped": {"up": "0+0"},
    "CoterieNotReady": {"coterie_ready": "0+0"},
    "CoterieNodeDown": {"coterie_nodes_down": "1+0"},
    "CoterieUnderReplicated": {"coterie_partitions_under_replicated": "1+0"},
    "CoterieNoLeader": {"coterie_partitions_leaderless": "1+0"},
    "CoterieFrequentElections": {"coterie_terms_total": "16+16"},
    "CoterieTopologyStuck": {"coterie_topology_quorum": "0+0"},
    "CoterieMovesBlocked": {"coterie_moves_blocked": "1+0"},
    "CoterieReplicaLag": {"coterie_replica_lag_bytes": "300000000+0"},
    "CoterieLogUnwritable": {"coterie_log_writable": "0+0"},
    "CoterieSlowSync": {"coterie_log_last_sync_duration_seconds": "1+0"},
    "CoterieCheckpointsFail": {"coterie_checkpoint_failures": "1+0"},
    "CoterieBackupTooOld": {"coterie_backup_last_success_timestamp_seconds": "1+0"},
    "CoterieNoBackup": {"coterie_backup_last_success_timestamp_seconds": "0+0"},
    "CoterieBackupLogNearLimit": {"coterie_backup_log_bytes": "950+0"},
    "CoterieDiskFilling": {"coterie_disk_headroom_bytes": "50000000000-100000000"},
    "CoterieMachineMemoryNearLimit": {"coterie_cgroup_memory_limit_bytes": "520+0"},
    "CoterieWorkingMemoryFull": {"coterie_working_memory_refusals_total": "3+1"},
    "CoterieCertificateExpires": {'coterie_tls_certificate_expires_in_seconds certificate="ca"': "2000000+0"},
    "CoterieCertificateProblem": {"coterie_tls_certificate_problem": "1+0"},
    "CoterieFailedLogins": {'coterie_audit_events_total kind="login"': "0+100"},
    "CoterieSlowRequests": {'coterie_request_duration_seconds_bucket le="0.001"': "0+950"},
    "CoterieDiskTierNearLimit": {"coterie_disk_tier_max_bytes": "1000+0"},
    "CoterieMemoryNearLimit": {"redis_memory_used_bytes": "950+0"},
    "CoterieClientsNearLimit": {"redis_connected_clients": "95+0"},
    "CoterieDamagedValues": {"coterie_disk_tier_damaged_keys": "1+0"},
    "CoterieDiskTierFull": {"coterie_disk_tier_full": "1+0"},
    "CoterieDiskTierMemoryFull": {"coterie_disk_tier_memory_full": "1+0"},
    "CoterieDiskTierSlow": {"coterie_disk_tier_read_duration_seconds_sum": "0+5"},
    "CoterieRegionLinkDown": {"coterie_region_link_up": "0+0"},
    "CoterieRegionLag": {"coterie_region_lag_seconds": "11+0"},
    "CoterieRegionIncomplete": {"coterie_region_lag_seconds": "-1+0"},
    "CoterieRegionRefusesWrites": {"coterie_region_refuses_writes": "1+0"},
    "CoterieIndexPaused": {"coterie_search_indexing_paused": "1+0", "redis_search_indexing": "1+0"},
    "CoterieIndexBuilding": {"redis_search_indexing": "1+0"},
    "CoterieIndexingFailures": {"coterie_search_indexing_failures": "3+1"},
}
MINUTES = 70


def node(namespace: str, samples: Samples, minutes: int = MINUTES, job: str = "sessions") -> list[Object]:
    series = []
    for metric, values in samples.items():
        name, *labels = metric.split()
        labels += [f'namespace="{namespace}"', f'job="{job}"', 'instance="10.0.0.1:9121"']
        series.append({"series": f"{name}{{{','.join(labels)}}}", "values": f"{values}x{minutes}"})
    return series


def case(series: list[Object], *alerts: str, minutes: int = MINUTES) -> Object:
    """In the end, exactly these alerts fire, and only for the release in production. One in staging is healthy."""
    expected = [{"labels": f'{{alertname="{it}",namespace="production",job="sessions"}}', "value": 1} for it in alerts]
    firing = 'group by (alertname, namespace, job) (ALERTS{alertstate="firing"})'
    check = {"expr": firing, "eval_time": f"{minutes}m", "exp_samples": expected}
    return {"interval": "1m", "input_series": series + node("staging", HEALTHY, minutes), "promql_expr_test": [check]}


def cases() -> list[Object]:
    found = [case(node("production", HEALTHY) + node("production", {"up": "0+0"}, job="another-program"))]
    for alert, fault in FAULTS.items():
        minutes = 27 * 60 if alert in ("CoterieBackupTooOld", "CoterieNoBackup") else MINUTES
        found.append(case(node("production", HEALTHY | fault, minutes), alert, minutes=minutes))
    until_failure = node("production", {name: values for name, values in HEALTHY.items() if name != "up"}, 10)
    found.append(case(until_failure + node("production", {"up": "0+0"}), "CoterieClusterDown", "CoterieNotScraped"))
    found.append(case(until_failure + node("production", {"up": "1+0"}, 10), "CoterieClusterDown"))
    return found


def rules_of_the_chart(*values: str) -> Object:
    objects = render("serviceMonitor.enabled=true", "prometheusRule.enabled=true", *values, release="sessions", namespace="production")
    [rules] = (it["spec"] for it in objects if it["kind"] == "PrometheusRule")
    return dict(rules)


def names(rules: Object) -> set[str]:
    return {rule["alert"] for group in rules["groups"] for rule in group["rules"]}


class Alerts(unittest.TestCase):
    def evaluate(self, rules: Object, tests: list[Object]) -> None:
        self.assertEqual(names(rules), FAULTS.keys() | {"CoterieClusterDown"})
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "rules.yml").write_text(json.dumps(rules))
        (folder / "tests.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "evaluation_interval": "5m", "tests": tests}))
        run("promtool", "check", "rules", folder / "rules.yml")
        run("promtool", "test", "rules", folder / "tests.yml")

    def test_each_fault_fires_its_alert_for_its_cluster(self) -> None:
        self.evaluate(yaml.safe_load((CHART / "alerts.yml").read_text()), cases())

    def test_the_rules_of_a_release_know_it_and_no_other(self) -> None:
        broken = HEALTHY | {name: values for fault in FAULTS.values() for name, values in fault.items()}
        others = case(node("production", HEALTHY) + node("test", broken) + node("production", broken, job="coterie"))
        never_scraped = case([], "CoterieClusterDown")
        self.evaluate(rules_of_the_chart(), [*cases(), others, never_scraped])

    def test_an_alert_can_be_left_out(self) -> None:
        fewer = rules_of_the_chart('prometheusRule.disabledAlerts=["CoterieSlowSync"]')
        self.assertEqual(names(rules_of_the_chart()) - names(fewer), {"CoterieSlowSync"})
