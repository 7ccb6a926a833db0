"""Checks the alerts and dashboard in examples/monitoring with promtool, against a real cluster's metrics."""

import json
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.e2e.cluster import SLEEPER, Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root]

MONITORING = Path(__file__).parents[2] / "examples" / "monitoring"
Samples = Mapping[str, float]
"""Maps each series, in PromQL notation, to its value."""


def scraped(cluster: Cluster) -> str:
    """Return a manager's response to a Prometheus scrape."""
    command = ["curl", "-sf", "--unix-socket", str(cluster.run / "docker.sock"), "http://localhost/metrics"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def measured(cluster: Cluster) -> Samples:
    """Return the scraped metrics as series, with the labels and series that Prometheus adds."""
    found = {'up{job="pyswarm"}': 1.0}
    for family in text_string_to_metric_families(scraped(cluster)):
        for sample in family.samples:
            labels = ",".join(f"{key}={json.dumps(value)}" for key, value in sample.labels.items())
            found[f"{sample.name}{{{labels}}}"] = sample.value
    return found


def firing(samples: Samples, directory: Path) -> set[str]:
    """Return the alerts that fire if these samples persist for ten minutes. promtool lists them, because it is told to
    expect none."""
    assert shutil.which("promtool"), "promtool is not installed: apt-get install prometheus"
    test = {
        "rule_files": [str(MONITORING / "alerts.yml")],
        "evaluation_interval": "1m",
        "tests": [
            {
                "interval": "1m",
                "input_series": [{"series": s, "values": f"{v:f}x12"} for s, v in samples.items()],
                "promql_expr_test": [
                    {
                        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                        "eval_time": "10m",
                        "exp_samples": [],
                    }
                ],
            }
        ],
    }
    file = directory / "test.json"
    file.write_text(json.dumps(test))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    found = set(re.findall(r'alertname="(\w+)"', done.stdout + done.stderr))
    assert bool(found) == bool(done.returncode), done.stdout + done.stderr
    return found


def test_alerts_are_silent_on_a_healthy_cluster_and_fire_for_faults(shared: Cluster, tmp_path: Path) -> None:
    shared.cli("service", "create", "--name", "mon", "--limit-memory", "64m", "busybox", *SLEEPER)
    shared.cli("service", "create", "--name", "mon-once", "--restart-condition", "none", "busybox", "true")
    services = ["mon", "mon-once"]
    try:
        until(
            lambda: any(s.startswith("container_last_seen") for s in measured(shared)),
            "container metrics are exported",
        )
        healthy = measured(shared)
        assert firing(healthy, tmp_path) == set(), shared.cli("doctor", ok=False)
        shared.cli(
            "service", "create", "-d", "--name", "mon-no", "--constraint", "node.labels.x==1", "busybox"
        )
        services.append("mon-no")
        assert firing(measured(shared), tmp_path) == {"ServiceReplicasMissing"}
    finally:
        shared.cli("service", "rm", *services)
    limit = _one(healthy, "container_spec_memory_limit_bytes", 'swarm_service_name="mon"')
    finding = 'pyswarm_node_findings{node_name="a",check="disk",severe="true"}'
    for alert, changes in {
        "ManagerScrapeFailed": {'up{job="pyswarm"}': 0.0},
        "ManagerUnreachable": {_one(healthy, "pyswarm_managers", '"unreachable"'): 1.0},
        "NodeDown": {_one(healthy, "swarm_manager_nodes", '"down"'): 1.0},
        "VolumeCopyOrBackupFailed": {'pyswarm_volume_failing{volume="data",kind="backup"}': 1.0},
        "NodeUnhealthy": {finding: 1.0},
        "ContainerNearMemoryLimit": {
            limit.replace("spec_memory_limit", "memory_working_set"): healthy[limit]
        },
    }.items():
        assert firing({**healthy, **changes}, tmp_path) == {alert}


def _one(samples: Samples, name: str, mark: str) -> str:
    (found,) = (series for series in samples if series.startswith(f"{name}{{") and mark in series)
    return found


def test_the_dashboard_queries_only_existing_metrics(shared: Cluster) -> None:
    board = json.loads((MONITORING / "grafana.json").read_text())
    asked = " ".join(target["expr"] for panel in board["panels"] for target in panel["targets"])
    names = set(re.findall(r"\b(?:pyswarm|swarm|container|engine)_\w+(?=[{\[) ])", asked))
    known = set(re.findall(r"^# TYPE (\S+)", scraped(shared), re.MULTILINE))
    labels = {"container_label_com_docker_swarm_service_name"}
    assert len(names) > 8
    assert names - labels <= known
