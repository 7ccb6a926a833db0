"""The proxy's probes of its tasks."""

import asyncio
import socket

import pytest

from node_agent.proxy import probes
from pyswarm.objects import ProbeResult, ProxyService, ProxyTable, ProxyTarget, TaskTraffic
from pyswarm.plumbing.concurrency import first_result
from pyswarm.specs import Route
from tests.unit.timing import DEADLINE

TARGETS = tuple(ProxyTarget(task_id=id, address=id, port=80) for id in "ab")


async def test_a_port_is_reported_when_it_opens_and_when_it_closes(monkeypatch):
    monkeypatch.setattr(probes, "PERIOD", 0.01)
    monkeypatch.setattr(probes, "RETRY", 0.01)
    monkeypatch.setattr(probes, "TIMEOUT", DEADLINE)
    reports = asyncio.Queue()
    prober = probes.Prober(tuple, lambda: reports.put_nowait([result.outcome for result in prober.results]))

    async def application():
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            prober.follow([probes.TaskPort("s", "a", ("a", 80))], {("a", 80): listener.getsockname()})
            assert await reports.get() == ["refused"]
            listener.listen()
            assert await reports.get() == ["reached"]
        assert await reports.get() == ["refused"]

    await first_result(application(), prober.run())


@pytest.mark.parametrize(
    ("timeouts", "requests", "errors", "expected"),
    [(2, 0, 0, "reached"), (3, 0, 0, "timeout"), (9, 5, 0, "reached"), (3, 5, 5, "timeout")],
)
def test_only_repeated_failures_without_served_requests_count(timeouts, requests, errors, expected):
    history = probes.PortHistory(outcome="reached")
    for step in range(1, timeouts + 1):
        history.record(
            "timeout", TaskTraffic(task_id="a", requests=step * requests, errors=step * errors), step
        )
    assert history.outcome == expected


def test_routes_share_the_probe_of_a_port_and_redirects_need_none():
    routes = (
        *(Route(host=f"{n}.test") for n in range(100)),
        Route(host="w.test", port=81, redirect="https://a"),
    )
    ports = probes.task_ports([ProxyService(service_id="s", name="s", routes=routes, targets=TARGETS)])
    assert sorted(port.endpoint for port in ports) == [("a", 80), ("b", 80)]


@pytest.mark.parametrize(("unreached", "weights"), [("a", [0, 100]), ("ab", [100, 100])])
def test_unreached_tasks_get_requests_only_as_a_last_resort(unreached, weights):
    table = ProxyTable(services=(ProxyService(service_id="s", name="s", targets=TARGETS),))
    [service] = probes.prefer_reached(table, set(unreached)).services
    assert [target.weight for target in service.targets] == weights


def test_a_task_that_lacks_only_a_new_port_keeps_its_requests():
    prober = probes.Prober(tuple, lambda: None)
    prober.results = (
        ProbeResult(service_id="s", task_id="old", port=80, outcome="reached"),
        ProbeResult(service_id="s", task_id="old", port=9000, outcome="refused"),
        ProbeResult(service_id="s", task_id="lost", port=80, outcome="timeout"),
    )
    assert prober.unreached == {"lost"}
