"""The event names that `compose events` reports for a container's changes."""

from dataclasses import replace

from cli.compose.ps import event_action
from pyswarm.objects import Task, TaskState, TaskStatus


def test_start_pause_unpause_and_die_events() -> None:
    runs = Task(id="t1", status=TaskStatus(state=TaskState.RUNNING, started_at=1.0))
    paused = replace(runs, status=replace(runs.status, paused=True))
    ended = replace(runs, status=replace(runs.status, state=TaskState.COMPLETE))
    pairs = ((None, runs), (runs, paused), (paused, runs), (paused, ended), (runs, runs))
    assert [event_action(*pair) for pair in pairs] == ["start", "pause", "unpause", "die", ""]
