"""Which waits of the scheduler fail `docker start`."""

import asyncio
from types import SimpleNamespace

import pytest

from engine_api.containers import watch
from pyswarm.objects import Service, Task, TaskState, TaskStatus
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def start_after(code, monkeypatch):
    """Wait for the start of a task that is first pending for the reason `code`, and then runs."""
    why = reason(code, volume="data")
    pending = TaskStatus(state=TaskState.PENDING, err=why.text, reason=why)

    async def changes(*_):
        for status in (pending, TaskStatus(state=TaskState.RUNNING, started_at=1.0)):
            yield SimpleNamespace(action="update", object=SimpleNamespace(task=Task(id="t", status=status)))

    monkeypatch.setattr(watch, "changes", changes)
    return asyncio.run(watch.started(None, Service(id="s"), None))


@pytest.mark.parametrize("code", [Code.WAITING_FOR_VOLUME_CHECK, Code.WAITING_FOR_VOLUME_REMOVAL])
def test_a_start_waits_for_the_nodes_to_report_on_a_volume(code, monkeypatch):
    assert start_after(code, monkeypatch).status.state == TaskState.RUNNING


def test_a_start_fails_during_a_restore(monkeypatch):
    with pytest.raises(watch.NotScheduled, match="being restored"):
        start_after(Code.WAITING_FOR_VOLUME_RESTORE, monkeypatch)
