"""A service gets another replica because of the CPU time that its real container uses."""

import json
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]


def service(name: str, work: str, directory: Path) -> dict[str, object]:
    """Each replica creates the file NAME.SLOT in the directory.

    The target is a two-hundredth of a core, which a loop exceeds on a busy machine too."""
    return {
        "image": "busybox",
        "command": ["sh", "-c", f": > /started/{name}.$$SLOT; {work}"],
        "environment": {"SLOT": "{{.Task.Slot}}"},
        "volumes": [f"{directory}:/started"],
        "stop_signal": "SIGKILL",
        "deploy": {"resources": {"limits": {"cpus": "0.1"}}},
        "x-pyswarm": {"autoscale": {"min": 1, "max": 2, "cpu": "5%"}},
    }


def test_only_the_service_under_load_gets_another_replica(shared: Cluster, tmp_path: Path) -> None:
    def started() -> set[str]:
        return {path.name for path in tmp_path.iterdir()}

    work = {"busy": "while :; do :; done", "idle": "sleep 1000000"}
    services = {name: service(name, script, tmp_path) for name, script in work.items()}
    try:
        shared.cli("stack", "deploy", "-d", "-c", "-", "scaled", input=json.dumps({"services": services}))
        until(lambda: started() >= {"busy.1", "idle.1"}, "both services start")
        until(lambda: "busy.2" in started(), "a second replica starts")
        shared.wait_running("scaled_busy", 2)
        assert started() == {"busy.1", "busy.2", "idle.1"}
    finally:
        shared.cli("stack", "rm", "scaled", ok=False)
