"""Real containers under conmon and runc: lifecycle, exits and cleanup."""

import asyncio
import json
import os
import resource
import signal
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.interfaces import BindMount, Paths
from node_agent.runtime import cdi, cgroups
from node_agent.runtime.oci import Conmon
from node_agent.runtime.oom_ranking import OomRanking
from node_agent.runtime.processes import start_time
from pyswarm.errors import Invalid, NotFound
from pyswarm.host import oom_score
from pyswarm.objects import TaskState, TaskStatus
from pyswarm.specs import DeviceMapping, ResourceRequirements, Resources
from tests.integration.containers import (
    Make,
    ended,
    printed,
    run,
    wait_for_output,
    wait_for_process_exit,
)
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root
HOOKS = ("createRuntime", "poststart", "poststop")


@pytest.mark.parametrize("code", [0, 1, 42, 255])
async def test_exit_code(runtime: Conmon, make: Make, code: int) -> None:
    task_id = await run(runtime, make("/bin/sh", "-c", f"exit {code}"))
    end = await ended(runtime, task_id)
    assert (end.code, end.oom_killed) == (code, False)
    assert end.finished_at > 1_000_000_000


async def test_created_container_waits_for_start(runtime: Conmon, make: Make, paths: Paths) -> None:
    launch = make("/bin/echo", "hello")
    pid = await runtime.create(launch)
    assert await runtime.running(launch.task.id)
    assert (b"crun\0" if runtime.uses_crun else b"init") in Path(f"/proc/{pid}/cmdline").read_bytes()
    assert await printed(paths, launch.task.id) == ""
    await runtime.start(launch.task.id)
    assert (await ended(runtime, launch.task.id)).code == 0
    assert await printed(paths, launch.task.id) == "hello\n"
    assert not await runtime.running(launch.task.id)


async def test_an_agent_without_file_descriptors_does_not_report_a_container_as_gone(
    runtime: Conmon, make: Make, paths: Paths
) -> None:
    task_id = await run(runtime, make())
    successor = Conmon(paths)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    lowest = os.dup(0)
    os.close(lowest)
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest, limits[1]))
    try:
        with pytest.raises(OSError, match="Too many open files"):
            await successor.running(task_id)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert await successor.running(task_id)
    await successor.kill(task_id, "SIGKILL")
    assert (await ended(successor, task_id)).code == 137
    successor.close()


