"""A first deploy and an unchanged redeploy of an ordinary project need no acceptance, unless they do harm."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.objects import Cluster
from tests.unit import stack_releases
from tests.unit.cli_manager import CliManager
from tests.unit.service_data import fill_mounts

ROOT = Path(__file__).parents[2]
ADDRESSES = {"private": "10.0.0.1", "public": "203.0.113.1"}
PROJECTS = {
    **{f"examples/{file.parent.name}": file for file in sorted(ROOT.glob("examples/stacks/*/compose.yml"))},
    **{f"corpus/{file.stem}": file for file in sorted(ROOT.glob("tests/compose/corpus/stacks/*.yml"))},
}
HARMFUL = {
    ("corpus/elk", "public"): ["database-port-published"],  # it opens Elasticsearch to the internet
}


def deploy_twice(run_dir: Path, file: Path, address: str) -> list[str]:
    """Return the risks for which the first deploy is refused. Once the mounts have data, the second must have none."""
    node = stack_releases.NODES[0]
    node = replace(node, status=replace(node.status, addr=address), data_path_addr=address)
    command = "stack", "deploy", "--detach", "--no-build", "--resolve-image", "never", "-p", "app", str(file)
    with stack_releases.running(run_dir, Cluster(id="c" * 25), node) as manager:
        manager("secret", "create", "db", "-", input="for nextcloud")
        manager("network", "create", "--driver", "overlay", "traefik-public")
        first = manager(*command, code=None)
        refused = re.findall(r"--accept\s+([\w-]+)", first.stderr)
        assert first.exit_code == (4 if refused else 0), first.stderr
        if refused:
            manager(*command, "--accept", ",".join(refused))
        _wait_for_tasks(manager)
        manager._call(fill_mounts)
        manager(*command)
    return refused


def _wait_for_tasks(manager: CliManager) -> None:
    def has_started(view) -> bool | None:
        is_applied = all(revision.applied_at for revision in view.revisions("app"))
        is_changing = any(stack_releases._next_status(task, 0.0) for task in view.tasks())
        return True if is_applied and not is_changing else None

    manager.wait_for(has_started)


@pytest.mark.parametrize("address", ADDRESSES)
@pytest.mark.parametrize("name", PROJECTS)
def test_only_a_harmful_project_is_refused(name: str, address: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("GRAFANA_PASSWORD", "for monitoring")
    assert deploy_twice(tmp_path, PROJECTS[name], ADDRESSES[address]) == HARMFUL.get((name, address), [])
