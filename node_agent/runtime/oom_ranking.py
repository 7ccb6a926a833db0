"""Updates the `oom_score_adj` of running containers when the node's memory reservations change."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from node_agent.runtime.oci import Conmon
from node_agent.runtime.oci_spec.oom_scale import reservation_of
from pyswarm.errors import NotFound
from pyswarm.host import oom_score
from pyswarm.objects import Task, alive

PAUSE = 0.5
"""The least number of seconds between two updates."""


class OomRanking:
    def __init__(self, runtime: Conmon, tasks: Callable[[], Mapping[str, Task]]) -> None:
        self._runtime = runtime
        self._tasks = tasks
        self._applied: dict[str, int] = {}
        self._changed = asyncio.Event()

    def task_changed(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        while True:
            self._changed.clear()
            self.update()
            await asyncio.sleep(PAUSE)
            await self._changed.wait()

    def update(self) -> None:
        tasks = [
            task
            for task in self._tasks().values()
            if alive(task.status.state) and not task.spec.container.oom_score_adj
        ]
        largest = max((reservation_of(task.spec.resources) for task in tasks), default=0)
        scale = self._runtime.oom_scale = replace(self._runtime.oom_scale, largest_reservation=largest)
        previous, self._applied = self._applied, {}
        for task in (task for task in tasks if task.status.pid):
            score = scale.score(reservation_of(task.spec.resources))
            with suppress(NotFound):
                if previous.get(task.id) != score:
                    _rescore(task.status.pid, self._runtime.processes(task.id), score)
                self._applied[task.id] = score


def _rescore(init: int, processes: Sequence[int], score: int) -> None:
    """Set the score of a container's processes, except those that have chosen their own."""
    inherited = oom_score.read(init)
    for pid in processes if inherited != score else ():
        if oom_score.read(pid) == inherited:
            oom_score.write(pid, score)
