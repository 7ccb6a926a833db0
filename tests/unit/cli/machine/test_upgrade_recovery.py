"""Upgrades that meet an unfinished upgrade, a restarted manager, or what an older release has left."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from node_agent.commands.upgrades import Upgrades
from node_agent.volumes.copies import mark_generation, stored_data
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import ConfirmUpgrade
from pyswarm.errors import Conflict, Locked
from pyswarm.objects import Generation, ManagerStatus, Node, NodeDescription, NodeState, NodeStatus, Task
from pyswarm.operations.events import ignore
from pyswarm.operations.upgrades.packages import Packages
from pyswarm.operations.upgrades.rolling import Step, Upgrade, UpgradeFailed
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.volumes.generations import StoredData
from pyswarm.self_update import installing


class UnconfirmedManager:
    """The API of a manager that runs 0.10.0 unconfirmed, and whose agent reconnects after the first request."""

    def __init__(self, outcome: str) -> None:
        self.phase, self.outcome, self.locked = "trying", outcome, False
        self.states = iter([NodeState.UNKNOWN])

    async def nodes(self) -> list[Node]:
        node = Node(
            id="m1",
            description=NodeDescription(engine_version="0.9.0" if self.phase == "installing" else "0.10.0"),
            status=NodeStatus(state=next(self.states, NodeState.READY)),
            manager_status=ManagerStatus(reachability="reachable"),
        )
        return [node]

    async def tasks(self, filters: object) -> list[Task]:
        return []

    async def unlock_key(self) -> str:
        return "key"

    async def unlock(self, key: str) -> None:
        self.locked = key != "key"

    async def command(self, inputs: AsyncIterator[NodeCommand]) -> AsyncIterator[NodeReply]:
        if self.locked:
            raise Locked
        if [command.verb async for command in inputs] == [ConfirmUpgrade.verb]:
            self.phase = self.outcome
        yield NodeReply(kind="result", text=json.dumps({"upgrade": {"phase": self.phase, "text": ""}}))


async def repeat_upgrade(manager: UnconfirmedManager, *, locked: bool = False) -> None:
    run = Upgrade(manager, Packages("0.10.0", ()), SystemClock(), timeout=30, on_event=ignore)
    (step,) = await run.plan((), reinstall=False)
    manager.locked = locked
    await run.upgrade_node(step)


@pytest.mark.parametrize("locked", [False, True])
def test_a_repeated_upgrade_confirms_the_node(locked: bool) -> None:
    manager = UnconfirmedManager("done")
    asyncio.run(repeat_upgrade(manager, locked=locked))
    assert manager.phase == "done"


@pytest.mark.parametrize(("phase", "count"), [("failed", 1), ("done", 0)])
async def test_a_repeated_upgrade_includes_a_node_whose_installer_died(phase, count, monkeypatch) -> None:
    manager = UnconfirmedManager("done")
    manager.phase = phase
    run = Upgrade(manager, Packages("0.10.0", ()), SystemClock(), timeout=30, on_event=ignore)
    monkeypatch.setattr(run, "_step", AsyncMock(side_effect=lambda node: Step(node, None)))
    assert len(await run.plan((), reinstall=False)) == count


class InstallingManager(UnconfirmedManager):
    """A manager that still runs 0.9.0, and restarts locked at the third request."""

    def __init__(self) -> None:
        super().__init__("done")
        self.phase, self.requests = "installing", 0

    def command(self, inputs: AsyncIterator[NodeCommand]) -> AsyncIterator[NodeReply]:
        self.requests += 1
        if self.requests == 3:
            self.phase, self.locked = "trying", True
        return super().command(inputs)


def test_a_repeated_upgrade_waits_for_the_installer() -> None:
    manager = InstallingManager()
    asyncio.run(repeat_upgrade(manager))
    assert manager.phase == "done"


def test_a_node_takes_no_package_while_it_installs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def upload() -> AsyncIterator[bytes]:
        yield b"wheel"

    (tmp_path / "program").mkdir()
    installing.note(tmp_path / "program", "installing")
    monkeypatch.setattr(installing, "holder", lambda lock: 1)
    with pytest.raises(Conflict, match="already being upgraded"):
        asyncio.run(Upgrades(SimpleNamespace(state=tmp_path)).receive_package("a.whl", "", upload()))


def test_a_late_confirmation_is_no_success() -> None:
    with pytest.raises(UpgradeFailed, match="rolled back to its old version"):
        asyncio.run(repeat_upgrade(UnconfirmedManager("taken back")))


def test_a_generation_does_not_cover_data_that_an_older_release_swapped_in(tmp_path: Path) -> None:
    home, generation = tmp_path / "volume", Generation(id="first")
    (home / "_data").mkdir(parents=True)
    mark_generation(home, generation)
    copy = shutil.copytree(home, tmp_path / "copy")
    assert stored_data(home) == stored_data(copy) == StoredData(generation=generation)
    (home / "_data").rename(tmp_path / "kept")
    (home / "_data").mkdir()
    assert stored_data(home) == StoredData()


def test_a_rollback_stops_no_daemon_for_a_version_that_cannot_start(tmp_path, monkeypatch):
    """After a manual `pip install`, the version to go back to is the broken one itself."""
    (tmp_path / "manager.py").write_text("raise ImportError('a broken release')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    phase, reason = installing._roll_back(SimpleNamespace(state=str(tmp_path)), "it failed")
    assert (
        phase == "failed" and "a broken release" in reason
    )  # a restart would have failed for lack of a node
