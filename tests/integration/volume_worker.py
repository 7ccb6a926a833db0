"""A stand-in for the agent's worker in tests of volumes."""

from pyswarm.errors import NotFound
from pyswarm.specs import Hook


class Worker:
    def __init__(self) -> None:
        self.calls: list[str] = []
        self.run_watchers = set()

    async def freeze(self, task_id: str, frozen: bool) -> None:
        if task_id == "gone":
            raise NotFound(task_id)
        self.calls.append(f"{'freeze' if frozen else 'let go'} {task_id}")

    async def thaw(self, task_id: str) -> None:
        self.calls.append(f"thaw {task_id}")

    async def flush(self, task_id: str) -> None:
        pass

    async def hook(self, task_id: str, hook: Hook, where: str) -> str:
        if task_id == "gone":
            raise NotFound(task_id)
        self.calls.append(f"{hook.command[0]} in {task_id}")
        return "task: before exited 1" if hook.command[0] == "false" else ""

    def run_of(self, container: str) -> str:
        return ""
