"""A stage with the real reconcilers, whose problems the real watcher reports."""

import asyncio
from dataclasses import replace

from manager.notifications import watcher
from pyswarm.objects import Channel, Service, TaskState
from tests.golden.stage import Stage

DOWN, NO_TASK = "Service web is down", "Service web has no running task"


class Watched(Stage):
    """A stage that stands in for the watcher's controller. While `hangs` is set, no task gets ready."""

    hangs = False

    def __init__(self, *commands: str) -> None:
        super().__init__()
        self._put(Channel(id="ops"))
        self._watcher = watcher.Watcher(self, StageClock(self), {}, self._last_lines)
        assert self.after("node n1", *commands) == []

    def after(self, *commands: str, seconds: int = 60) -> list[str]:
        """Return the titles that are sent within so many seconds after the commands."""
        self.do(*commands)
        for _ in range(0, seconds, 10):
            self.tick(10)
            asyncio.run(self._watcher._report_problems())
        channel = self.view.get(Channel, "ops")
        self._put(replace(channel, outbox=()))
        return [notice.title for notice in channel.outbox]

    @property
    def web(self) -> Service:
        return self.view.by_name(Service, "web")

    async def read(self, query):
        return query(self.view)

    async def submit(self, mutation):
        self._change(mutation)

    async def _last_lines(self, task_id):
        return ""

    def _next_state(self, task):
        state = super()._next_state(task)
        return None if self.hangs and state == TaskState.RUNNING else state


class StageClock:
    def __init__(self, stage: Stage) -> None:
        self.now = self.monotonic = lambda: stage.now
