"""Fakes of the programs around the managers: the git server, the registry and builder, and containers."""

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path

from manager.core.controller import Mutation
from manager.core.planner import Transaction
from manager.releases.git.remote import Head
from pyswarm.api import BuildEvent, NodeCommand, NodeReply
from pyswarm.api.node_commands import CollectImages
from pyswarm.errors import Invalid
from pyswarm.objects import Task, TaskState, TaskStatus, alive
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.sim.releases.project import Project, crashes, digest_of, image_name


class Repository:
    """One branch, with the methods of `manager.releases.git.remote.Remote`."""

    host_keys = ""

    def __init__(self) -> None:
        self.commits: dict[str, Project] = {}
        self.newest = ""
        self.push(Project())

    def push(self, project: Project) -> None:
        self.newest = hashlib.sha256(bytes(len(self.commits))).hexdigest()[:40]
        self.commits[self.newest] = project

    async def head(self) -> Head:
        await asyncio.sleep(0.11)
        return Head("HEAD", self.newest)

    async def fetch(self, head: Head, directory: Path) -> tuple[str, str]:
        await asyncio.sleep(0.53)
        return head.commit if head.ref == head.commit else self.newest, "A commit"

    async def author(self, commit: str, repository: Path) -> str:
        return "Ann"

    async def check_out(self, commit: str, repository: Path, directory: Path) -> None:
        self.commits[commit].write(directory)


class Images:
    """Answers the node commands that build and resolve images."""

    def __init__(self, built: str = "web") -> None:
        self._built = built
        self._of_previews: dict[str, str] = {}
        """The digest that was last built for each of the previews' tags."""
        self.published = ["good0"]
        """The images that the registry's tag `latest` has named, oldest first."""
        self._last_built = ""

    async def answer(self, command: NodeCommand) -> AsyncIterator[NodeReply]:
        request = json.loads(command.args)
        if command.verb == "image.resolve":
            await asyncio.sleep(0.07)
            yield _result(pinned=self._resolve(request["reference"]), created=1.0)
        elif command.verb in ("image.inspect", "image.ensure", "image.identify"):
            yield _result()
        elif command.verb == "image.locate":
            yield _result(present=request.get("references", []), local=[], pulled=[], by_users=[])
        elif command.verb == CollectImages.verb:
            yield _result(remaining=0)
        else:
            assert command.verb.startswith("image.build"), command.verb
            arguments = request["args"]
            yield NodeReply(
                kind="events", events=(BuildEvent(kind="output", text=f"compiling {arguments['CODE']}"),)
            )
            await asyncio.sleep(float(arguments["SECONDS"]))
            if arguments["CODE"].startswith("unbuildable"):
                yield NodeReply.of_error(Invalid("syntax error"))
                return
            digest = digest_of(f"{arguments['CODE']}-{arguments['STAGE']}")
            if tags := dict.fromkeys((tag for tag in request.get("tags", ()) if "--" in tag), digest):
                self._of_previews |= tags
                yield _result(id=digest, digests=tags)
                return
            self._last_built = digest
            yield _result(id=self._last_built, digests={f"{self._built}:latest": self._last_built})

    def _resolve(self, reference: str) -> str:
        if "@" in reference:
            return reference
        if reference in self._of_previews:
            return f"{reference}@{self._of_previews[reference]}"
        if reference.startswith(self._built):
            return f"{self._built}:latest@{self._last_built}"
        tag = reference.rpartition(":")[2]
        return f"{reference}@{digest_of(self.published[-1] if tag == 'latest' else tag)}"


def _result(**fields: object) -> NodeReply:
    return NodeReply(kind="result", text=json.dumps(fields))


def next_state(task: Task) -> tuple[float, TaskState] | None:
    """Return the seconds until the task's container changes its state, and that state."""
    state, container = task.status.state, task.spec.container
    image = image_name(container.image)
    if state < TaskState.ASSIGNED or not alive(state):
        return None
    if task.desired_state >= TaskState.SHUTDOWN:
        return 0.2, TaskState.SHUTDOWN
    if task.desired_state == TaskState.READY:
        return (0.2, TaskState.READY) if state < TaskState.READY else None
    if state < TaskState.RUNNING:
        return 8.0 if image.startswith("slow") else 0.3, TaskState.RUNNING
    if container.args:
        return {"pass": (6.0, TaskState.COMPLETE), "fail": (3.0, TaskState.FAILED)}.get(container.args[0])
    return (4.0, TaskState.FAILED) if crashes(image) else None


async def advance_container(task: Task, submit: Callable[[Mutation[None]], Awaitable[None]]) -> None:
    """Report the task's next state when it is due, as its agent would."""
    step = next_state(task)
    if step is None:
        return
    seconds, state = step

    def report(tx: Transaction) -> None:
        stored = tx.view.get(Task, task.id)
        if stored is not None and next_state(stored) == step:
            tx.put(replace(stored, status=_status(stored.status, state, tx.now)))

    await asyncio.sleep(seconds)
    await submit(report)


def _status(before: TaskStatus, state: TaskState, now: float) -> TaskStatus:
    status = replace(before, state=state, timestamp=now, finished_at=0.0 if alive(state) else now)
    if state == TaskState.RUNNING:
        return replace(status, started_at=now, running_since=now)
    if state == TaskState.FAILED:
        return with_error(replace(status, exit_code=1), reason(Code.EXITED, exit_code=1), now)
    return replace(status, exit_code=0) if state == TaskState.COMPLETE else status
