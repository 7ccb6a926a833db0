"""Exec in running containers: streams, terminals, exits, and health probes."""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import closing
from pathlib import Path

import pytest

from node_agent.interfaces import ExecEvent, ExecInput, ExecRequest
from node_agent.runtime import cgroups, execs
from node_agent.runtime.oci import Conmon
from pyswarm.errors import Invalid, NotFound
from tests.integration import containers
from tests.integration.containers import Make, ended, run
from tests.servicers import streamed
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root


@pytest.fixture
async def task_id(runtime: Conmon, make: Make) -> str:
    """The task of a running container with default settings."""
    return await run(runtime, make())


async def execute(
    runtime: Conmon, task_id: str, request: ExecRequest, *inputs: ExecInput
) -> tuple[int, bytes, bytes]:
    """Run a command in the container, and return (exit code, stdout, stderr)."""
    streams = {"stdout": bytearray(), "stderr": bytearray(), "exit": bytearray()}
    async with asyncio.timeout(DEADLINE):
        async for kind, data in await runtime.exec(task_id, request, streamed(*inputs)):
            streams[kind] += data
    return int(streams["exit"]), bytes(streams["stdout"]), bytes(streams["stderr"])


def shell(script: str, **fields: object) -> ExecRequest:
    return ExecRequest(argv=("/bin/sh", "-c", script), **fields)  # type: ignore[arg-type]


@pytest.mark.parametrize("head_start", [0.0, 0.002, 0.005, 0.01, 0.02])
async def test_commands_wait_for_the_end_of_a_freeze(
    runtime: Conmon, task_id: str, head_start: float
) -> None:
    """The commands begin shortly before the freeze, and during it."""

    async def commands() -> list[object]:
        probe = runtime.probe(task_id, ["/bin/echo", "healthy"], DEADLINE)
        return await asyncio.gather(execute(runtime, task_id, shell("echo ran")), probe)

    before = asyncio.create_task(commands())
    await asyncio.sleep(head_start)
    await runtime.freeze(task_id, True)
    during = asyncio.create_task(commands())
    done, _ = await asyncio.wait([during], timeout=0.2)
    await runtime.freeze(task_id, False)
    assert not done
    assert await before == await during == [(0, b"ran\n", b""), (0, "healthy\n")]


async def test_a_waiting_command_fails_when_the_frozen_container_is_deleted(
    runtime: Conmon, task_id: str
) -> None:
    await runtime.freeze(task_id, True)
    waiting = asyncio.create_task(execute(runtime, task_id, shell("true")))
    await asyncio.sleep(0.01)
    await runtime.delete(task_id)
    with pytest.raises(NotFound, match="is not running"):
        await waiting


async def test_streams_and_code(runtime: Conmon, task_id: str) -> None:
    assert await execute(runtime, task_id, shell("echo out; echo err >&2; exit 3")) == (3, b"out\n", b"err\n")
    assert await execute(runtime, task_id, shell("kill -TERM $$")) == (143, b"", b"")
    assert await execute(runtime, task_id, shell("cat")) == (0, b"", b"")


async def test_command_not_found(runtime: Conmon, task_id: str) -> None:
    code, _, errors = await execute(runtime, task_id, ExecRequest(argv=("nosuch",)))
    assert code == 127
    assert b"executable file not found" in errors
    code, _, errors = await execute(runtime, task_id, ExecRequest(argv=("/etc/passwd",)))
    assert code == 126
    assert b"permission denied" in errors


async def test_environment_user_directory(runtime: Conmon, make: Make) -> None:
    task_id = await run(runtime, make(env=("A=1", "B=1")))
    request = shell(
        "id -u; id -g; id -G; pwd; echo $A $B $C $HOME; grep CapEff /proc/self/status",
        env=("B=2", "C=3"),
        user="app",
        working_dir="/tmp",
    )
    code, out, _ = await execute(runtime, task_id, request)
    assert (code, out) == (0, b"1000\n1001\n1001 2000\n/tmp\n1 2 3 /tmp\nCapEff:\t0000000000000000\n")
    code, out, _ = await execute(runtime, task_id, shell("id -u; id -g", user="12:extra"))
    assert out == b"12\n2000\n"
    with pytest.raises(Invalid, match="unable to find user nobody"):
        await runtime.exec(task_id, shell("true", user="nobody"), streamed())


