"""Fencing: an isolated node stops its failover tasks before another node takes them over."""

import signal
import subprocess

from node_agent.fence import Fence, to_stop
from pyswarm.objects import Task, TaskState, TaskStatus, Volume
from pyswarm.specs import ContainerSpec, Mount, TaskSpec, VolumeSpec

VOLUMES = (
    Volume(id="v1", spec=VolumeSpec(name="data", copies=2, failover=60.0)),
    Volume(id="v2", spec=VolumeSpec(name="slow", copies=2, failover=600.0)),
    Volume(id="v3", spec=VolumeSpec(name="told", copies=2)),
)


def _task(id: str, *volumes: str, slot: int = 1, state: TaskState = TaskState.RUNNING) -> Task:
    mounts = tuple(Mount(type="volume", source=name, target=f"/{name}") for name in volumes)
    spec = TaskSpec(container=ContainerSpec(mounts=mounts))
    return Task(id=id, slot=slot, spec=spec, status=TaskStatus(state=state))


def test_tasks_that_fail_over_are_stopped_on_an_isolated_node() -> None:
    tasks = [
        _task("db", "data"),
        _task("both", "slow", "data"),
        _task("slow", "slow"),
        _task("told", "told"),
        _task("global", "data", slot=0),
        _task("ended", "data", state=TaskState.COMPLETE),
        _task("none"),
    ]
    assert list(to_stop(tasks, VOLUMES, 30.0)) == []
    assert list(to_stop(tasks, VOLUMES, 31.0)) == [("db", 60.0), ("both", 60.0)]
    assert [id for id, _ in to_stop(tasks, VOLUMES, 301.0)] == ["db", "both", "slow"]


def test_the_watchdog_kills_a_task_when_no_agent_does(tmp_path) -> None:
    """The fence is checked once and never again, as when the agent is stopped."""
    volume = Volume(id="v", spec=VolumeSpec(name="data", copies=2, failover=1.0))
    with subprocess.Popen(["sleep", "600"]) as doomed, subprocess.Popen(["sleep", "600"]) as patient:
        processes, tasks = (
            {"db": doomed, "slow": patient},
            {"db": _task("db", "data"), "slow": _task("slow", "slow")},
        )
        fence = Fence(
            tmp_path,
            lambda: tasks,
            lambda: [volume, VOLUMES[1]],
            lambda id, grace: None,
            lambda task: ["sh", "-c", f"kill -KILL {processes[task.id].pid}"],
        )
        try:
            fence.check()
            assert doomed.wait(60) == -signal.SIGKILL
            assert patient.poll() is None
        finally:
            doomed.kill()
            patient.kill()
            fence.disarm()
    assert fence._watchdog.wait(60) is not None
