"""Fixtures that the manager's tests share."""

from dataclasses import replace

import pytest

from manager.users import passwords
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.specs import STACK_LABEL
from tests.golden import stage as stages
from tests.unit import stack_releases
from tests.unit.stack_releases import write


@pytest.fixture
def cheap_hashing(monkeypatch):
    """Make password hashing cheap; it normally takes a quarter of a second."""
    monkeypatch.setattr(passwords, "COST", 2)


@pytest.fixture
def release(swarm, project):
    def run(*flags, code=0, **services):
        write(project, services, volumes={"data": {}})
        return swarm("stack", "deploy", *flags, "shop", code=code).stderr

    return run


@pytest.fixture
def held(monkeypatch):
    """The names of the services whose tasks stay in their state."""
    names, advance = set(), stack_releases._next_status
    monkeypatch.setattr(
        stack_releases,
        "_next_status",
        lambda task, now: None if task.service_name in names else advance(task, now),
    )
    return names


@pytest.fixture
def stage(monkeypatch):
    """Services are those of a Compose-style stack, unless they are called `swarm`."""
    changed = stages.changed

    def in_stack(spec, options):
        labels = {} if spec.name == "swarm" else {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}
        return replace(changed(spec, options), labels=labels)

    monkeypatch.setattr(stages, "changed", in_stack)
    return stages.Stage("node n1 n2 n3")
