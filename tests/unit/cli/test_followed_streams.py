"""Commands that follow logs or events continue after their stream is interrupted."""

from contextlib import aclosing

import pytest

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.logs.position import Position
from pyswarm.objects import Cluster, Service
from pyswarm.remote import resuming
from pyswarm.specs import NetworkSpec, ServiceSpec
from tests.unit.cli_manager import CliManager, ScriptedStreams
from tests.unit.pyswarm.logs.log_parts import is_new
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


@pytest.fixture
def manager(tmp_path, monkeypatch):
    monkeypatch.setattr(resuming, "PAUSE", 0.0)
    objects = [Cluster(id="c" * 25), Service(id="s" * 25, spec=ServiceSpec(name="web"))]
    with CliManager(tmp_path, objects=objects) as manager:
        yield manager


def line(second, stream="stdout"):
    return LogMessage(task_id="t", nanos=second * 10**9, stream=stream, data=b"%d\n" % second)


def script_logs(monkeypatch, *terms):
    """Let each leader in turn send some lines. Returns the list that collects the requests."""
    requests = []

    async def logs(self, request, peer):
        requests.append(request)
        for message in terms[len(requests) - 1]:
            yield message
        if len(requests) < len(terms):
            raise Unavailable("lost")

    monkeypatch.setattr(ScriptedStreams, "logs", logs)
    return requests


@pytest.fixture
def requests(request, monkeypatch):
    return script_logs(monkeypatch, *request.param)


@pytest.mark.parametrize("requests", [[[line(1), line(2)], [line(2), line(3)]]], indirect=True)
def test_service_logs_prints_each_line_once(requests, manager):
    assert manager("service", "logs", "-f", "--raw", "web").stdout == "1\n2\n3\n"


@pytest.mark.parametrize("requests", [[[], []]], indirect=True)
def test_tail_0_asks_for_the_lines_written_during_the_interruption(requests, manager):
    manager("service", "logs", "-f", "--tail", "0", "web")
    assert requests[1].tail == -1 and requests[1].since > 0


def test_lines_before_the_tail_are_not_sent_on_another_stream():
    position = Position(LogsRequest(tail=1))
    assert is_new(position, line(5))
    position.rest()
    assert not is_new(position, line(4, "stderr"))
    assert is_new(position, line(6, "stderr"))


@pytest.mark.parametrize("cut_after", [1, 2])
def test_events_prints_the_changes_made_during_the_interruption(manager, monkeypatch, cut_after):
    manager("network", "create", "before")
    real, opened = Client.events, []

    async def events(client, *args, **options):
        opened.append(options)
        async with aclosing(real(client, *args, **options)) as stream:
            count = 0
            async for event in stream:
                yield event
                count += 1
                if len(opened) == 1 and count == 1:
                    await client.create(NetworkSpec(name="first"))
                if len(opened) == 1 and count == cut_after:
                    await client.create(NetworkSpec(name="missed"))
                    raise Unavailable("lost")
                if len(opened) == 2 and event.action == "replayed":
                    return

    monkeypatch.setattr(Client, "events", events)
    result = manager("events", "--filter", "type=network", "--format", "{{.Actor.Attributes.name}}")
    assert result.stdout.split() == ["first", "missed"]


async def test_without_a_leader_the_error_names_the_latest_cause():
    class NoLeader:
        async def info(self):
            raise Unavailable("the managers have no leader")

    with pytest.raises(Unavailable, match=r"interrupted.* 0.05 seconds: the managers have no leader"):
        await resuming.RetryWindow(0.05).wait_for_leader(NoLeader(), Unavailable("Stream removed"))
