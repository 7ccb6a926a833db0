"""Stands in for the node's networks in tests of builds."""

import subprocess
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.storage import mounts
from pyswarm.objects import Task


class EmptyNetwork:
    """Gives each build a network namespace without interfaces."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths

    def host_address(self) -> str:
        return "169.254.0.1"

    async def attach(self, task: Task) -> None:
        files, namespace = self._paths.task_run(task.id), self._paths.netns(task.id)
        for path in (files / "hosts", files / "resolv.conf", namespace):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        # Blocking, so that a cancelled build cannot detach a namespace that is not mounted yet.
        self._mount(namespace)

    def _mount(self, namespace: Path) -> None:
        subprocess.run(["unshare", f"--net={namespace}", "true"], check=True)

    async def detach(self, task_id: str) -> None:
        mounts.unmount(self._paths.netns(task_id))
