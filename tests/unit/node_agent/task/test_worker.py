"""The agent's worker on a fake machine: tasks from assignment to exit, stops, and adoption after kill -9 or a
reboot."""

import asyncio
import errno
import socket
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node_agent.interfaces import PortInUse
from node_agent.logs import forwarding
from node_agent.logs.log_files import Logs
from node_agent.task import lifecycle
from node_agent.task.context import WorkerOptions
from node_agent.task.lifecycle import StopOverrides
from node_agent.task.preparation import generic_resources
from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.worker import CLEANUP_TIMEOUT
from pyswarm.errors import Conflict, NotFound, Unavailable
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import (
    AllocatedPool,
    Assignments,
    IngressPort,
    IngressTarget,
    Member,
    Network,
    NetworkAttachment,
    NetworkTable,
    Node,
    PeerTable,
    PreflightResult,
    Secret,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.tasks.restarts import IMPLICIT_LABEL
from pyswarm.specs import (
    Driver,
    EndpointSpec,
    FileReference,
    GenericResource,
    Healthcheck,
    Hook,
    Mount,
    PortConfig,
    PreStartHook,
    RestartPolicy,
    SecretSpec,
)
from pyswarm.status import wording
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice
from pyswarm.transport.meter import TransferMeter
from tests.agent_fakes import (
    FakeRuntime,
    FakeStorage,
)
from tests.unit.node_agent.task.worker_bench import DEADLINE, Bench, S, delta, full, task

pytestmark = pytest.mark.virtual_time


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[Bench]:
    bench = Bench(tmp_path)
    yield bench
    for task_id, statuses in bench.reports.items():
        states = [status.state for status in statuses]
        assert states == sorted(states), f"{task_id} went back: {states}"


async def test_a_task_walks_all_states_up_to_running(bench: Bench) -> None:
    async with bench.agent_with(task()) as worker:
        status = await bench.reaches("t1", S.RUNNING)
        assert bench.states("t1") == [S.ACCEPTED, S.PREPARING, S.READY, S.STARTING, S.RUNNING]
        assert status.pid > 0
        assert status.container_id == "t1"
        assert status.running_since == status.started_at > 0
        launch = bench.machine.containers["t1"].launch
        assert launch.netns == bench.paths.netns("t1")
        assert [mount.target for mount in launch.mounts] == ["/etc/hosts"]
        assert worker.statuses() == [TaskStatusUpdate(task_id="t1", status=status)]


async def test_a_read_only_container_cannot_write_its_hosts(bench: Bench) -> None:
    async with bench.agent_running(task(read_only=True), task("t2")):
        hosts = {id: bench.machine.containers[id].launch.mounts[-1] for id in ("t1", "t2")}
        assert {id: (m.target, "ro" in m.options) for id, m in hosts.items()} == {
            "t1": ("/etc/hosts", True),
            "t2": ("/etc/hosts", False),
        }


async def test_a_container_that_awaits_a_client_starts_when_the_client_attaches(bench: Bench) -> None:
    async with bench.agent_with(task(attach_first=True)):
        await bench.until(lambda: "t1" in bench.machine.containers)
        assert bench.last("t1").state == S.STARTING and not bench.happened("start t1")
        bench.machine.containers["t1"].attached.set()
        await bench.reaches("t1", S.RUNNING)


def awaiting_client(restart: RestartPolicy) -> Task:
    waiting = task(attach_first=True)
    return replace(waiting, spec=replace(waiting.spec, restart=restart))


async def test_a_container_with_a_restart_policy_starts_without_its_client(bench: Bench) -> None:
    bench.options = replace(bench.options, attach_timeout=0.02)
    async with bench.agent_with(awaiting_client(RestartPolicy(condition="any"))):
        await bench.reaches("t1", S.RUNNING)


async def test_a_restart_awaits_no_client(bench: Bench) -> None:
    async with bench.agent() as worker, asyncio.timeout(5):  # virtual time
        await worker.apply(full(replace(awaiting_client(RestartPolicy(condition="any")), restarts=1)))
        await bench.reaches("t1", S.RUNNING)


async def test_a_container_whose_client_never_attaches_fails(bench: Bench) -> None:
    bench.options = replace(bench.options, attach_timeout=0.02)
    async with bench.agent_with(awaiting_client(RestartPolicy(condition="none"))):
        status = await bench.reaches("t1", S.FAILED)
        assert "no client attached to it" in status.err
        assert not bench.happened("start t1")


async def test_a_job_completes(bench: Bench) -> None:
    async with bench.agent_with(task(image="job")):
        status = await bench.reaches("t1", S.COMPLETE)
        assert (status.exit_code, status.err) == (0, "")
        await bench.until(lambda: bench.happened("release t1"))
        assert not bench.machine.containers
        assert not bench.machine.namespaces


async def test_an_agent_that_runs_out_of_resources_fails_no_task(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench.options = replace(bench.options, resource_retry_delay=0.001)
    wants = dict.fromkeys(("wait", "probe", "delete"), 3)

    def wanting(name: str) -> None:
        real = getattr(FakeRuntime, name)

        async def call(*args: Any) -> Any:
            wants[name] -= 1
            if wants[name] >= 0:
                raise OSError(errno.EMFILE, "Too many open files")
            return await real(*args)

        monkeypatch.setattr(FakeRuntime, name, call)

    for name in wants:
        wanting(name)
    check = Healthcheck(test=("CMD", "true"), interval=0.001, start_interval=0.001, retries=1)
    async with bench.agent_with(task(healthcheck=check)):
        await bench.until(lambda: max(wants["wait"], wants["probe"]) < 0, "asked")
        assert (await bench.reaches("t1", S.RUNNING)).health == "healthy"
        await bench.stop(task())
        assert bench.machine.containers == {}


async def test_a_crash_fails_with_its_code(bench: Bench) -> None:
    async with bench.agent_with(task(image="crash")):
        status = await bench.reaches("t1", S.FAILED)
        assert (status.exit_code, status.err) == (1, "task: non-zero exit (1)")


async def test_an_oom_kill_is_reported_as_such(bench: Bench) -> None:
    async with bench.agent_running(task()):
        bench.machine.exit("t1", 137, oom=True)
        status = await bench.reaches("t1", S.FAILED)
        assert status.oom_killed
        assert status.err == "task: non-zero exit (137): OOM killed"


@pytest.mark.parametrize(
    ("changes", "state", "reason"),
    [
        ({"image": "missing"}, S.REJECTED, "manifest unknown"),
        ({"image": "nocommand"}, S.FAILED, "executable file not found"),
        ({"pids_mode": "service:db"}, S.FAILED, "service:db: cannot share that namespace"),
        ({"network_mode": "service:db"}, S.REJECTED, "service:db: cannot share that namespace"),
        ({"healthcheck": Healthcheck(test=("CMD",))}, S.REJECTED, "healthcheck.test"),
        ({"env": ("A={{.Nope}}",)}, S.REJECTED, "env[0]"),
        ({"secrets": (FileReference(source_id="x", source_name="pw"),)}, S.REJECTED, "secret pw"),
    ],
)
async def test_preparation_and_start_errors_are_reported(
    bench: Bench, changes: dict[str, Any], state: TaskState, reason: str
) -> None:
    async with bench.agent_with(task(**changes)):
        assert reason in (await bench.reaches("t1", state)).err
        await bench.until(lambda: bench.happened("release t1"))
        assert not bench.machine.namespaces


async def test_an_interrupted_assignment_is_completed_by_the_next(bench: Bench) -> None:
    async with bench.agent() as worker:
        bench.machine.network_gate.clear()
        applied = asyncio.create_task(worker.apply(full(task())))
        await asyncio.sleep(0)
        applied.cancel()
        await asyncio.gather(applied, return_exceptions=True)
        bench.machine.network_gate.set()
        await worker.apply(full(task()))
        await bench.reaches("t1", S.RUNNING)


@pytest.mark.parametrize("image", ["busybox", "nocommand"])
async def test_a_held_task_creates_its_container_and_waits(bench: Bench, image: str) -> None:
    async with bench.agent_with(task(desired=S.READY, image=image)) as worker:
        await bench.reaches("t1", S.READY)
        await bench.until(lambda: bench.happened("create t1"))
        await asyncio.sleep(0.01)
        assert bench.last("t1").state == S.READY, "errors are reported only when the task starts"
        assert not bench.happened("start t1")
        await worker.apply(delta(task(desired=S.RUNNING, image=image)))
        await bench.reaches("t1", S.RUNNING if image == "busybox" else S.FAILED)


async def test_a_held_task_that_is_not_wanted_any_more_leaves_nothing(bench: Bench) -> None:
    async with bench.agent_with(task(desired=S.READY)):
        await bench.until(lambda: "t1" in bench.machine.containers)
        await bench.stop(task())
        assert not bench.machine.containers
        assert not bench.happened("start t1")


async def test_a_stop_sends_the_signal_and_cleans_up_before_it_is_reported(bench: Bench) -> None:
    async with bench.agent_running(task(stop_signal="SIGQUIT")):
        status = await bench.stop(task(stop_signal="SIGQUIT"))
        assert status.exit_code == 143
        assert bench.happened("kill t1 SIGQUIT")
        assert bench.left_at_end["t1"] == (False, False)


async def test_the_pull_policy_reaches_the_image_store(bench: Bench) -> None:
    async with bench.agent_running(task(image="web", pull_policy="never")):
        assert bench.happened("ensure web never")


async def test_sigkill_comes_after_the_grace_period(bench: Bench) -> None:
    async with bench.agent_running(task(image="deaf", stop_grace_period=0.05)):
        status = await bench.stop(task(stop_grace_period=0.05))
        assert (status.exit_code, status.killed_after) == (137, 0.05)
        journal = bench.machine.journal
        assert journal.index("kill t1 SIGTERM") < journal.index("kill t1 SIGKILL")


@pytest.mark.parametrize(("image", "killed_after"), [("deaf", 0.1), ("obedient", 0.0)])
async def test_a_stop_uses_the_raised_grace_period(bench: Bench, image: str, killed_after: float) -> None:
    async with bench.agent_running(task(image=image, stop_grace_period=0.05)):
        raised = replace(task(image=image, stop_grace_period=0.05), raised_grace_period=0.1)
        assert (await bench.stop(raised)).killed_after == killed_after


def app_and_database(*needed_by_database: str) -> tuple[Task, Task]:
    app = replace(task("app", "deaf", stop_grace_period=0.05), service_id="app", dependencies=("db",))
    return app, replace(task("db"), service_id="db", dependencies=needed_by_database)


@pytest.mark.parametrize("manager_stops_all", [False, True])
async def test_a_shutdown_stops_an_app_before_its_database(bench: Bench, manager_stops_all: bool) -> None:
    app, database = app_and_database()
    async with bench.agent_running(replace(app, dependencies=()), database) as worker:
        await worker.apply(delta(app))
    async with bench.agent() as worker:  # it knows the order only from its records
        worker.begin_shutdown()
        if manager_stops_all:
            await worker.apply(full(*(replace(each, desired_state=S.SHUTDOWN) for each in (app, database))))
        await worker.shut_down()
    signals = [entry for entry in bench.machine.journal if entry.startswith("kill")]
    assert signals == ["kill app SIGTERM", "kill app SIGKILL", "kill db SIGTERM"]


async def test_a_dependency_cycle_does_not_hold_up_a_shutdown(bench: Bench) -> None:
    async with bench.agent_running(*app_and_database("app")) as worker:
        await asyncio.wait_for(worker.shut_down(), DEADLINE)
    assert bench.last("app").state == bench.last("db").state == S.SHUTDOWN


async def test_a_stop_cancels_a_pull(bench: Bench) -> None:
    async with bench.agent_with(task(image="slow")):
        await bench.reaches("t1", S.PREPARING)
        await bench.stop(task())
        assert "t1" not in bench.machine.started_in_all


async def test_a_preflight_pulls_the_successors_image_while_the_task_runs(bench: Bench) -> None:
    async with bench.agent_with(task()) as worker:
        before = await bench.reaches("t1", S.RUNNING)
        await worker.apply(delta(replace(task(), preflight_for="t2"), successors=(task("t2", "slow"),)))
        await bench.until(lambda: bench.happened("ensure slow "))
        assert bench.last("t1") == before
        bench.machine.pull_gate.set()
        await bench.until(lambda: bench.last("t1").preflight is not None)
        assert bench.last("t1") == replace(before, preflight=PreflightResult(task_id="t2"))
        assert list(worker.tasks()) == ["t1"]


async def test_a_newer_preflight_replaces_an_unfinished_one_and_reports_its_error(bench: Bench) -> None:
    async with bench.agent() as worker:
        await worker.apply(full(replace(task(), preflight_for="t2"), successors=(task("t2", "slow"),)))
        await bench.reaches("t1", S.RUNNING)
        await worker.apply(delta(replace(task(), preflight_for="t3"), successors=(task("t3", "missing"),)))
        bench.machine.pull_gate.set()
        await bench.until(lambda: bench.last("t1").preflight is not None)
        results = {each.preflight for each in bench.reports["t1"] if each.preflight}
        assert [(each.task_id, str(each.error)) for each in results] == [
            ("t3", "cannot pull image missing: manifest unknown")
        ]
        assert bench.last("t1").state == S.RUNNING


@pytest.mark.parametrize(("image", "policy"), [("site:1@sha256:a", "build"), ("nginx:1@sha256:a", "")])
async def test_an_image_that_a_deploy_built_is_not_pulled(bench: Bench, image: str, policy: str) -> None:
    plain = task(image=image)
    async with bench.agent_running(replace(plain, spec=replace(plain.spec, built_image="site:1"))):
        assert bench.happened(f"ensure {image} {policy}")


@pytest.mark.parametrize("preflight", [False, True])
async def test_an_arriving_image_is_reported_until_it_is_there(
    bench: Bench, monkeypatch, preflight: bool
) -> None:
    def start_meter(report, **_):
        meter = TransferMeter(report, clock=SimpleNamespace(monotonic=count().__next__))
        meter.update(0)
        return meter

    monkeypatch.setattr("node_agent.task.assigned.TransferMeter", start_meter)
    monkeypatch.setattr("tests.agent_fakes.FakeImages.count_arriving_bytes", lambda _: 5_000_000)
    async with bench.agent_with(task() if preflight else task(image="slow")) as worker:
        await bench.reaches("t1", S.RUNNING if preflight else S.PREPARING)
        if preflight:
            await worker.apply(delta(replace(task(), preflight_for="t2"), successors=(task("t2", "slow"),)))
        await bench.until(lambda: bench.last("t1").image_transfer.startswith("5MB, "))
        bench.machine.pull_gate.set()
        await bench.until(lambda: not bench.last("t1").image_transfer)


async def test_a_slow_pull_is_shown(bench: Bench) -> None:
    async with bench.agent_with(task(image="slow")):
        await bench.until(lambda: any(s.message == "pulling image slow" for s in bench.reports.get("t1", ())))
        bench.machine.pull_gate.set()
        assert (await bench.reaches("t1", S.RUNNING)).message == "started"


async def test_an_unassigned_task_is_stopped_and_forgotten(bench: Bench) -> None:
    async with bench.agent_running(task("t1"), task("t2")) as worker:
        await worker.apply(delta(removed_tasks=("t1",)))
        await bench.until(lambda: "t1" not in worker.tasks(), "t1 forgotten")
        await worker.apply(full())
        await bench.until(lambda: not worker.tasks(), "all forgotten")
        assert not bench.machine.containers
        assert not bench.machine.layers
        assert list((bench.paths.run / "agent").glob("t*")) == []


async def test_an_ended_task_is_forgotten_when_it_is_unassigned(bench: Bench) -> None:
    async with bench.agent_with(task(image="job")) as worker:
        await bench.reaches("t1", S.COMPLETE)
        await bench.until(lambda: bench.happened("release t1"))
        assert worker.tasks(), "the log is kept while the task is assigned"
        await worker.apply(delta(removed_tasks=("t1",)))
        await bench.until(lambda: not worker.tasks() and not bench.machine.layers)


async def test_waiting_for_a_removed_task_returns_when_it_is_cleaned_up(bench: Bench) -> None:
    async with bench.agent_with(task(), task("t2")) as worker:
        await bench.reaches("t1", S.RUNNING)
        waiting = asyncio.create_task(worker.removal(["t1", "t0"]))
        await asyncio.sleep(0)
        assert not waiting.done()
        await worker.apply(delta(removed_tasks=("t1",)))
        await waiting
        assert bench.machine.layers == {"t2"} == set(bench.machine.containers) == set(worker.tasks())


async def test_a_slow_cleanup_delays_commands_but_not_the_report(bench, monkeypatch):
    released = asyncio.Event()
    monkeypatch.setattr(FakeStorage, "release", lambda *_, **__: released.wait())
    async with bench.agent_with(task(image="job"), task("t2")) as worker:
        await bench.reaches("t1", S.COMPLETE)
        await bench.reaches("t2", S.RUNNING)
        waiting = asyncio.create_task(worker.wait_for_cleanup())
        await asyncio.sleep(0.05)
        assert not waiting.done()
        released.set()
        await asyncio.wait_for(waiting, DEADLINE)
        assert sum(worker.tasks_per_image().values()) == 1


async def test_a_hung_cleanup_stops_delaying_commands(bench, monkeypatch):
    released = asyncio.Event()
    monkeypatch.setattr(FakeStorage, "release", lambda *_, **__: released.wait())
    async with bench.agent_with(task(image="job")) as worker:
        await bench.reaches("t1", S.COMPLETE)
        later = SystemClock().now() + CLEANUP_TIMEOUT
        monkeypatch.setattr(SystemClock, "now", lambda _: later)
        await asyncio.wait_for(worker.wait_for_cleanup(), DEADLINE)
        assert worker.tasks_per_image()
        released.set()
        await bench.until(lambda: not worker.tasks_per_image())


async def test_unknown_containers_are_removed(bench: Bench) -> None:
    async with bench.agent_with(task("stray")):
        await bench.reaches("stray", S.RUNNING)
    for path in (bench.paths.run / "agent").glob("stray*"):
        path.unlink()
    async with bench.agent() as worker:
        assert "stray" in bench.machine.containers, "nothing is killed before the first assignments arrive"
        await worker.apply(full(task("t1")))
        await bench.reaches("t1", S.RUNNING)
        assert list(bench.machine.containers) == ["t1"]


# ------------------------------------------------------------------------------------ health and hooks

QUICK_CHECK = Healthcheck(test=("CMD", "x"), interval=0.01, retries=2)


async def test_starting_until_healthy(bench: Bench) -> None:
    bench.machine.probes["t1"] = [(1, "not yet"), (0, "ok")]
    async with bench.agent_with(task(image="checked")):
        status = await bench.reaches("t1", S.RUNNING)
        assert status.health == "healthy"
        waiting = [s for s in bench.reports["t1"] if s.state == S.STARTING and "not yet" in s.message]
        assert waiting
        assert waiting[0].health == "starting"


async def test_failed_checks_count_only_after_a_disk_stall(bench: Bench) -> None:
    bench.disk_stalled = True
    bench.machine.probes["t1"] = [(0, "ok"), (124, "timeout")]
    async with bench.agent_with(task(healthcheck=QUICK_CHECK)) as worker:
        await bench.until(lambda: worker.controls.outcomes("t1")[1] > 4)
        assert bench.last("t1").health == "healthy"
        bench.disk_stalled = False
        await bench.reaches("t1", S.FAILED)


async def test_an_unhealthy_container_is_stopped(bench: Bench) -> None:
    bench.machine.probes["t1"] = [(0, "ok"), (1, "disk full")]
    async with bench.agent_with(task(healthcheck=QUICK_CHECK)):
        status = await bench.reaches("t1", S.FAILED)
        assert status.err == "task: unhealthy container (probe exited 1): disk full"
        assert status.health == "unhealthy"
        assert bench.happened("kill t1 SIGTERM")
        assert not bench.machine.containers


async def test_a_status_does_not_repeat_the_values_that_a_check_or_hook_prints(bench: Bench) -> None:
    bench.machine.probes["t1"] = [(1, "sk-123456 is refused")]
    checked = task("t1", healthcheck=QUICK_CHECK, env=("KEY=sk-123456",))
    hooked = task("t2", post_start=(Hook(command=("fail",), env=("KEY=not work",)),))
    async with bench.agent_with(checked, hooked):
        assert (await bench.reaches("t1", S.FAILED)).err.endswith(": *** is refused")
        assert (await bench.reaches("t2", S.FAILED)).err.endswith(": it does ***")
        assert "sk-123456" not in repr(bench.reports)


@pytest.mark.parametrize(("deadline", "ran"), [(600.0, True), (0.0, True), (1e-6, False)])
async def test_a_first_start_may_fail_its_checks_until_the_deadline(
    bench: Bench, deadline: float, ran: bool
) -> None:
    bench.machine.probes["t1"] = [(1, "migrating")] * 8 + [(0, "ok"), (1, "down")]
    async with bench.agent_with(replace(task(healthcheck=QUICK_CHECK), first_start_deadline=deadline)):
        status = await bench.reaches("t1", S.FAILED)
        assert (status.health, bool(status.running_since)) == ("unhealthy", ran)


@pytest.mark.parametrize(
    ("mounts", "ran"), [((Mount(type="bind", source="/srv", target="/data"),), True), ((), False)]
)
async def test_a_task_with_data_is_stopped_only_after_it_has_been_healthy(bench, mounts, ran):
    bench.machine.probes["t1"] = [(1, "migrating")] * 8 + [(0, "ok"), (1, "down")]
    database = task(healthcheck=QUICK_CHECK, mounts=mounts)
    async with bench.agent_with(replace(database, service_labels={DEFAULTS_LABEL: "compose"})):
        status = await bench.reaches("t1", S.FAILED)
        assert (status.health, bool(status.running_since)) == ("unhealthy", ran)


@pytest.mark.parametrize(
    ("policy", "label", "fields", "may_start", "is_left"),
    [
        (RestartPolicy(condition="on-failure"), "step", {"unproven": True}, True, True),
        (RestartPolicy(condition="on-failure"), "true", {"unproven": True}, True, False),
        (RestartPolicy(condition="on-failure"), "true", {}, False, False),
        (RestartPolicy(condition="on-failure"), "", {}, True, False),
        (RestartPolicy(condition="on-failure"), "", {"job_iteration": 0}, True, True),
        (RestartPolicy(condition="none"), "", {}, True, True),
        (RestartPolicy(max_attempts=2), "", {"restarts": 1}, False, False),
        (RestartPolicy(max_attempts=2), "", {"restarts": 2}, True, True),
    ],
)
async def test_a_check_stops_neither_a_step_nor_a_last_attempt(
    bench, policy, label, fields, may_start, is_left
):
    bench.machine.probes["t1"] = [(1, "no")] * 8 + [(0, "ok"), (1, "down"), (1, "down"), (0, "ok")]
    plain = task(healthcheck=QUICK_CHECK)
    labels = {DEFAULTS_LABEL: "compose"} | ({IMPLICIT_LABEL: label} if label else {})
    checked = replace(plain, spec=replace(plain.spec, restart=policy), service_labels=labels, **fields)
    async with bench.agent_with(checked):
        if not is_left:
            assert bool((await bench.reaches("t1", S.FAILED)).running_since) == may_start
            return
        await bench.until(lambda: any("down" in status.err for status in bench.reports.get("t1", ())))
        await bench.until(lambda: bench.last("t1").health == "healthy")
        assert (bench.last("t1").state, bench.last("t1").err) == (S.RUNNING, "")
        assert not bench.happened("kill t1 SIGTERM")


PASS, TIMEOUT, FAIL = (0, "ok"), (124, "timeout"), (1, "down")
DATA = (Mount(type="bind", source="/srv", target="/data"),)


def broker(mounts=DATA, **fields):
    checked = task(healthcheck=QUICK_CHECK, mounts=mounts)
    return replace(checked, **{"service_labels": {DEFAULTS_LABEL: "compose"}, "only_replica": True, **fields})


async def test_timeouts_do_not_stop_the_only_task_with_data(bench):
    bench.machine.probes["t1"] = [PASS, TIMEOUT, TIMEOUT, FAIL, TIMEOUT]
    for _ in range(2):  # the second agent takes over an unhealthy task
        async with bench.agent_with(broker()) as worker:
            await bench.until(lambda worker=worker: worker.controls.outcomes("t1")[1] > 4)
            status = bench.last("t1")
            assert (status.health, status.reason.code) == ("unhealthy", Code.HEALTH_CHECK_TIMES_OUT)
    bench.machine.probes["t1"] = [PASS]
    async with bench.agent_with(broker()):
        await bench.until(lambda: bench.last("t1").health == "healthy")
        assert (bench.last("t1").state, bench.last("t1").err) == (S.RUNNING, "")
        assert not bench.happened("kill t1 SIGTERM")


@pytest.mark.parametrize(
    ("fields", "last_probe"),
    [
        ({}, FAIL),
        ({"mounts": ()}, TIMEOUT),
        ({"only_replica": False}, TIMEOUT),
        ({"service_labels": {}}, TIMEOUT),
    ],
)
async def test_other_failures_and_other_tasks_are_not_spared(bench, fields, last_probe):
    bench.machine.probes["t1"] = [PASS, TIMEOUT, TIMEOUT, last_probe]
    async with bench.agent_with(broker(**fields)):
        error = (await bench.reaches("t1", S.FAILED)).reason
        assert error.code == Code.UNHEALTHY
        assert ("`timeout` or `retries`" in advice(error)) == (last_probe == TIMEOUT)


async def test_a_missing_check_program_is_reported_until_it_appears(bench, monkeypatch):
    monkeypatch.setattr(lifecycle, "MAX_INSTALL_TIME", 0.0)
    bench.machine.probes["t1"] = [(127, "/bin/sh: curl: not found\n"), (0, "ok")]
    web = task(healthcheck=Healthcheck(test=("CMD-SHELL", "curl localhost"), interval=0.01))
    async with bench.agent_with(replace(web, service_labels={DEFAULTS_LABEL: "compose"})):
        assert not (await bench.reaches("t1", S.RUNNING)).err
        assert {s.reason.code for s in bench.reports["t1"] if s.reason} == {Code.HEALTH_CHECK_NOT_FOUND}


async def test_an_unhealthy_standalone_container_keeps_running_and_can_recover(bench: Bench) -> None:
    bench.machine.probes["t1"] = [(1, "not yet")] * 4 + [(0, "ok")]
    async with bench.agent_with(replace(task(healthcheck=QUICK_CHECK), layer="c1")):
        assert (await bench.reaches("t1", S.RUNNING)).health == "healthy"
        assert "unhealthy" in [status.health for status in bench.reports["t1"]]
        assert not bench.happened("kill t1 SIGTERM")


async def test_an_exit_while_starting_is_reported_with_its_exit_code(bench: Bench) -> None:
    bench.machine.probes["t1"] = [(1, "no")]
    async with bench.agent_with(task(image="checked")):
        await bench.reaches("t1", S.STARTING)
        await bench.until(lambda: "t1" in bench.machine.started_in_all)
        bench.machine.exit("t1", 2)
        assert (await bench.reaches("t1", S.FAILED)).err == "task: non-zero exit (2)"


@pytest.mark.parametrize(("chosen", "state", "hooks"), [(True, S.FAILED, [0, 1]), (False, S.RUNNING, [0])])
async def test_pre_start_hooks_run_until_one_fails(bench: Bench, chosen, state, hooks) -> None:
    pre_start = (
        PreStartHook(image="job", per_replica=True),
        PreStartHook(image="crash"),
        PreStartHook(image="job"),
    )
    async with bench.agent_with(replace(task("t1", pre_start=pre_start), runs_pre_start=chosen)):
        status = await bench.reaches("t1", state)
        assert [result.exit_code for result in status.hooks] == hooks
        assert bool(status.started_at) == (state == S.RUNNING)


async def test_a_restarted_agent_continues_the_running_pre_start_hook(bench: Bench) -> None:
    pre_start = (PreStartHook(image="job"), PreStartHook(command=("migrate",)))
    async with bench.agent_with(replace(task("t1", pre_start=pre_start), runs_pre_start=True)) as worker:
        await bench.until(lambda: bench.machine.started_in_all.get("t1") == 2)
        with pytest.raises(Unavailable, match="pre_start"):  # a snapshot would overlap its writes
            await worker.controls.freeze("t1", True)
    bench.machine.exit("t1", 0)
    async with bench.agent():
        await bench.reaches("t1", S.RUNNING)
        assert bench.machine.started_in_all["t1"] == 3


async def test_a_restarted_agent_without_a_peer_table_trusts_no_peer(bench: Bench) -> None:
    async with bench.agent_with(task("t1")):
        await bench.reaches("t1", S.RUNNING)
    async with bench.agent():
        await bench.until(lambda: bench.happened("network apply"))
        assert bench.machine.peers == PeerTable()


@pytest.mark.parametrize("pre_start", [(), (PreStartHook(command=("migrate",), per_replica=True),)])
async def test_the_resolver_of_a_started_container_outlives_the_agent(bench: Bench, pre_start) -> None:
    async with bench.agent_with(task("t1", pre_start=pre_start)):
        await bench.until(lambda: "t1" in bench.machine.started_in_all)
        assert bench.machine.persistent_resolvers == {"t1"}


async def test_hooks_run_and_a_failed_post_start_fails_the_task(bench: Bench) -> None:
    good = task("t1", post_start=(Hook(command=("setup",)),), pre_stop=(Hook(command=("bye",)),))
    bad = task("t2", post_start=(Hook(command=("fail",)),))
    async with bench.agent_with(good, bad):
        await bench.reaches("t1", S.RUNNING)
        status = await bench.reaches("t2", S.FAILED)
        assert status.err == "task: post_start[0] exited with code 3: it does not work"
        await bench.stop(good)
        journal = bench.machine.journal
        assert (
            journal.index("exec t1 setup") < journal.index("exec t1 bye") < journal.index("kill t1 SIGTERM")
        )


# ------------------------------------------------------------------------------------ the rest of the node


async def test_host_ports_are_free_before_the_end_is_reported(bench: Bench) -> None:
    def with_port(task_id: str) -> Task:
        port = PortConfig(target_port=80, published_port=8080, publish_mode="host")
        return replace(task(task_id), endpoint=EndpointSpec(ports=(port,)))

    async with bench.agent_with(with_port("t1")) as worker:
        assert (await bench.reaches("t1", S.RUNNING)).ports[0].published_port == 8080
        await worker.apply(delta(with_port("t2")))
        assert "in use" in (await bench.reaches("t2", S.FAILED)).err
        await bench.stop(with_port("t1"))
        await bench.start(with_port("t3"))


@pytest.mark.parametrize(
    ("program", "advice"), [("nginx", "Stop the program"), ("systemd-resolve", "one of the node's addresses")]
)
async def test_the_advice_for_a_taken_port_spares_the_nodes_resolver(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, program: str, advice: str
) -> None:
    async def refuse(*_: object) -> None:
        raise PortInUse(f"port 53/udp of this node is in use by {program} (pid 7)", program)

    monkeypatch.setattr("tests.agent_fakes.FakeNetwork.publish", refuse)
    async with bench.agent_with(task("t1")):
        assert advice in wording.advice((await bench.reaches("t1", S.FAILED)).reason)


async def test_another_tasks_network_is_shared(bench: Bench) -> None:
    async with bench.agent_running(task("t1")):
        await bench.start(task("t2", network_mode="service:t1"))
        assert bench.machine.containers["t2"].launch.netns == bench.paths.netns("t1")
        await bench.start(task("t3", network_mode="host"))
        launch = bench.machine.containers["t3"].launch
        assert (launch.netns, launch.hostname) == (None, "host1")


async def test_a_container_stops_with_the_container_whose_network_it_shares(bench: Bench) -> None:
    async with bench.agent_running(task("t1")) as worker:
        await bench.start(task("t2", network_mode="service:t1"))
        await worker.apply(delta(task("t1", desired=S.SHUTDOWN)))
        status = await bench.reaches("t2", S.FAILED)
        assert "whose network it shares, has stopped" in status.err


def _tables(node_of_other: str) -> NetworkTable:
    def member(task_id: str, node_id: str) -> Member:
        return Member(
            task_id=task_id,
            service_id="s",
            node_id=node_id,
            node_addr="",
            address="10.0.0.2",
            mac_address="",
            healthy=True,
        )

    network = Network(id="net", pools=(AllocatedPool(subnet="10.0.0.0/24", gateway="10.0.0.1"),))
    return NetworkTable(network=network, members=(member("t1", "node1"), member("o", node_of_other)))


@pytest.mark.parametrize(("other", "waits"), [("node1", False), ("node2", True)])
async def test_drains_only_when_other_nodes_send_to_it(bench: Bench, other: str, waits: bool) -> None:
    attached = replace(task(), networks=(NetworkAttachment(network_id="net"),))
    async with bench.agent_running(attached, networks=(_tables(other),)) as worker:
        await worker.apply(delta(replace(attached, desired_state=S.SHUTDOWN)))
        for _ in range(30):
            await asyncio.sleep(0)
        assert bench.happened("kill t1 SIGTERM") != waits
        await bench.reaches("t1", S.SHUTDOWN)


@pytest.mark.parametrize(("others", "waits"), [((), False), (("node1",), True), (("node2",), True)])
async def test_a_published_task_drains_wherever_the_other_tasks_run(
    bench: Bench, others: tuple[str, ...], waits: bool
) -> None:
    """Every node forwards a published port, including the nodes that run no task of the service."""
    targets = tuple(IngressTarget(address="10.0.0.3", node_addr="", node_id=node) for node in others)
    port = IngressPort(service_id=task().service_id, port=PortConfig(target_port=80), targets=targets)
    async with bench.agent() as worker:
        await worker.apply(replace(full(task()), ingress=(port,)))
        await bench.reaches("t1", S.RUNNING)
        await worker.apply(delta(task(desired=S.SHUTDOWN)))
        for _ in range(30):
            await asyncio.sleep(0)
        assert bench.happened("kill t1 SIGTERM") != waits
        await bench.reaches("t1", S.SHUTDOWN)


async def test_a_task_stops_once_it_is_released_and_has_no_clients(bench: Bench) -> None:
    bench.options = WorkerOptions(drain_delay=DEADLINE, lookup_time=0.01)
    attached = replace(task(), networks=(NetworkAttachment(network_id="net"),))
    async with bench.agent_running(attached, networks=(_tables("node2"),)) as worker:
        bench.machine.busy.add("t1")
        await worker.apply(delta(replace(attached, desired_state=S.SHUTDOWN)))
        applied = bench.machine.journal.count("network apply")
        assert await worker.apply(delta(released=("t1", "gone")))
        assert bench.machine.journal.count("network apply") == applied, "the delta has no network changes"
        await asyncio.sleep(0.05)
        assert not bench.happened("kill t1 SIGTERM"), "the task still has a client"
        bench.machine.busy.clear()
        await bench.reaches("t1", S.SHUTDOWN)


def test_generic_resources_as_variables() -> None:
    assigned = (
        GenericResource(kind="NVIDIA-GPU", string_value="uuid1"),
        GenericResource(kind="NVIDIA-GPU", string_value="uuid2"),
        GenericResource(kind="ssd", value=3),
    )
    assert generic_resources(assigned) == (
        "DOCKER_RESOURCE_NVIDIA-GPU=uuid1,uuid2",
        "DOCKER_RESOURCE_SSD=3",
    )


async def test_remove_all_leaves_nothing(bench: Bench) -> None:
    async with bench.agent_with(task("t1"), task("t2", image="job"), task("t3", image="slow")) as worker:
        await bench.reaches("t1", S.RUNNING)
        await worker.remove_all()
        machine = bench.machine
        assert not (machine.containers or machine.namespaces or machine.layers or machine.mounted)
        assert bench.happened("network stop True")


# ------------------------------------------------------------------------------------ adoption


async def test_a_new_agent_adopts_running_containers_and_reaps_exited_ones(bench: Bench) -> None:
    secret = Secret(id="x", spec=SecretSpec(name="pw", data=b"geheim"))
    async with bench.agent_with(task("t1"), task("t2"), task("t3", desired=S.READY), secrets=(secret,)):
        for task_id, state in (("t1", S.RUNNING), ("t2", S.RUNNING), ("t3", S.READY)):
            await bench.reaches(task_id, state)
        await bench.until(lambda: (bench.paths.run / "agent" / "assignment").exists())
    bench.machine.exit("t2", 5)
    bench.reports.clear()
    async with bench.agent() as worker:
        assert (await bench.reaches("t2", S.FAILED)).exit_code == 5
        assert {update.task_id: update.status.state for update in worker.statuses()}["t1"] == S.RUNNING
        needs = FileReference(source_id="x", source_name="pw")
        await worker.apply(delta(task("t4", secrets=(needs,)), task("t3")))
        await bench.reaches("t4", S.RUNNING)
        await bench.reaches("t3", S.RUNNING)
        bench.machine.exit("t1", 0)
        await bench.reaches("t1", S.COMPLETE)
    assert bench.machine.started_in_all == {"t1": 1, "t2": 1, "t3": 1, "t4": 1}


async def test_no_secret_is_written_to_the_state_directory(bench: Bench) -> None:
    secret = Secret(id="x", spec=SecretSpec(name="pw", data=b"geheim"))
    async with bench.agent_running(task(env=("PASSWORD=geheim",)), secrets=(secret,)):
        await bench.until(lambda: (bench.paths.run / "agent" / "assignment").exists())
    for path in bench.paths.state.rglob("*"):
        assert not path.is_file() or b"geheim" not in path.read_bytes()


async def test_after_a_reboot_running_tasks_are_failed_and_not_run_again(bench: Bench) -> None:
    async with bench.agent_with(task("t1"), task("t2", image="job"), task("t3", desired=S.READY)):
        for task_id, state in (("t1", S.RUNNING), ("t2", S.COMPLETE), ("t3", S.READY)):
            await bench.reaches(task_id, state)
    bench.machine.reboot()
    for path in (bench.paths.run / "agent").iterdir():
        path.unlink()
    bench.reports.clear()
    stale = TaskStatus(state=S.STARTING)
    web, job = replace(task("t1"), status=stale), replace(task("t2", image="job"), status=stale)
    async with bench.agent_with(web, job, task("t3", desired=S.READY)):
        assert "restarted" in (await bench.reaches("t1", S.FAILED)).err
        await bench.reaches("t2", S.COMPLETE)
        await bench.reaches("t3", S.READY)
    assert bench.machine.started_in_all == {"t1": 1, "t2": 1}


async def test_a_task_recorded_as_running_without_a_container_has_failed(bench: Bench) -> None:
    async with bench.agent_with(replace(task(), status=TaskStatus(state=S.RUNNING))):
        await bench.reaches("t1", S.FAILED)
    assert not bench.machine.started_in_all


async def test_unused_images_are_unmounted_and_the_network_is_repaired(bench: Bench) -> None:
    bench.machine.mounted.add("of-a-former-agent")
    bench.options = replace(bench.options, resync_interval=0.02)
    async with bench.agent_with(task("t1"), task("t2", image="job")):
        await bench.reaches("t1", S.RUNNING)
        await bench.reaches("t2", S.COMPLETE)
        await bench.until(lambda: bench.machine.mounted == {"web"})
        await bench.until(lambda: bench.happened("repair"))


async def test_an_image_used_only_between_two_checks_is_unmounted(bench: Bench) -> None:
    bench.machine.mounted.add("of-a-former-agent")
    bench.options = replace(bench.options, resync_interval=0.2)
    async with bench.agent() as worker:
        await bench.until(lambda: not bench.machine.mounted)
        await worker.apply(full(task("t1", image="job")))
        await bench.reaches("t1", S.COMPLETE)
        await bench.until(lambda: not bench.machine.mounted)


async def test_damaged_records_are_survived(bench: Bench) -> None:
    async with bench.agent_with(task("t1"), task("t2")):
        await bench.reaches("t1", S.RUNNING)
        running = await bench.reaches("t2", S.RUNNING)
    (bench.paths.run / "agent" / "t1.task").write_bytes(b"\xff\xff\xff")
    (bench.paths.run / "agent" / "assignment").write_bytes(b"\xff")
    async with bench.agent_with(replace(task("t1"), status=running), task("t2")) as worker:
        bench.machine.exit("t1", 0)
        await bench.reaches("t1", S.COMPLETE)
        assert worker.tasks()["t2"].status.state == S.RUNNING
    assert bench.machine.started_in_all == {"t1": 1, "t2": 1}


@pytest.mark.parametrize("steps", range(1, 60, 3))
async def test_killed_at_any_moment_nothing_runs_twice(bench: Bench, steps: int) -> None:
    """The agent is killed after a given number of event loop iterations, and the next agent starts the task."""
    wanted = full(task("t1"), task("t2", image="job"))
    async with bench.agent() as worker:
        applied = asyncio.create_task(worker.apply(wanted))
        for _ in range(steps):
            await asyncio.sleep(0)
        applied.cancel()
        await asyncio.gather(applied, return_exceptions=True)
    async with bench.agent() as worker:
        await worker.apply(wanted)
        await bench.reaches("t1", S.RUNNING)
        await bench.until(lambda: worker.tasks()["t2"].status.state == S.COMPLETE)
    assert bench.machine.started_in_all == {"t1": 1, "t2": 1}


async def test_a_restart_in_place_keeps_the_task(bench: Bench) -> None:
    async with bench.agent_with(task()) as worker:
        first = await bench.reaches("t1", S.RUNNING)
        bench.machine.journal.clear()
        await asyncio.sleep(1)
        await worker.controls.restart("t1", StopOverrides(grace=0.01))
        assert bench.machine.journal == ["kill t1 SIGTERM", "delete t1", "create t1", "start t1"]
        again = bench.last("t1")
        assert again.state == S.RUNNING and again.message == "restarted"
        assert again.started_at > first.started_at
        assert "t1" in bench.machine.layers
        bench.machine.exit("t1", 3)
        assert (await bench.reaches("t1", S.FAILED)).exit_code == 3
        with pytest.raises(NotFound, match="does not run on this node"):
            await worker.controls.restart("t1")


async def test_a_new_agent_restarts_an_adopted_container_in_place(bench: Bench) -> None:
    async with bench.agent_running(task()):
        await bench.until(lambda: (bench.paths.run / "agent" / "assignment").exists())
    async with bench.agent() as worker:
        await worker.controls.restart("t1", StopOverrides(grace=0.01))
        assert (bench.last("t1").state, bench.last("t1").message) == (S.RUNNING, "restarted")
    assert bench.machine.started_in_all == {"t1": 2}


async def test_no_log_line_is_older_than_the_containers_start_time(bench: Bench, monkeypatch) -> None:
    """Testcontainers reads the log since `StartedAt`."""
    start, first_words = FakeRuntime.start, []

    async def slowly(runtime: FakeRuntime, task_id: str) -> None:
        await start(runtime, task_id)
        first_words.append(SystemClock().now())
        await asyncio.sleep(1)

    monkeypatch.setattr(FakeRuntime, "start", slowly)
    async with bench.agent_with(task()) as worker:
        first = await bench.reaches("t1", S.RUNNING)
        await worker.controls.restart("t1", StopOverrides(grace=0.01))
        assert first.started_at <= first_words[0] < bench.last("t1").started_at <= first_words[1]


async def test_a_standalone_container_can_change_its_networks(bench: Bench) -> None:
    one, two = (NetworkAttachment(network_id=each) for each in ("one", "two"))
    made = replace(task(), layer="c1", networks=(one,))
    async with bench.agent_running(made) as worker:
        assert worker.controls.run_of("c1") == "t1" and worker.controls.started("t1").task.layer == "c1"
        await worker.network_sync.connected("c1", ["one"])
        waiting = asyncio.create_task(worker.network_sync.connected("c1", ["one", "two"]))
        await worker.apply(delta(replace(made, networks=(one, two))))
        await waiting
        assert bench.happened("reconnect t1 one two")
        bench.machine.exit("t1", 0)
        await bench.reaches("t1", S.COMPLETE)
        assert worker.controls.run_of("c1") == ""


async def test_a_stop_during_a_restart_waits_for_the_restart(bench: Bench) -> None:
    async with bench.agent_running(task(image="deaf", stop_grace_period=0.05)) as worker:
        restarting = asyncio.create_task(worker.controls.restart("t1", StopOverrides(grace=0.2)))
        await bench.until(lambda: bench.happened("kill t1 SIGTERM"))
        await worker.apply(
            delta(replace(task(image="deaf", stop_grace_period=0.05), desired_state=S.SHUTDOWN))
        )
        await restarting
        await bench.reaches("t1", S.SHUTDOWN)
        assert bench.machine.journal.count("start t1") == 2


async def test_a_restart_that_races_with_an_exit_is_refused_or_completed(bench: Bench) -> None:
    async with bench.agent_running(task()) as worker:
        restarting = asyncio.create_task(worker.controls.restart("t1", StopOverrides(grace=0.2)))
        bench.machine.exit("t1", 1)
        with pytest.raises(NotFound, match="has ended"):
            await restarting
        assert (await bench.reaches("t1", S.FAILED)).exit_code == 1


async def test_a_pause_completes_even_if_its_caller_is_cancelled(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the container would be paused without its status showing it."""
    frozen, go_on = asyncio.Event(), asyncio.Event()

    async def slow(runtime: FakeRuntime, task_id: str, paused: bool) -> None:
        frozen.set()
        await go_on.wait()

    async with bench.agent_running(task()) as worker:
        monkeypatch.setattr(FakeRuntime, "pause", slow)
        pausing = asyncio.create_task(worker.controls.pause("t1", True))
        await frozen.wait()
        pausing.cancel()
        await asyncio.sleep(0)
        go_on.set()
        with pytest.raises(asyncio.CancelledError):
            await pausing
        assert bench.last("t1").paused


async def test_a_paused_container_is_not_probed_and_is_resumed_before_it_is_stopped(
    bench: Bench,
) -> None:
    check = Healthcheck(test=("CMD", "x"), interval=0.01, retries=1)
    async with bench.agent_with(task(healthcheck=check)) as worker:
        since = (await bench.reaches("t1", S.RUNNING)).timestamp
        await worker.controls.pause("t1", True)
        assert bench.last("t1").paused and bench.last("t1").timestamp == since
        with pytest.raises(Conflict, match="already paused"):
            await worker.controls.pause("t1", True)
        bench.machine.probes["t1"] = [(1, "frozen")]
        await asyncio.sleep(0.1)
        assert bench.last("t1").health == "healthy"
        assert not (await bench.stop(task(healthcheck=check))).paused
        journal = bench.machine.journal
        assert journal.index("resume t1") < journal.index("kill t1 SIGTERM")


async def test_a_freeze_is_not_reported_and_a_users_pause_waits_for_it(bench: Bench, tmp_path: Path) -> None:
    async with bench.agent_running(task()) as worker:
        async with VolumeFreezer(tmp_path, lambda name: ["t1"], worker.controls).hold(
            {"data": FreezeHooks()}
        ):
            pausing = asyncio.create_task(worker.controls.pause("t1", True))
            await asyncio.sleep(0.01)
            assert not bench.last("t1").paused and not pausing.done()
        await pausing
        assert bench.last("t1").paused
        assert bench.machine.journal[-3:] == ["pause t1", "resume t1", "pause t1"]


@pytest.mark.parametrize("change", ["stop", "unpause", "start and stop another"])
async def test_a_snapshot_fails_if_a_container_of_its_volume_runs_meanwhile(
    bench: Bench, tmp_path: Path, change: str
) -> None:
    users = ["t1"]
    async with bench.agent_running(task()) as worker:
        freezer = VolumeFreezer(tmp_path / "frozen", lambda name: users, worker.controls)
        async with freezer.hold({"data": FreezeHooks()}):
            await bench.start(task("unrelated"))

        if change == "unpause":
            await worker.controls.pause("t1", True)
        with pytest.raises(Conflict, match="during the snapshot"):
            async with freezer.hold({"data": FreezeHooks()}):
                if change == "unpause":
                    await worker.controls.pause("t1", False)
                else:
                    stopped = "t1" if change == "stop" else "t2"
                    if stopped == "t2":
                        users.append("t2")
                        await bench.start(task("t2"))
                    await bench.stop(task(stopped))
                    users.remove(stopped)


@pytest.mark.parametrize("check", [None, Healthcheck(test=("CMD", "true"), start_interval=0.01)])
async def test_a_task_runs_only_once_its_route_ports_are_open(
    bench: Bench, check: Healthcheck | None
) -> None:
    bench.options = WorkerOptions(closed_port_delay=0)
    bench.machine.closed_ports["t1"] = reason(Code.NOT_LISTENING, port=80)
    async with bench.agent_with(replace(task(healthcheck=check), route_ports=(80,))) as worker:
        supervisor = worker._supervisors["t1"]
        await bench.until(lambda: supervisor.status.err == "nothing listens on port 80")
        assert supervisor.status.state == S.STARTING
        bench.machine.closed_ports.clear()
        await bench.reaches("t1", S.RUNNING)
        assert (supervisor.status.err, supervisor.status.reason) == ("", None)


async def test_exit_code_0_before_serving_a_domain_is_a_failure(bench: Bench) -> None:
    bench.machine.closed_ports["t1"] = reason(Code.NOT_LISTENING, port=80)
    async with bench.agent_with(replace(task(), route_ports=(80,))):
        await bench.until(lambda: "t1" in bench.machine.started_in_all)
        bench.machine.exit("t1", 0)
        assert (await bench.reaches("t1", S.FAILED)).reason.code == Code.EXITED_BEFORE_SERVING


@pytest.mark.parametrize("end", ["response", "fencing", "limit"])
async def test_open_requests_delay_the_stop_signal(bench: Bench, end: str) -> None:
    bench.options = WorkerOptions(proxy_drain_delay=0.01)
    proxied = replace(task(stop_grace_period=0.05 if end == "limit" else 3600), proxied=True)
    bench.machine.requests.add("t1")
    async with bench.agent_running(proxied) as worker:
        await worker.apply(delta(replace(proxied, desired_state=S.SHUTDOWN)))
        if end != "limit":
            await bench.until(lambda: bench.machine.journal.count("count requests t1") > 2)
            assert not bench.happened("kill t1 SIGTERM")
        if end == "response":
            bench.machine.requests.clear()
        elif end == "fencing":
            worker.stop_task("t1", 1)
        await bench.reaches("t1", S.SHUTDOWN)


@pytest.mark.parametrize("reachable", [True, False])
async def test_removal_forwards_the_log_first_unless_the_server_is_unreachable(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, reachable: bool
) -> None:
    monkeypatch.setattr(forwarding, "FLUSH_TIMEOUT", DEADLINE if reachable else 0.01)
    with socket.socket(type=socket.SOCK_DGRAM if reachable else socket.SOCK_STREAM) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(1)
        address = f"{'udp' if reachable else 'tcp'}://127.0.0.1:{server.getsockname()[1]}"
        spec = replace(task().spec, log_driver=Driver(name="syslog", options={"syslog-address": address}))
        async with bench.agent() as worker:
            worker.before_removal.append(
                forwarding.Forwarder(bench.paths, Logs(bench.paths), Node(id="n")).flush
            )
            await worker.apply(Assignments(complete=True, tasks=(replace(task(), spec=spec),)))
            await bench.reaches("t1", S.RUNNING)
            bench.paths.task_state("t1").mkdir(parents=True, exist_ok=True)
            bench.paths.log("t1").write_text("2023-11-14T22:13:20.000000001+00:00 stdout F last\n")
            await worker.apply(Assignments(complete=True))
            await bench.until(lambda: not worker.tasks(), "removed")
        if reachable:
            assert server.recv(1000).endswith(b": last")
