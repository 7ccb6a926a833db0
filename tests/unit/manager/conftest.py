"""Fixtures that the manager's tests share."""

from __future__ import annotations

import pytest

from manager.auth import passwords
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
