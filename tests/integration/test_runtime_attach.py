"""Attaching to the streams of a container's main process, also before it starts."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from node_agent.interfaces import ExecInput
from node_agent.runtime import conmon
from node_agent.runtime.oci import Conmon
from pyswarm.errors import NotFound
from tests.integration.containers import Make, ended
from tests.servicers import streamed
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

READER = "(while echo .; do sleep 0.05; done) & read word || exit 3; exit 5"
"""Exits 5 when it is given a line, 3 when its input ends."""


async def attached(
    runtime: Conmon, task_id: str, inputs: AsyncIterator[ExecInput], rows: int = 0, cols: int = 0
) -> tuple[bytes, bytes, bytes]:
    """Attach to a container, start it, and return (exit code, stdout, stderr)."""

    async def start() -> None:
        await runtime.attached(task_id)
        await runtime.start(task_id)

    streams = {"stdout": b"", "stderr": b"", "exit": b""}
    async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
        group.create_task(start())
        async for kind, data in await runtime.attach(task_id, rows=rows, cols=cols, inputs=inputs):
            streams[kind] += data
    return streams["exit"], streams["stdout"], streams["stderr"]


async def test_nothing_is_missed_of_a_short_command(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", "printf out; printf err >&2; exit 3")
    await runtime.create(launch)
    assert await attached(runtime, launch.task.id, streamed()) == (b"3", b"out", b"err")


async def test_input_reaches_the_process_and_ends(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", "wc -c; echo end", open_stdin=True, stdin_once=True)
    await runtime.create(launch)
    code, out, _ = await attached(
        runtime, launch.task.id, streamed(("stdin", b"x" * 300_000), ("stdin", b"y"), ("eof", b""))
    )
    assert (code, out.split()) == (b"0", [b"300001", b"end"])


async def test_a_terminal_has_the_requested_size(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", "read x; stty size; read y; stty size", tty=True, open_stdin=True)
    await runtime.create(launch)
    sized = asyncio.Event()

    async def typed() -> AsyncIterator[ExecInput]:
        yield ("stdin", b"\n")
        await sized.wait()
        yield ("resize", b"50x111")
        while await _size(runtime, launch.task.id) != "50 111":
            pass  # each iteration runs a probe, which provides the delay
        yield ("stdin", b"\n")

    async def start() -> None:
        await runtime.attached(launch.task.id)
        await runtime.start(launch.task.id)

    text = b""
    async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
        group.create_task(start())
        async for kind, data in await runtime.attach(launch.task.id, rows=33, cols=99, inputs=typed()):
            if kind == "stdout":
                text += data
            if b"33 99" in text:
                sized.set()
    assert text.split() == [b"33", b"99", b"50", b"111"]


async def _size(runtime: Conmon, task_id: str) -> str:
    _, text = await runtime.probe(task_id, ("/bin/sh", "-c", "stty size < /proc/1/fd/0"), DEADLINE)
    return text.strip()


async def test_detaching_leaves_the_process_running(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", "read x; exit 5", open_stdin=True)
    task_id = launch.task.id
    await runtime.create(launch)
    assert await attached(runtime, task_id, streamed(("detach", b""))) == (b"0", b"", b"")
    assert await runtime.running(task_id)
    assert await attached(runtime, task_id, streamed(("stdin", b"go\n"))) == (b"5", b"", b"")
    assert (await ended(runtime, task_id)).code == 5


async def _visited(runtime: Conmon, task_id: str, *inputs: ExecInput, stdin: bool) -> None:
    """Attach, read some of the process's output, and disconnect without sending anything."""
    async with asyncio.timeout(DEADLINE):
        events = await runtime.attach(task_id, rows=0, cols=0, inputs=streamed(*inputs), stdin=stdin)
        kind, _ = await anext(events)
        assert kind == "stdout"
        await events.aclose()


@pytest.mark.parametrize(
    ("spec", "watches"),
    [({}, False), ({"tty": True, "stdin_once": True}, False), ({"stdin_once": True}, True)],
    ids=["input stays open", "terminal", "who only watches"],
)
async def test_a_client_that_disconnects_does_not_end_the_process(
    runtime: Conmon, make: Make, spec: dict[str, bool], watches: bool
) -> None:
    launch = make("/bin/sh", "-c", READER, open_stdin=True, **spec)
    task_id = launch.task.id
    await runtime.create(launch)
    await runtime.start(task_id)
    await _visited(runtime, task_id, *([] if watches else [("eof", b"")]), stdin=not watches)
    await _visited(runtime, task_id, stdin=not watches)
    events = await runtime.attach(task_id, rows=0, cols=0, inputs=streamed(("stdin", b"go\n")))
    async with asyncio.timeout(DEADLINE):
        assert [data async for kind, data in events if kind == "exit"] == [b"5"]


async def test_stdin_once_closes_the_input_with_its_client(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", READER, open_stdin=True, stdin_once=True)
    await runtime.create(launch)
    await runtime.start(launch.task.id)
    await _visited(runtime, launch.task.id, stdin=True)
    assert (await ended(runtime, launch.task.id)).code == 3


async def test_a_client_can_attach_while_the_container_is_being_created(
    runtime: Conmon, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    launch, start = make("/bin/true"), conmon.start
    made, joined = asyncio.Event(), asyncio.Event()

    async def slowly(request: conmon.Start, environment: dict[str, str]) -> int:
        pid = await start(request, environment)
        made.set()
        await joined.wait()
        return pid

    async def client() -> list[bytes]:
        await made.wait()
        events = await runtime.attach(launch.task.id, rows=0, cols=0, inputs=streamed())
        joined.set()
        return [data async for kind, data in events if kind == "exit"]

    monkeypatch.setattr(conmon, "start", slowly)
    async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
        visit = group.create_task(client())
        await runtime.create(launch)
        await runtime.attached(launch.task.id)
        await runtime.start(launch.task.id)
    assert visit.result() == [b"0"]


async def test_an_exited_container_cannot_be_attached_to(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/true")
    await runtime.create(launch)
    await runtime.start(launch.task.id)
    await ended(runtime, launch.task.id)
    with pytest.raises(NotFound, match="is not running"):
        await runtime.attach(launch.task.id, rows=0, cols=0, inputs=streamed())