async def test_users_cannot_be_read_outside_of_the_root(
    runtime: Conmon, make: Make, rootfs: Path, scratch: Path
) -> None:
    (scratch / "passwd").write_text("evil:x:5:5::/:/bin/sh\n")
    (rootfs / "etc/passwd").unlink()
    (rootfs / "etc/passwd").symlink_to(scratch / "passwd")
    task_id = await run(runtime, make())
    with pytest.raises(Invalid, match="unable to find user evil"):
        await runtime.exec(task_id, shell("true", user="evil"), streamed())


async def test_privileged(runtime: Conmon, task_id: str) -> None:
    status = "grep CapEff /proc/self/status"
    _, out, _ = await execute(runtime, task_id, shell(status))
    assert out.split()[1] == b"00000000a80425fb"
    _, out, _ = await execute(runtime, task_id, shell(status, privileged=True))
    assert int(out.split()[1], 16) > 0xA80425FB


async def test_large_input_and_output(runtime: Conmon, task_id: str) -> None:
    block = bytes(range(256)) * 4096
    inputs: list[ExecInput] = [("stdin", block)] * 24
    code, out, _ = await execute(
        runtime, task_id, ExecRequest(argv=("/bin/cat",), stdin=True), *inputs, ("eof", b"")
    )
    assert code == 0
    assert len(out) == 24 << 20
    assert hashlib.sha256(out).digest() == hashlib.sha256(block * 24).digest()


async def test_input_that_nobody_reads(runtime: Conmon, task_id: str) -> None:
    inputs: list[ExecInput] = [("stdin", b"x" * 1_000_000)] * 4
    code, out, _ = await execute(runtime, task_id, shell("head -c 3; exit 4", stdin=True), *inputs)
    assert (code, out) == (4, b"xxx")


async def test_terminal(runtime: Conmon, task_id: str) -> None:
    request = shell("stty size; test -t 0 && echo tty; echo $TERM; read x; echo got $x")
    request = ExecRequest(argv=request.argv, tty=True, stdin=True, rows=33, cols=111)
    ready = asyncio.Event()

    async def inputs() -> AsyncIterator[ExecInput]:
        await ready.wait()
        yield "stdin", b"word\n"

    text = b""
    last: ExecEvent = ("stdout", b"")
    async with asyncio.timeout(DEADLINE):
        async for last in await runtime.exec(task_id, request, inputs()):
            text += last[1]
            if b"xterm" in text:
                ready.set()
    assert last == ("exit", b"0")
    # The word appears twice: once as the terminal's echo, and once in the response.
    assert text.replace(b"\r", b"") == b"33 111\ntty\nxterm\nword\ngot word\n0"


@pytest.mark.parametrize("lines", [1, 50_000])
async def test_a_terminal_loses_no_output(runtime: Conmon, task_id: str, lines: int) -> None:
    request = ExecRequest(argv=("/bin/seq", str(lines)), tty=True, stdin=True)
    for _ in range(10):
        code, out, _ = await execute(runtime, task_id, request)
        assert (code, len(out.split())) == (0, lines)
        assert out == b"".join(b"%d\r\n" % number for number in range(1, lines + 1))


async def test_resize(runtime: Conmon, task_id: str) -> None:
    script = 'trap "stty size; exit 5" WINCH; echo ready; while :; do sleep 0.05; done'
    ready = asyncio.Event()

    async def inputs() -> AsyncIterator[ExecInput]:
        await ready.wait()
        yield "resize", b"44x122"

    seen = b""
    async with asyncio.timeout(DEADLINE):
        async for kind, data in await runtime.exec(task_id, shell(script, tty=True), inputs()):
            seen += data
            if b"ready" in seen:
                ready.set()
            if kind == "exit":
                assert data == b"5"
    assert b"44 122" in seen


async def test_end_of_input_on_a_terminal(runtime: Conmon, task_id: str) -> None:
    request = ExecRequest(argv=("/bin/cat",), tty=True, stdin=True)
    code, out, _ = await execute(runtime, task_id, request, ("stdin", b"line\n"), ("eof", b""))
    assert code == 0
    assert out.replace(b"\r", b"") == b"line\nline\n"


