"""`pyswarm compose` changes a deployed stack only with --allow-stack."""

import pytest

from pyswarm.objects import Service
from pyswarm.specs import PROJECT_LABEL, STACK_LABEL, ContainerSpec, ServiceMode, ServiceSpec, TaskSpec
from tests.unit.cli_manager import live_manager

COMPOSE = "name: mix\nservices: {web: {image: busybox, depends_on: [db]}, db: {image: busybox}}"
REFUSED = {
    "up -d": "stack deploy -p mix",
    "up --dry-run": "stack deploy",
    "create": "stack deploy",
    "start": "stack deploy",
    "watch": "stack deploy",
    "down -v": "stack rm mix",
    "wait --down-project web": "stack rm mix",
    "rm -sf": "service rm",
    "scale web=2": "service scale",
    "stop": "service scale",
    "kill": "service scale",
    "pause": "service scale",
    "restart": "stack restart mix",
    "run web true": "--no-deps",
}


@pytest.fixture
def manager(tmp_path, monkeypatch):
    """A cluster with the stack `mix`, whose containers have Compose's project label."""
    (tmp_path / "compose.yml").write_text(COMPOSE)
    monkeypatch.chdir(tmp_path)
    spec = ServiceSpec(
        name="mix_web",
        labels={STACK_LABEL: "mix"},
        mode=ServiceMode(replicas=0),
        task=TaskSpec(container=ContainerSpec(image="busybox", labels={PROJECT_LABEL: "mix"})),
    )
    with live_manager(tmp_path, Service(id="s" * 25, spec=spec)) as manager:
        yield manager


def specs(manager):
    return manager.objects(lambda view: [service.spec for service in view.services()])


def test_commands_that_change_services_are_refused(manager):
    before = specs(manager)
    for command, advice in REFUSED.items():
        error = manager("compose", *command.split(), code=1).stderr
        assert "mix is a stack" in error and advice in error and "--allow-stack" in error, command
    assert specs(manager) == before
    assert not manager.played.asked


def test_commands_that_change_no_service_still_work(manager):
    for command in ("ps", "logs", "top", "-p other down"):
        manager("compose", *command.split())
    assert len(specs(manager)) == 1


@pytest.mark.parametrize("by_variable", [False, True])
def test_allow_stack_warns_and_proceeds(manager, monkeypatch, by_variable):
    if by_variable:
        monkeypatch.setenv("PYSWARM_COMPOSE_ALLOW_STACK", "1")
    result = manager("compose", "down", *([] if by_variable else ["--allow-stack"]))
    assert "warning: mix is a stack" in result.stderr
    assert specs(manager) == []
