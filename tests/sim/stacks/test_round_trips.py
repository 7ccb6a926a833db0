"""Counts the calls that a command waits for one after another. On a long link, each costs a round trip."""

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest

from deployer.deployment import Deployment, Options
from deployer.loading import load
from pyswarm.errors import Disconnected
from pyswarm.specs import VolumeSpec
from tests.sim.stacks import cluster as simulated
from tests.sim.stacks.terminal import Terminal


@pytest.fixture
def trips(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> dict[int, list[str]]:
    """The unary calls of each round trip. A call belongs to the trip after the latest one that has been answered."""
    calls: dict[int, list[str]] = {}
    send, answered = simulated._Stub.unary, 0

    async def unary(stub, method, request, timeout=None):
        nonlocal answered
        trip = answered + 1
        calls.setdefault(trip, []).append(method.name)
        try:
            await asyncio.sleep(0.4)  # of simulated time
            return await send(stub, method, request)
        finally:
            answered = max(answered, trip)

    monkeypatch.setattr(simulated._Stub, "unary", unary)
    return calls


@pytest.mark.parametrize(
    ("command", "expected"),
    [("stack deploy", 5), ("stack plan", 3), ("status", 2), ("status shop", 2)],
)
def test_round_trips_of_a_command(terminal: Terminal, trips: dict, command: str, expected: int) -> None:
    assert terminal.run(command).code == 0
    assert len(trips) == expected, trips


@pytest.mark.parametrize(("options", "expected"), [("", 5), ("-p shop", 4)])
def test_round_trips_until_a_change_is_accepted(
    terminal: Terminal, trips: dict, options: str, expected: int
) -> None:
    """If the user names no stack, the previous revision must first show that the stack is this project's."""
    Path("compose.yml").write_text(Path("compose.yml").read_text().replace("=red", "=blue"))
    assert terminal.run(f"stack deploy --detach {options}").code == 0
    assert len(trips) == expected, trips


@pytest.mark.parametrize("event", ["nothing", "write", "stream", "question", "outage", "end of a block"])
def test_a_read_is_shared_only_until_the_cluster_may_have_changed(terminal: Terminal, event: str) -> None:
    colleague = terminal.cluster.client()
    Path("compose.yml").write_text(Path("compose.yml").read_text().replace("data:", "renamed:"))

    async def sees_new_volume() -> bool:
        async with colleague.sharing_reads() as reader:
            await reader.volumes()
            await colleague.create(VolumeSpec(name="new"))
            match event:
                case "write":
                    await reader.create(VolumeSpec(name="own"))
                case "stream":
                    await reader.events().aclose()
                case "question":
                    questions: list[object] = []
                    options = Options(confirm_left_data=questions.append)
                    await (await Deployment.prepare(reader, load(), options)).check()
                    assert questions
                case "outage":
                    with patch.object(simulated._Stub, "unary", side_effect=Disconnected("cut")):
                        with pytest.raises(Disconnected):
                            await reader.nodes()
                case "end of a block":
                    async with reader.sharing_reads():
                        pass
            return any(volume.spec.name == "new" for volume in await reader.volumes())

    assert terminal.loop.run_until_complete(sees_new_volume()) == (event != "nothing")
