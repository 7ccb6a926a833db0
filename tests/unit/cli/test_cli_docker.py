"""Compares pyswarm's output and requests with those recorded from Docker's CLI (tests/golden)."""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any
from unittest import mock

import click
import pytest

from cli.app import App
from cli.commands.service import service
from cli.commands.service_edit import BLANK
from cli.parsing.service_flags import apply
from engine_api import structs
from pyswarm.objects import Service
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ServiceSpec
from tests.unit import docker_engine
from tests.unit.cli_manager import CliManager
from tests.unit.docker_engine import CREATES, LISTS, UPDATES, words

RECORDED: dict[str, Any] = json.loads(docker_engine.GOLDEN.read_text())


def steady(text: str) -> str:
    """Return the text without the parts that differ between runs: versions and relative times."""
    text = re.sub(r'"Index": \d+', '"Index": N', text)
    text = re.sub(r"((?:Created|Updated) at:\s+)\d.*", r"\1T", text)
    return re.sub(r'"(StartedAt|CompletedAt)": "[^"]*"', r'"\1": T', text)


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CliManager]:
    now = SystemClock().now()
    objects = docker_engine.world(now)
    place = tmp_path_factory.mktemp("run")
    with (
        mock.patch.object(App, "now", return_value=now),  # the lists show ages
        CliManager(place, node_id=docker_engine.NODE1, objects=objects) as manager,
    ):
        yield manager


@pytest.mark.parametrize("name", list(LISTS))
def test_prints_what_docker_prints(swarm: CliManager, name: str) -> None:
    recorded = RECORDED["lists"][name]
    result = swarm(*words(LISTS[name]), code=None)
    if name in ("stack ls", "stack services"):  # the default table has more columns, after Docker's
        lines = zip(result.stdout.splitlines(), recorded["out"].splitlines(), strict=True)
        assert all(ours.startswith(theirs) for ours, theirs in lines)
        result = swarm(*words(LISTS[name]), "--format", "table")
    assert bool(result.exit_code) == bool(recorded["code"])
    if recorded["code"]:
        # docker names the Go types of its own packages.
        assert _untyped(result.stderr) == _untyped(recorded["err"])
    else:
        assert steady(result.stdout) == steady(recorded["out"])


def _untyped(text: str) -> str:
    return text.partition(" in type ")[0].rstrip("\n")


def _spec(arguments: Sequence[str], base: ServiceSpec) -> dict[str, Any]:
    """Return the spec that these arguments of `service create` or `update` produce, in the Engine API's format."""
    command = service.get_command(click.Context(service), "update" if base.name else "create")
    assert command is not None
    words = [*arguments, *(["web"] if base.name else [])]
    given = command.make_context("service", list(words)).params
    spec = apply(base, given, {})
    return json.loads(json.dumps(structs.service_spec_json(spec)))


def _sorted(body: Any) -> ServiceSpec:
    """Return an Engine API spec with sorted lists wherever Docker's client does not preserve the order."""
    spec = replace(structs.service_spec(body), name="")
    container = spec.task.container
    container = replace(
        container,
        env=tuple(sorted(container.env)),
        mounts=tuple(sorted(container.mounts, key=lambda mount: mount.target)),
        ulimits=tuple(sorted(container.ulimits, key=lambda limit: limit.name)),
    )
    ports = tuple(sorted(spec.endpoint.ports, key=lambda port: (port.protocol, port.target_port)))
    task = replace(spec.task, container=container)
    return replace(spec, task=task, endpoint=replace(spec.endpoint, ports=ports))


@pytest.mark.parametrize("name", list(CREATES))
def test_create_sends_the_same_spec_as_docker(name: str) -> None:
    assert _sorted(_spec(CREATES[name], BLANK)) == _sorted(RECORDED["creates"][name])


@pytest.mark.parametrize("name", list(UPDATES))
def test_update_sends_the_same_spec_as_docker(name: str) -> None:
    web = next(o for o in docker_engine.world(0.0) if isinstance(o, Service) and o.spec.name == "web")
    assert _sorted(_spec(UPDATES[name], web.spec)) == _sorted(RECORDED["updates"][name])
