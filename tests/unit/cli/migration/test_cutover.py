"""A migration does not take an unhealthy container for a success."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cli.output.errors import describe_failure
from deployer.migration import cutover
from pyswarm.errors import Unavailable
from pyswarm.objects import Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import SystemClock


async def test_an_unhealthy_container_fails_the_wait(monkeypatch):
    status = TaskStatus(state=TaskState.RUNNING, health="unhealthy")
    task = Task(id="t", service_name="shop_web", status=status)
    monkeypatch.setattr(cutover, "converged", lambda *_: asyncio.Event().wait())
    monkeypatch.setattr(cutover, "DEPENDS_ON_HEALTH", SimpleNamespace(holds=lambda task: False))
    migration = object.__new__(cutover.Cutover)
    migration._client, migration._clock = AsyncMock(**{"tasks.return_value": [task]}), SystemClock()
    migration._record = SimpleNamespace(group=[])
    with pytest.raises(Unavailable, match="shop_web fails its health check"):
        await migration._wait_until_healthy(None)


async def test_a_failed_migration_is_not_one_to_try_again():
    migration = SimpleNamespace(_names="shop", _report=print, revert=AsyncMock())
    error = await cutover.Cutover._revert_after_failure(migration, Unavailable("web fails its health check"))
    assert describe_failure(error).outcome == "failed"
