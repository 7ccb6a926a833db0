"""A node's own settings, from the command line flags to the values that the node stores."""

import asyncio
import os
import socket
from dataclasses import replace
from itertools import chain, repeat
from pathlib import Path
from typing import Any

import pytest

from cli.commands.node_settings import change, changes
from node_agent.commands.settings import Settings, _validate, visible_settings
from pyswarm.errors import Invalid, Locked, Unavailable
from pyswarm.host import nodeconfig
from pyswarm.images.access import RegistryAccess
from tests.unit.cli.machine.sample_config import config
from tests.unit.leader import node

PRESENT = {
    "metrics_addr": "",
    "docker_addr": "10.0.0.1:2376",
    "insecure_registries": ["registry:5000"],
    "generic_resources": ["gpu=2", "disk=ssd"],
    "engine_labels": {"zone": "a"},
    "log_format": "text",
}
NOTHING: dict[str, Any] = {
    "metrics_addr": None,
    "docker_addr": None,
    "log_format": None,
    "http_proxy": None,
    **{
        f"{flag}_{do}": ()
        for flag in ("insecure_registry", "registry_mirror", "no_proxy", "generic_resource", "engine_label")
        for do in ("add", "rm")
    },
}


@pytest.mark.parametrize(
    ("given", "found"),
    [
        ({"metrics_addr": "10.0.0.1"}, {"metrics_addr": "10.0.0.1:9323"}),
        ({"docker_addr": "none"}, {"docker_addr": ""}),
        ({"insecure_registry_add": ("b:1",)}, {"insecure_registries": ["registry:5000", "b:1"]}),
        ({"insecure_registry_rm": ("registry:5000",)}, {"insecure_registries": []}),
        ({"generic_resource_add": ("gpu=4",)}, {"generic_resources": ["gpu=4", "disk=ssd"]}),
        ({"generic_resource_rm": ("gpu",)}, {"generic_resources": ["disk=ssd"]}),
        ({"engine_label_add": ("rack=7",), "engine_label_rm": ("zone",)}, {"engine_labels": {"rack": "7"}}),
        ({"log_format": "json"}, {"log_format": "json"}),
        ({"registry_mirror_add": ("https://m:1",)}, {"registry_mirrors": ["https://m:1"]}),
        (
            {"http_proxy": "http://a:b@p:3128", "no_proxy_add": ("lan",)},
            {"http_proxy": "http://a:b@p:3128", "no_proxy": ["lan"]},
        ),
        ({"http_proxy": "none"}, {"http_proxy": ""}),
        ({}, {}),
    ],
)
def test_flags_change_only_their_own_setting(given: dict[str, Any], found: dict[str, Any]) -> None:
    assert changes({**NOTHING, **given}, PRESENT) == found
    assert set(_validate(found)) == set(found), "the node accepts the settings"


def test_removing_a_missing_value_is_an_error() -> None:
    with pytest.raises(Invalid, match="no generic resource 'fpga'"):
        changes({**NOTHING, "generic_resource_rm": ("fpga",)}, PRESENT)


@pytest.mark.parametrize(
    "bad",
    [
        {"role": "manager"},
        {"log_format": "xml"},
        {"generic_resources": ["gpu"]},
        {"engine_labels": "a"},
        {"http_proxy": "proxy:3128"},
        {"http_proxy": "http://p:x"},
        {"registry_mirrors": ['https://m"\nx=1']},
        {"registry_mirrors": ["https://m/path"]},
    ],
)
def test_a_node_refuses_invalid_settings(bad: dict[str, Any]) -> None:
    with pytest.raises(Invalid):
        _validate(bad)


