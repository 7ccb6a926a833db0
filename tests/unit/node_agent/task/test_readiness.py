"""When a new task starts to get traffic, and what its node reports about it afterwards."""

import asyncio
from dataclasses import replace

import pytest

from node_agent.task import readiness
from pyswarm.objects import Network, NetworkAttachment, NetworkTable, Task, TaskStatus, Trial
from pyswarm.specs import EndpointSpec, Healthcheck, PortConfig, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.node_agent.task.worker_bench import Bench, S, delta, task

pytestmark = pytest.mark.virtual_time

NETWORKS = (NetworkAttachment(network_id="n"),)
TABLES = (NetworkTable(network=Network(id="n")),)
PUBLISHED = EndpointSpec(
    ports=(PortConfig(target_port=80), PortConfig(target_port=53, protocol="udp"), PortConfig(target_port=81))
)


class LoopClock:
    def now(self):
        return 1000.0 + self.monotonic()

    def monotonic(self):
        return asyncio.get_running_loop().time()


@pytest.fixture
def bench(tmp_path):
    bench = Bench(tmp_path)
    bench.clock = LoopClock()
    return bench


def server(**changes):
    return replace(task(), networks=NETWORKS, **changes)


PUBLISHED_RELEASE = server(endpoint=PUBLISHED, awaited_ports=(80, 81), patience=60.0)


def on_trial():
    routes = (Route(host="shop.test", port=80),)
    return server(routes=routes, route_ports=(80,), asked_at=1.0, trial=Trial())


@pytest.mark.parametrize(
    ("new", "exposed", "ports"),
    [
        (Task(id="t", service_id="s", networks=NETWORKS, endpoint=PUBLISHED), (99,), {80, 81}),
        (Task(id="t", service_id="s", networks=NETWORKS), (98, 99), {98, 99}),
        (Task(id="t", service_id="s", endpoint=PUBLISHED), (), set()),
        (Task(id="t", networks=NETWORKS), (99,), set()),
        (Task(id="t", service_id="s", networks=NETWORKS, job_iteration=1), (99,), set()),
    ],
    ids=["published", "exposed", "not on a network", "made by hand", "a job"],
)
def test_the_ports_that_a_first_task_may_open(new, exposed, ports):
    assert readiness.guess_ports(replace(new, status=TaskStatus(image_ports=exposed)))[0] == ports


async def test_a_first_task_waits_only_briefly(bench):
    bench.machine.listening["t1"] = frozenset()
    async with bench.agent_with(server(endpoint=PUBLISHED), networks=TABLES):
        await asyncio.sleep(readiness.PUBLISHED_TIMEOUT - 1)
        assert bench.last("t1").state == S.STARTING
        assert (await bench.reaches("t1", S.RUNNING)).missed_ports == ()


@pytest.mark.parametrize(("busy", "waits"), [(20, 25), (100, 60)])
async def test_a_first_task_waits_longer_while_it_loads(bench, busy, waits):
    bench.machine.listening["t1"] = frozenset()
    async with bench.agent_with(server(endpoint=PUBLISHED), networks=TABLES):
        for second in range(waits + 6):
            assert second > waits - 6 or bench.last("t1").state < S.RUNNING
            bench.machine.cpu_nanos["t1"] = min(second, busy) * 10**9
            await asyncio.sleep(1)
        assert bench.last("t1").state == S.RUNNING


async def test_a_replacement_runs_once_it_listens_on_every_awaited_port(bench):
    bench.machine.listening["t1"] = frozenset({9100})
    async with bench.agent_with(server(awaited_ports=(3000, 9100), patience=60.0), networks=TABLES):
        await asyncio.sleep(50)
        status = bench.last("t1")
        assert (status.state, status.message) == (
            S.STARTING,
            "waiting up to 60 s for it to listen on port 3000",
        )
        bench.machine.listening["t1"] = frozenset({3000, 9100})
        assert (await bench.reaches("t1", S.RUNNING)).missed_ports == ()
        await asyncio.sleep(10)
        assert bench.last("t1").listening_ports == (3000, 9100)


async def test_the_wait_ends_on_time_also_if_the_agent_restarts(bench):
    replacement = server(awaited_ports=(3000,), patience=60.0)
    async with bench.agent_with(replacement, networks=TABLES):
        await asyncio.sleep(40)
    async with bench.agent_with(replacement, networks=TABLES):
        await asyncio.sleep(18)
        assert bench.last("t1").state == S.STARTING
        assert (await bench.reaches("t1", S.RUNNING)).missed_ports == (3000,)