def inside(runtime: Conmon, make: Make, task_id: str) -> Sequence[int]:
    return cgroups.processes(runtime.layout, f"{make.paths.cgroup_parent}/{task_id}")


async def only_init(runtime: Conmon, make: Make, task_id: str, before: Sequence[int]) -> None:
    async with asyncio.timeout(DEADLINE):
        for pid in set(inside(runtime, make, task_id)) - set(before):
            await containers.wait_for_process_exit(pid)
    assert list(inside(runtime, make, task_id)) == list(before)


@pytest.mark.parametrize("tty", [False, True])
async def test_cancelling_kills_all_of_its_processes(
    runtime: Conmon, task_id: str, make: Make, tty: bool
) -> None:
    before = inside(runtime, make, task_id)

    async def consume(started: asyncio.Event) -> None:
        request = shell("sleep 1000 & sleep 1000 & echo ready; wait", tty=tty)
        async for event in await runtime.exec(task_id, request, streamed()):
            if b"ready" in event[1]:
                started.set()

    started = asyncio.Event()
    task = asyncio.ensure_future(consume(started))
    async with asyncio.timeout(DEADLINE):
        await started.wait()
    assert len(inside(runtime, make, task_id)) >= len(before) + 3
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await only_init(runtime, make, task_id, before)
    assert not list((make.paths.task_run(task_id) / "bundle").glob("exec-*"))


@pytest.mark.parametrize("held_up", [0.0, 0.15])
async def test_cancelled_while_it_starts(runtime: Conmon, make: Make, monkeypatch, held_up: float) -> None:
    """This also holds if the agent is delayed between listing the runtime's children and signalling them."""
    original = execs.Exec._leaders
    monkeypatch.setattr(execs.Exec, "_leaders", lambda self: (original(self), time.sleep(held_up))[0])
    task_id = await run(runtime, make())
    before = inside(runtime, make, task_id)
    for step in range(10):
        events: AsyncIterator[ExecEvent] = await runtime.exec(task_id, shell("sleep 1000"), streamed())
        reading = asyncio.ensure_future(anext(events))
        await asyncio.sleep(step * 0.004)
        reading.cancel()
        await asyncio.wait((reading,))
    await only_init(runtime, make, task_id, before)


async def test_container_that_ends_under_an_exec(runtime: Conmon, task_id: str) -> None:
    events = await runtime.exec(task_id, shell("echo ready; sleep 1000"), streamed())
    last: ExecEvent = ("stdout", b"")
    async with asyncio.timeout(DEADLINE):
        async for last in events:
            if b"ready" in last[1]:
                await runtime.kill(task_id, "KILL")
    assert last == ("exit", b"137")
    await ended(runtime, task_id)
    with pytest.raises(NotFound):
        await runtime.exec(task_id, shell("true"), streamed())


@pytest.mark.parametrize("tty", [False, True])
async def test_detached_keeps_running(runtime: Conmon, task_id: str, tty: bool) -> None:
    """The command writes more than a pipe can hold, and must not block although its output is never read."""
    script = "echo first; seq 100000; while [ ! -e /tmp/go ]; do sleep 0.05; done; touch /tmp/done"
    code, _, _ = await execute(runtime, task_id, shell(script, tty=tty), ("detach", b""))
    assert code == 0
    ask = shell("touch /tmp/go; while [ ! -e /tmp/done ]; do sleep 0.05; done; rm /tmp/go /tmp/done")
    assert (await execute(runtime, task_id, ask))[0] == 0
    code, _, _ = await execute(runtime, task_id, ExecRequest(argv=("nosuch",)), ("detach", b""))
    assert code == 127


async def test_probe(runtime: Conmon, task_id: str) -> None:
    assert await runtime.probe(task_id, ("/bin/sh", "-c", "echo fine; exit 0"), DEADLINE) == (0, "fine\n")
    code, text = await runtime.probe(task_id, ("/bin/sh", "-c", "echo bad >&2; exit 1"), DEADLINE)
    assert (code, text) == (1, "bad\n")
    code, text = await runtime.probe(task_id, ("/bin/sh", "-c", "yes | head -c 100000"), DEADLINE)
    assert code == 0
    assert len(text) == 4096
    code, text = await runtime.probe(task_id, ("nosuch",), DEADLINE)
    assert code == 127
    assert "not found" in text


