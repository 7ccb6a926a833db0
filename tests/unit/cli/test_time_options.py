"""Every `--since` and `--until` takes the times that `--at` takes."""

import json

import pytest

from cli.commands import domain_logs
from tests.unit.stack_releases import running, service, write


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"web": service()}, name="shop")
    with running(tmp_path / "run") as manager:
        yield manager


@pytest.mark.parametrize("command", ["logs shop", "events", "domain logs", "compose logs", "compose events"])
def test_a_range_takes_the_times_of_a_restore(shop, command):
    shop("deploy", "-d")
    shop(*command.split(), "--since", "yesterday 00:00", "--until", "10 minutes ago")
    assert "is not a time" in shop(*command.split(), "--until", "soon", code=1).stderr


def test_the_tail_of_a_domains_log_ends_at_until(shop, monkeypatch):
    async def read(client, node, request, on_entry):
        times = range(int(request.since), 10)
        for time in times[-request.tail :] if request.tail > 0 else times:
            on_entry({"time": time})
        return 0

    async def one_node(client):
        return (await client.nodes())[:1]

    monkeypatch.setattr(domain_logs, "_read", read)
    monkeypatch.setattr(domain_logs, "ready", one_node)
    shown = shop("domain", "logs", "-f", "--since", "2", "--until", "6", "-n", "2", "--format", "json").stdout
    assert [entry["time"] for entry in map(json.loads, shown.splitlines()) if "time" in entry] == [5, 6]