async def test_a_health_check_replaces_the_wait_for_ports(bench):
    checked = task(healthcheck=Healthcheck(test=("CMD", "true"), start_interval=0.01))
    async with bench.agent_with(replace(checked, awaited_ports=(3000,), patience=60.0)):
        await bench.reaches("t1", S.RUNNING)


async def test_a_worker_reports_that_it_has_no_port_only_after_a_minute(bench):
    async with bench.agent_with(server(), networks=TABLES):
        await asyncio.sleep(50)
        assert bench.last("t1").listening_ports is None
        await asyncio.sleep(20)
        assert bench.last("t1").listening_ports == ()


@pytest.mark.parametrize("end", ["answers", "excused", "rejected"])
async def test_a_task_on_trial_gets_no_visitor_while_it_fails_its_check(bench, end):
    bench.machine.http_statuses["t1"] = 500
    async with bench.agent_with(on_trial(), networks=TABLES) as worker:
        await asyncio.sleep(30)
        status = bench.last("t1")
        assert (status.state, status.err) == (S.STARTING, "GET / for shop.test gets status 500")
        if end == "answers":
            bench.machine.http_statuses["t1"] = 302
        else:
            rejection = reason(Code.FAILS_UNLIKE_OLD_TASKS, status.reason)
            trial = Trial(rejection=rejection) if end == "rejected" else None
            await worker.apply(delta(replace(on_trial(), trial=trial)))
        status = await bench.reaches("t1", S.FAILED if end == "rejected" else S.RUNNING)
        assert status.err.endswith("which the previous version answers") == (end == "rejected")


async def test_a_running_task_is_checked_only_while_the_managers_ask(bench):
    quiet = replace(on_trial(), trial=None, asked_at=0.0)
    async with bench.agent_with(quiet, networks=TABLES) as worker:
        await asyncio.sleep(60)
        assert not bench.happened("check t1 shop.test")
        await worker.apply(delta(replace(quiet, asked_at=7.0)))
        await bench.until(lambda: bench.last("t1").answers_for == 7.0)
        bench.machine.http_statuses["t1"] = 503
        await bench.until(lambda: bench.last("t1").answers[0].status == 503)
        await worker.apply(delta(quiet))
        bench.machine.journal.clear()
        await asyncio.sleep(60)
        assert not bench.happened("check t1 shop.test")


async def test_a_task_that_is_asked_and_stopped_at_once_still_answers(bench):
    quiet = replace(on_trial(), trial=None, asked_at=0.0)
    async with bench.agent_running(quiet, networks=TABLES) as worker:
        await worker.apply(delta(replace(quiet, asked_at=7.0, desired_state=S.SHUTDOWN), released=("t1",)))
        await asyncio.sleep(20)
        status = await bench.reaches("t1", S.SHUTDOWN)
        assert (status.answers_for, status.answers[0].status) == (7.0, 200)


async def test_memory_kills_in_a_running_container_are_reported(bench):
    async with bench.agent_with(task()):
        running = await bench.reaches("t1", S.RUNNING)
        for count in (1, 5):
            bench.machine.memory_kills["t1"] = count
            await asyncio.sleep(10)
        status = bench.last("t1")
        assert (status.state, status.timestamp) == (S.RUNNING, running.timestamp)
        assert (status.memory_kills, len(status.memory_killed_at), status.oom_killed) == (5, 3, True)


async def test_an_open_port_counts_once_it_accepts_connections(bench):
    bench.machine.listening["t1"] = frozenset({3000})
    loaded = bench.machine.loading["t1"] = asyncio.Event()
    async with bench.agent_with(server(awaited_ports=(3000,), patience=60.0), networks=TABLES):
        await asyncio.sleep(50)
        assert bench.last("t1").state == S.STARTING
        loaded.set()
        await asyncio.sleep(1)
        assert bench.last("t1").state == S.RUNNING


@pytest.mark.parametrize(
    ("listening", "state"), [({3000}, S.FAILED), ({40000}, S.RUNNING), (set(), S.RUNNING)]
)
async def test_a_release_that_moves_away_from_its_published_port_fails(bench, listening, state):
    bench.machine.listening["t1"] = frozenset(listening)
    async with bench.agent_with(PUBLISHED_RELEASE, networks=TABLES):
        await asyncio.sleep(75)
        assert bench.last("t1").state == state
        assert ("but on port 3000" in bench.last("t1").err) == (state == S.FAILED)