async def test_a_device_by_its_name(
    runtime: Conmon, make: Make, paths: Paths, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The vendor's CDI spec adds /dev/zero under another name, a file, a variable and hooks."""
    (tmp_path / "said").write_text("hello")
    edits = {
        "env": ["DRIVER=7"],
        "deviceNodes": [{"path": "/dev/acme0", "hostPath": "/dev/zero"}],
        "mounts": [{"hostPath": str(tmp_path / "said"), "containerPath": "/etc/acme"}],
        "hooks": [
            # Like a vendor's, each hook reads its input. Otherwise crun may die of SIGPIPE (crun's issue 1551).
            {"hookName": name, "path": "/bin/sh", "args": ["sh", "-c", f"cat > {tmp_path}/{name}"]}
            for name in HOOKS
        ],
    }
    device = {"name": "0", "containerEdits": edits}
    (tmp_path / "acme.json").write_text(
        json.dumps({"cdiVersion": "0.6.0", "kind": "acme.com/card", "devices": [device]})
    )
    monkeypatch.setattr(cdi, "DIRECTORIES", (tmp_path,))
    script = "echo $DRIVER $(cat /etc/acme) $(head -c 3 /dev/acme0 | od -An -tx1)"
    launch = make("/bin/sh", "-c", script, devices=(DeviceMapping(path_on_host="acme.com/card=0"),))
    task_id = await run(runtime, launch)
    assert (await ended(runtime, task_id)).code == 0
    assert await printed(paths, task_id) == "7 hello 00 00 00\n"
    await runtime.delete(task_id)
    assert [json.loads((tmp_path / name).read_text())["id"] for name in HOOKS] == [task_id] * len(HOOKS)


# ----------------------------------------------------------------------------------------------- exits


@pytest.mark.parametrize("name", ["TERM", "SIGKILL", "2", "RTMIN+3"])
async def test_signals_reach_init(runtime: Conmon, make: Make, name: str) -> None:
    script = (
        'trap "exit 7" TERM; trap "exit 8" INT; trap "exit 9" 37; echo ready; while :; do sleep 0.05; done'
    )
    launch = make("/bin/sh", "-c", script)
    task_id = await run(runtime, launch)
    await wait_for_output(runtime, make.paths, task_id, "ready")
    await runtime.kill(task_id, name)
    expected = {"TERM": 7, "SIGKILL": 137, "2": 8, "RTMIN+3": 9}[name]
    assert (await ended(runtime, task_id)).code == expected
    with pytest.raises(NotFound):
        await runtime.kill(task_id, name)


async def test_memory_kills_are_counted_while_the_container_runs(runtime: Conmon, make: Make) -> None:
    limit = ResourceRequirements(limits=Resources(memory=16 << 20), swap=0)
    task_id = await run(runtime, make("/bin/sleep", "1000", resources=limit))
    assert await runtime.memory_kills(task_id) == 0
    await runtime.probe(task_id, ("/bin/dd", "if=/dev/zero", "of=/dev/null", "bs=100M", "count=1"), 60)
    assert await runtime.memory_kills(task_id) == 1
    assert await runtime.running(task_id)


async def test_an_oom_kill_is_reported_as_such(runtime: Conmon, make: Make) -> None:
    limit = ResourceRequirements(limits=Resources(memory=16 << 20), swap=0)
    eat = 'x=$(/bin/tr "\\0" x < /dev/zero | /bin/head -c 200000000); echo "${#x}"'
    task_id = await run(runtime, make("/bin/sh", "-c", f"exec /bin/sh -c '{eat}'", resources=limit))
    end = await ended(runtime, task_id)
    assert end.oom_killed and not end.node_out_of_memory
    assert end.code == 137
    other = await run(runtime, make("/bin/sh", "-c", "kill -9 $$; exit 137", resources=limit))
    end = await ended(runtime, other)
    assert (end.code, end.oom_killed) == (137, False)


async def test_killed_monitor_and_live_container(runtime: Conmon, make: Make, paths: Paths) -> None:
    launch = make()
    task_id = await run(runtime, launch)
    monitor = int((paths.task_run(task_id) / "bundle/conmon.pid").read_text())
    waiting = asyncio.ensure_future(runtime.wait(task_id))
    os.kill(monitor, signal.SIGKILL)
    async with asyncio.timeout(DEADLINE):
        await wait_for_process_exit(monitor)
    assert await runtime.running(task_id)
    assert not waiting.done()
    await runtime.kill(task_id, "KILL")
    async with asyncio.timeout(DEADLINE):
        assert (await waiting).code == 137
    await runtime.delete(task_id)
    assert await runtime.known() == ()


async def test_monitor_and_container_killed_together(runtime: Conmon, make: Make, paths: Paths) -> None:
    launch = make()
    pid = await runtime.create(launch)
    await runtime.start(launch.task.id)
    monitor = int((paths.task_run(launch.task.id) / "bundle/conmon.pid").read_text())
    os.kill(monitor, signal.SIGKILL)
    os.kill(pid, signal.SIGKILL)
    assert (await ended(runtime, launch.task.id)).code == 137


# ------------------------------------------------------------------------------------------------ adoption


async def test_next_agent_adopts(runtime: Conmon, make: Make, paths: Paths) -> None:
    long, quick, late = (
        make(),
        make("/bin/sh", "-c", "exit 33"),
        make("/bin/sh", "-c", "read x < /tmp/f; exit 5"),
    )
    os.mkfifo(make.rootfs / "tmp/f")
    for launch in (long, quick, late):
        await run(runtime, launch)
    made = make("/bin/sh", "-c", "exit 6")
    pid = await runtime.create(made)
    await ended(runtime, quick.task.id)
    runtime.close()

    with closing(Conmon(paths)) as after:
        assert await after.known() == tuple(sorted(x.task.id for x in (long, quick, late, made)))
        assert (await ended(after, quick.task.id)).code == 33
        assert await after.running(long.task.id)
        (make.rootfs / "tmp/f").write_text("go\n")
        assert (await ended(after, late.task.id)).code == 5
        assert await after.create(made) == pid
        await after.start(made.task.id)
        await after.start(made.task.id)
        assert (await ended(after, made.task.id)).code == 6
        await after.kill(long.task.id, "KILL")
        assert (await ended(after, long.task.id)).code == 137
        (await ended(after, late.task.id))


async def test_exit_while_the_agent_was_down(runtime: Conmon, make: Make, paths: Paths) -> None:
    os.mkfifo(make.rootfs / "tmp/f")
    launch = make("/bin/sh", "-c", "read x < /tmp/f; exit 21")
    pid = await runtime.create(launch)
    await runtime.start(launch.task.id)
    runtime.close()
    (make.rootfs / "tmp/f").write_text("go\n")
    async with asyncio.timeout(DEADLINE):
        await wait_for_process_exit(pid)
    with closing(Conmon(paths)) as after:
        assert not await after.running(launch.task.id)
        assert (await ended(after, launch.task.id)).code == 21


@pytest.mark.parametrize("init_too", [False, True])
async def test_adoption_after_the_monitor_was_killed(
    runtime: Conmon, make: Make, paths: Paths, init_too: bool
) -> None:
    launch = make()
    pid = await runtime.create(launch)
    task_id = launch.task.id
    await runtime.start(task_id)
    runtime.close()
    monitor = int((paths.task_run(task_id) / "bundle/conmon.pid").read_text())
    os.kill(monitor, signal.SIGKILL)
    await wait_for_process_exit(monitor)
    if init_too:
        os.kill(pid, signal.SIGKILL)
        await wait_for_process_exit(pid)
    with closing(Conmon(paths)) as after:
        assert await after.running(task_id) != init_too
        if not init_too:
            await after.kill(task_id, "KILL")
        assert (await ended(after, task_id)).code == 137
        await after.delete(task_id)
        assert await after.known() == ()


async def test_interrupted_start_runs_the_command_once(runtime: Conmon, make: Make, paths: Paths) -> None:
    for step in range(12):
        launch = make("/bin/sh", "-c", "echo once; sleep 1000")
        task_id = launch.task.id
        pid = await runtime.create(launch)
        starting = asyncio.ensure_future(runtime.start(task_id))
        await asyncio.sleep(step * 0.002)
        starting.cancel()
        await asyncio.wait([starting])
        runtime.close()
        async with asyncio.timeout(DEADLINE):
            assert await runtime.create(launch) == pid
            await runtime.start(task_id)
        assert await runtime.running(task_id)
        await wait_for_output(runtime, paths, task_id, "once")
        assert await printed(paths, task_id) == "once\n"
        await runtime.delete(task_id)


async def test_no_container_is_known_after_a_reboot(paths: Paths) -> None:
    runtime = Conmon(paths)
    assert await runtime.known() == ()
    with pytest.raises(NotFound):
        await runtime.wait("x" * 25)
    assert not await runtime.running("x" * 25)
    await runtime.delete("x" * 25)
    runtime.close()


async def test_interrupted_creation_is_rolled_back(runtime: Conmon, make: Make, paths: Paths) -> None:
    """Creation is cancelled at many points. Nothing is left behind, and the same task can be created afterwards."""
    for step in range(12):
        launch = make()
        making = asyncio.ensure_future(runtime.create(launch))
        await asyncio.sleep(step * 0.003)
        making.cancel()
        with pytest.raises(asyncio.CancelledError):
            await making
            making.cancel()
            raise asyncio.CancelledError  # creation finished before the cancellation
        await runtime.delete(launch.task.id)
        assert await runtime.known() == ()
        assert await runtime.create(launch) > 0
        await runtime.delete(launch.task.id)


# ------------------------------------------------------------------------------------------------ errors


@pytest.mark.parametrize(
    ("argv", "words"),
    [
        (("/bin/nosuch",), "no such file or directory"),
        (("nosuch",), "executable file not found in $PATH"),
        (("/etc/passwd",), "permission denied"),
    ],
)
async def test_command_that_cannot_run(runtime: Conmon, make: Make, argv: Sequence[str], words: str) -> None:
    with pytest.raises(Invalid, match=words.replace("$", r"\$")) as error:
        await runtime.create(make(*argv))
    assert "level=" not in str(error.value)
    assert await runtime.known() == ()


@pytest.mark.parametrize("name", ["nosuch", "bash", "/bin/bash"])
async def test_unknown_runtime(runtime: Conmon, make: Make, name: str) -> None:
    launch = make()
    task = replace(launch.task, spec=replace(launch.task.spec, runtime=name))
    with pytest.raises(Invalid, match=r"not an OCI runtime on this node; available: .*runc"):
        await runtime.create(replace(launch, task=task))
    alias = replace(launch.task, spec=replace(launch.task.spec, runtime="io.containerd.runc.v2"))
    assert await runtime.create(replace(launch, task=alias)) > 0


async def test_impossible_mount(runtime: Conmon, make: Make) -> None:
    mount = BindMount(source="/nonexistent/source", target="/data")
    with pytest.raises(Invalid, match="/nonexistent/source"):
        await runtime.create(make(launch={"mounts": (mount,)}))
    assert await runtime.known() == ()


# ------------------------------------------------------------------------------------------------ delete


async def test_delete_leaves_nothing(runtime: Conmon, make: Make, paths: Paths) -> None:
    launch = make("/bin/sh", "-c", "sleep 1000 & sleep 1000 & wait")
    pid = await runtime.create(launch)
    task_id = launch.task.id
    await runtime.start(task_id)
    monitor = int((paths.task_run(task_id) / "bundle/conmon.pid").read_text())
    cgroup = f"{paths.cgroup_parent}/{task_id}"
    await runtime.delete(task_id)
    assert not [d for d in runtime.layout.directories(cgroup) if Path(d).exists()]
    assert (start_time(pid), start_time(monitor)) == (0, 0)
    left = [str(p) for p in paths.run.rglob("*") if task_id in p.name and p != paths.task_run(task_id)]
    assert left == []
    assert paths.log(task_id).exists()
    await runtime.delete(task_id)


async def test_deleting_a_host_pid_container_kills_its_children(runtime: Conmon, make: Make) -> None:
    launch = make("/bin/sh", "-c", "setsid sleep 1000 & echo ready; wait", pids_mode="host")
    task_id = await run(runtime, launch)
    await wait_for_output(runtime, make.paths, task_id, "ready")
    path = f"{make.paths.cgroup_parent}/{task_id}"
    pids = cgroups.processes(runtime.layout, path)
    assert len(pids) >= 2
    await runtime.delete(task_id)
    assert [pid for pid in pids if start_time(pid)] == []
    assert not [d for d in runtime.layout.directories(path) if Path(d).exists()]


async def test_nested_cgroups_are_removed(runtime: Conmon, make: Make) -> None:
    task_id = await run(runtime, make())
    for directory in runtime.layout.directories(f"{make.paths.cgroup_parent}/{task_id}"):
        (Path(directory) / "inner" / "most").mkdir(parents=True)
    await runtime.delete(task_id)
    assert await runtime.known() == ()


async def test_forty_at_once(runtime: Conmon, make: Make) -> None:
    launches = [make("/bin/sh", "-c", f"exit {n}") for n in range(40)]
    async with asyncio.timeout(60):
        await asyncio.gather(*(run(runtime, launch) for launch in launches))
        ends = await asyncio.gather(*(runtime.wait(launch.task.id) for launch in launches))
    assert [end.code for end in ends] == list(range(40))
    await asyncio.gather(*(runtime.delete(launch.task.id) for launch in launches))
    assert await runtime.known() == ()


async def test_a_reservation_ranks_a_task_below_those_that_already_run(runtime: Conmon, make: Make) -> None:
    most = ResourceRequirements(reservations=Resources(memory=runtime.oom_scale.memory * 3 // 4))
    tasks = {}
    for launch in (make(), make(resources=most), make(resources=most, oom_score_adj=900)):
        (pid,) = runtime.processes(await run(runtime, launch))
        tasks[launch.task.id] = replace(launch.task, status=TaskStatus(state=TaskState.RUNNING, pid=pid))
    OomRanking(runtime, lambda: tasks).update()
    unreserved, reserved, explicit = (oom_score.read(task.status.pid) for task in tasks.values())
    assert (unreserved - reserved, explicit) == (750, 900)
    assert oom_score.read(runtime.processes(await run(runtime, make()))[0]) == unreserved