@pytest.mark.parametrize(
    ("changed", "manager", "agent"),
    [
        ({"metrics_addr": "127.0.0.1:0"}, True, False),
        ({"engine_labels": {"zone": "a"}}, False, True),
        ({"log_format": "json"}, True, True),
        ({"http_proxy": "http://proxy:3128"}, True, True),
        ({"no_proxy": ["lan"]}, True, True),
    ],
)
async def test_only_the_daemons_that_use_a_changed_setting_restart(
    changed: dict[str, Any], manager: bool, agent: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    restarted = asyncio.get_running_loop().create_future()
    monkeypatch.setattr("node_agent.commands.settings._PAUSE", 0)
    monkeypatch.setattr(Settings, "_restart", lambda self, *who: restarted.set_result(who))
    nodeconfig.save(config(tmp_path))
    await Settings(config(tmp_path), lambda **changes: None).change(changed)
    assert await restarted == (manager, agent)


def test_a_kind_of_resource_keeps_all_of_its_names() -> None:
    given = {**NOTHING, "generic_resource_add": ("fpga=x", "fpga=y")}
    found = changes(given, {**PRESENT, "generic_resources": ["gpu=a", "gpu=b"]})
    assert found == {"generic_resources": ["gpu=a", "gpu=b", "fpga=x", "fpga=y"]}


def test_a_proxys_password_is_not_shown(tmp_path: Path) -> None:
    settings = visible_settings(replace(config(tmp_path), http_proxy="http://bob:p@ss@proxy:3128"))
    assert settings["http_proxy"] == "http://bob:***@proxy:3128"


def test_hosts_that_bypass_the_proxy() -> None:
    access = RegistryAccess(proxy="http://p", no_proxy=("corp.example", "10.0.0.0/8", "registry:5000"))
    direct = (
        "corp.example",
        "a.CORP.example:443",
        "10.1.2.3:5000",
        "registry:5000",
        "localhost:1",
        "[::1]:1",
    )
    assert all(map(access.is_direct, direct))
    assert not any(map(access.is_direct, ("notcorp.example", "11.1.2.3", "registry:5001", "docker.io")))


async def test_a_manager_serves_once_its_socket_accepts_connections(tmp_path_factory, monkeypatch):
    tmp_path = tmp_path_factory.mktemp("run")  # short enough for a socket
    saved = replace(config(tmp_path), run_dir=str(tmp_path))
    nodeconfig.save(saved)
    monkeypatch.setattr("pyswarm.host.supervisor.holder", lambda lock: 7)
    monkeypatch.setattr(Settings, "_restart", lambda *_: None)
    settings = Settings(saved, lambda **changes: None)
    answer = await settings.change({"http_proxy": "http://proxy:3128"})
    assert answer["restarting"] == {"manager": 7, "agent": os.getpid()}
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(saved.socket))
        assert (await settings.change({}))["serving"] == {"agent": os.getpid()}
        listener.listen()
        assert (await settings.change({}))["serving"] == {"manager": 7, "agent": os.getpid()}


BOTH = {"manager": 1, "agent": 2}


async def change_proxy(monkeypatch, restarting, polls):
    """Change a setting of a node that then gives the answers in `polls`."""
    answers = chain([PRESENT, {"restarting": restarting} if restarting else PRESENT], polls)

    async def ask(client, request, node):
        if isinstance(answer := next(answers), Exception):
            raise answer
        return answer

    monkeypatch.setattr("pyswarm.remote.node_client.ask", ask)
    monkeypatch.setattr("cli.commands.node_settings.POLL_INTERVAL", 0)
    await change(None, node("n1"), {**NOTHING, "http_proxy": "http://proxy:3128"})


@pytest.mark.parametrize(
    ("restarting", "states"),
    [
        ({}, []),
        ({"agent": 2}, [BOTH, Unavailable("not connected"), {"manager": 1, "agent": 4}]),
        ({"manager": 1}, [BOTH, {"agent": 2}, {"manager": 3, "agent": 2}]),
        (BOTH, [BOTH, {"manager": 1, "agent": 4}, Unavailable("no leader"), {"manager": 3, "agent": 4}]),
        (BOTH, [BOTH, Locked(cluster_id="c1")]),
    ],
)
async def test_a_change_returns_when_the_restarted_daemons_serve(restarting, states, monkeypatch):
    polls = iter([state if isinstance(state, Exception) else {"serving": state} for state in states])
    await change_proxy(monkeypatch, restarting, polls)
    assert list(polls) == []


async def test_daemons_that_do_not_return_are_an_error(monkeypatch):
    monkeypatch.setattr("cli.commands.node_settings.RESTART_TIMEOUT", 0)
    with pytest.raises(Unavailable, match=r"settings are saved.*not connected.*pyswarm doctor"):
        await change_proxy(monkeypatch, BOTH, repeat(Unavailable("not connected")))