@pytest.mark.parametrize("fault", ["accepts no connection", "127.0.0.1"])
async def test_a_release_that_clients_of_its_published_port_cannot_reach_fails(bench, fault):
    if fault == "127.0.0.1":
        bench.machine.listening["t1"] = frozenset()
        bench.machine.closed_ports["t1"] = reason(Code.LISTENS_ON_OTHER_ADDRESS, addresses=fault, port=80)
    else:
        bench.machine.loading["t1"] = asyncio.Event()
    async with bench.agent_with(PUBLISHED_RELEASE, networks=TABLES):
        await asyncio.sleep(75)
        assert bench.last("t1").state == S.FAILED and fault in bench.last("t1").err


def publishing(*ports):
    return server(
        endpoint=EndpointSpec(ports=tuple(PortConfig(target_port=port) for port in ports)), patience=60.0
    )


async def test_a_first_task_with_patience_waits_for_one_of_its_published_ports(bench):
    bench.machine.listening["t1"] = frozenset({9229})
    async with bench.agent_with(publishing(80, 443, 9229), networks=TABLES):
        await asyncio.sleep(50)
        assert bench.last("t1").state == S.STARTING
        bench.machine.listening["t1"] = frozenset({80})
        await asyncio.sleep(1)
        assert (bench.last("t1").state, bench.last("t1").missed_ports) == (S.RUNNING, ())


@pytest.mark.parametrize(
    ("published", "listening", "seconds", "missed"),
    [(80, (), 61, (80,)), (80, (8000,), 61, (80,)), (5678, (), 6, ())],
    ids=["nothing", "another port", "a debugger's port"],
)
async def test_a_first_task_goes_on_without_its_published_port(bench, published, listening, seconds, missed):
    bench.machine.listening["t1"] = frozenset(listening)
    async with bench.agent_with(publishing(published), networks=TABLES):
        await asyncio.sleep(seconds)
        assert (bench.last("t1").state, bench.last("t1").missed_ports) == (S.RUNNING, missed)


async def test_a_first_task_with_another_port_gets_its_whole_time_and_then_names_that_port(bench):
    bench.machine.listening["t1"] = frozenset({9100})
    async with bench.agent_with(publishing(80), networks=TABLES):
        await asyncio.sleep(58)
        assert bench.last("t1").state == S.STARTING
        assert (await bench.reaches("t1", S.RUNNING)).listening_ports == (9100,)


OTHER_PORT = reason(Code.LISTENS_ON_OTHER_PORT, ports=8000, port=80, http_port=8000)


@pytest.mark.parametrize(
    ("closed", "listening", "awaited", "verdicts"),
    [
        (OTHER_PORT, {8000}, (8000,), ["certain", "certain"]),
        (OTHER_PORT, {8000}, None, ["", "certain"]),
        (OTHER_PORT, {8000}, (80,), ["", "certain"]),
        (OTHER_PORT, {8000}, (80, 8000), ["", ""]),
        (OTHER_PORT, set(), None, ["", "likely"]),
        (reason(Code.LISTENS_ON_OTHER_PORT, ports=22, port=80), {22}, None, ["", ""]),
        (
            reason(Code.LISTENS_ON_OTHER_ADDRESS, addresses="127.0.0.1:80", port=80),
            set(),
            None,
            ["", "likely"],
        ),
        (reason(Code.NOT_LISTENING, port=80), set(), (80,), ["", ""]),
    ],
    ids=["route moved", "first task", "app moved", "metrics", "loopback too", "sshd", "loopback", "nothing"],
)
async def test_a_closed_port_of_a_domain_is_told_from_a_slow_start(
    bench, closed, listening, awaited, verdicts
):
    bench.machine.listening["t1"], bench.machine.closed_ports["t1"] = frozenset(listening), closed
    async with bench.agent_with(replace(on_trial(), awaited_ports=awaited), networks=TABLES):
        for seconds, verdict in zip((20, 70), verdicts, strict=True):
            await asyncio.sleep(seconds)
            assert (bench.last("t1").state, bench.last("t1").reason.argument("mistake")) == (
                S.STARTING,
                verdict,
            )
