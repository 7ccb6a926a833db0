"""An attached client gets all of a container's output, and gets it once."""

import asyncio
import threading
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from engine_api.http.frames import framed
from pyswarm.api import LogMessage
from pyswarm.objects import Cluster, Task, TaskState, TaskStatus
from pyswarm.plumbing.concurrency import run_concurrently
from tests.unit.cli_manager import NODE, ScriptedStreams
from tests.unit.rest_client import Rest, rest_over
from tests.unit.stack_releases import NODES
from tests.unit.timing import DEADLINE

ATTACH = "/containers/job/attach?stream=1&stdout=1"


@asynccontextmanager
async def created(directory: Path, restart: str = "no") -> AsyncGenerator[Rest]:
    node = replace(NODES[0], id=NODE)
    async with rest_over(directory, Cluster(id="c" * 25), node, live=True) as rest, asyncio.timeout(DEADLINE):
        rest.manager.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}}
        host = {"NetworkMode": "none", "RestartPolicy": {"Name": restart}}
        await rest(
            "POST", "/containers/create?name=job", {"Image": "job", "Cmd": ["run"], "HostConfig": host}
        )
        yield rest


async def next_run(rest: Rest) -> Task:
    return await asyncio.to_thread(
        rest.manager.wait_for,
        lambda view: next((task for task in view.tasks() if not task.status.started_at), None),
    )


def report_running(rest: Rest, task: Task) -> Task:
    status = TaskStatus(state=TaskState.RUNNING, container_id=task.id, started_at=time.time())
    rest.manager.report(task, status)
    return replace(task, status=status)


def report_failure(rest: Rest, task: Task) -> None:
    rest.manager.report(
        task, replace(task.status, state=TaskState.FAILED, exit_code=1, finished_at=time.time())
    )


async def start(rest: Rest) -> Task:
    async with run_concurrently(rest("POST", "/containers/job/start")) as (starting,):
        task = report_running(rest, await next_run(rest))
        await starting
    return task


async def test_a_start_waits_for_a_client_that_still_reads_the_log(tmp_path, monkeypatch):
    started = threading.Event()

    async def slow_log(streams, request, peer):
        yield LogMessage(stream="stdout", data=b"earlier\n")
        await asyncio.to_thread(started.wait, DEADLINE)

    monkeypatch.setattr(ScriptedStreams, "logs", slow_log)
    async with created(tmp_path) as rest:
        report_failure(rest, await start(rest))
        async with rest.http.post(f"{ATTACH}&logs=1") as response:
            task = await start(rest)
            started.set()
            output = await response.read()
    assert task.spec.container.attach_first
    assert output == framed("stdout", b"earlier\n") + framed("stdout", b"out\n")


async def test_a_container_with_a_restart_policy_waits_for_its_client(tmp_path):
    async with created(tmp_path, "always") as rest, rest.http.post(ATTACH):
        assert (await start(rest)).spec.container.attach_first


async def test_output_written_while_the_log_is_read_arrives_once(tmp_path, monkeypatch):
    async def growing_log(streams, request, peer):
        streams.played.log_requests.append(request)
        yield LogMessage(nanos=1, stream="stdout", data=b"stored\n")
        if len(streams.played.log_requests) > 1:
            yield LogMessage(nanos=2, stream="stdout", data=b"new")

    monkeypatch.setattr(ScriptedStreams, "logs", growing_log)
    async with created(tmp_path) as rest:
        await start(rest)
        async with rest.http.post(f"{ATTACH}&logs=1") as response:
            assert await response.read() == framed("stdout", b"stored\n") + framed("stdout", b"new")


async def test_a_client_attaches_to_a_start_that_is_under_way(tmp_path):
    async with created(tmp_path, "always") as rest:
        report_failure(rest, await start(rest))
        pending = await next_run(rest)
        async with rest.http.post(ATTACH) as response:
            report_running(rest, pending)
            assert await response.read() == framed("stdout", b"out\n")


async def test_a_restarting_container_keeps_the_time_of_its_last_start(tmp_path):
    async with created(tmp_path, "always") as rest:
        task = await start(rest)
        running = (await rest("GET", "/containers/job/json"))["State"]
        report_failure(rest, task)
        await next_run(rest)
        restarting = (await rest("GET", "/containers/job/json"))["State"]
    assert (restarting["Status"], restarting["StartedAt"]) == ("restarting", running["StartedAt"])