async def test_probe_that_takes_too_long(
    runtime: Conmon, task_id: str, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its time begins once its output has arrived."""
    before = inside(runtime, make, task_id)
    wait_for_start = execs.Exec._wait_for_start

    async def wait_for_output(running: execs.Exec) -> None:
        await wait_for_start(running)
        while not running._queue:
            await running._next()

    monkeypatch.setattr(execs.Exec, "_wait_for_start", wait_for_output)
    script = "sleep 1000 & sleep 1000 & echo begun; wait"
    code, text = await runtime.probe(task_id, ("/bin/sh", "-c", script), 0.05)
    assert (code, text) == (124, "Health check exceeded timeout (50ms): begun\n")
    await only_init(runtime, make, task_id, before)


async def test_exec_after_adoption(runtime: Conmon, task_id: str, make: Make) -> None:
    runtime.close()
    with closing(Conmon(make.paths)) as after:
        assert (await after.probe(task_id, ("/bin/echo", "hi"), DEADLINE)) == (0, "hi\n")


async def test_execs_of_a_killed_agent_are_terminated(runtime: Conmon, task_id: str, make: Make) -> None:
    before = inside(runtime, make, task_id)
    bundle = make.paths.task_run(task_id) / "bundle"
    orphan = (
        containers.runtime_of(make.paths, task_id),
        f"--root={make.paths.run / 'runc'}",
        "exec",
        "--detach",
        "--pid-file",
        str(bundle / "exec-1.pid"),
    )
    process = await asyncio.create_subprocess_exec(
        *orphan, task_id, "/bin/sh", "-c", "sleep 1000 & sleep 1000", stdout=-3, stderr=-3
    )
    assert await process.wait() == 0
    (bundle / "exec-1.json").write_text("{}")
    assert len(inside(runtime, make, task_id)) > len(before)
    runtime.close()
    with closing(Conmon(make.paths)) as after:
        assert await after.running(task_id)
        await only_init(after, make, task_id, before)
        assert not list(bundle.glob("exec-*"))


@pytest.mark.parametrize(
    "script", ["sleep 99 | cat || exit 1", "sleep 99 & wait", "while :; do sleep 99; done"]
)
async def test_a_probe_that_times_out_leaves_no_zombies(
    runtime: Conmon, task_id: str, make: Make, script: str
) -> None:
    (init,) = runtime.processes(task_id)
    assert (await runtime.probe(task_id, ("/bin/sh", "-c", script), 1))[0] == 124
    await only_init(runtime, make, task_id, [init])
    assert execs.children(init) == []


@pytest.mark.parametrize("tty", [False, True])
async def test_a_background_process_does_not_hold_up_the_exit(
    runtime: Conmon, task_id: str, tty: bool
) -> None:
    script = "trap '' HUP; sleep 1000 & echo $! >/tmp/child; printf begun; exit 7"
    assert await execute(runtime, task_id, shell(script, tty=tty)) == (7, b"begun", b"")
    assert await execute(runtime, task_id, shell("kill $(cat /tmp/child)")) == (0, b"", b"")


async def test_a_background_process_does_not_hold_up_a_health_check(runtime: Conmon, task_id: str) -> None:
    assert await runtime.probe(task_id, ["/bin/sh", "-c", "sleep 1000 & echo ok"], DEADLINE) == (0, "ok\n")


@pytest.mark.parametrize("background", ["sleep 1000", "yes >&2"])
async def test_a_slow_reader_gets_all_output_of_a_command_with_a_background_process(
    runtime: Conmon, make: Make, background: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(execs, "_MAX_QUEUED", 2)
    monkeypatch.setattr(execs, "_LINGER_ROUNDS", 5)
    task_id = await run(runtime, make())
    request = shell(
        f"head -c 60000 /dev/zero; for i in 1 2 3 4; do sleep 0.02; printf x; done; {background} &"
    )
    streams = {"stdout": b"", "stderr": b"", "exit": b""}
    async with asyncio.timeout(DEADLINE):
        async for kind, data in await runtime.exec(task_id, request, streamed()):
            if not streams["stdout"]:
                await asyncio.sleep(1)  # beyond the cut-off
            streams[kind] += data
    assert (streams["stdout"], streams["exit"]) == (bytes(60000) + b"xxxx", b"0")
