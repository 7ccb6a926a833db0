"""Node commands round-trip, each has a handler, and those of release 0.1.0 are understood."""

import inspect
import json
from annotationlib import Format, get_annotations
from dataclasses import MISSING
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node_agent.commands.containers import ContainerCommands
from node_agent.commands.database_logs import DatabaseLogCommands
from node_agent.commands.databases import DatabaseCommands
from node_agent.commands.dockerd import DockerCommands
from node_agent.commands.images.backups import BackupCommands
from node_agent.commands.images.builds import BuildCommands
from node_agent.commands.images.registries import RegistryCommands
from node_agent.commands.images.store import StoreCommands
from node_agent.commands.images.transfer import TransferCommands
from node_agent.commands.machine import MachineCommands
from node_agent.commands.node import NodeCommands
from node_agent.commands.paths import PathCommands
from node_agent.commands.point_files import PointFileCommands
from node_agent.commands.previews import PreviewCommands
from node_agent.commands.proxy import ProxyCommands
from node_agent.commands.reboot import RebootCommands
from node_agent.commands.volumes import VolumeCommands
from node_agent.sandbox.builds import SandboxedBuilds
from pyswarm.api import node_commands
from pyswarm.api.node_commands import NodeRequest, read
from pyswarm.errors import Invalid
from pyswarm.plumbing.message import own_fields

REQUESTS = sorted(
    {
        each
        for each in vars(node_commands).values()
        if inspect.isclass(each) and issubclass(each, NodeRequest) and "verb" in vars(each)
    }
    - {node_commands.BuildSubject, node_commands.BackUpVolume},  # these are only parts of other commands
    key=lambda each: each.verb,
)
RELEASED = {
    "image.archive": "references",
    "image.save": "reference",
    "image.build": "context dockerfile dockerfile_inline tags args target labels no_cache pull network extra_hosts "
    "secrets ssh cache_from additional_contexts platforms shm_size ulimits limits auths",
    "image.describe": "reference auth",
    "image.history": "name",
    "image.inspect": "name",
    "image.load": "",
    "image.login": "server username password",
    "image.ls": "all users",
    "image.prune": "all before labels without keep",
    "image.pull": "reference auth platform bars",
    "image.push": "reference auth bars",
    "image.resolve": "reference auth built local",
    "image.rm": "references force",
    "image.search": "term limit auth",
    "image.tag": "source target",
    "image.tags": "repository auth",
    "system.df": "",
    "task.changes": "task",
    "task.commit": "task name author comment pause instructions",
    "task.kill": "task signal",
    "task.pause": "task paused",
    "task.read": "task path",
    "task.restart": "task timeout",
    "task.stat": "task path",
    "task.top": "task args",
    "task.write": "task path keep",
    "volume.ls": "",
    "volume.prune": "all keep",
    "volume.rm": "name force",
}
"""The commands that version 0.1.0 can send, with their arguments."""

TEXT = st.text(min_size=1, max_size=5)
LISTS = st.dictionaries(TEXT, st.lists(TEXT, max_size=2), max_size=2)
VALUES: dict[str, st.SearchStrategy[Any]] = {
    "Struct | None": st.sampled_from([None, {"id": "a", "epoch": 1}]),
    "Mapping[str, Struct]": st.just({"data": {"id": "a"}}),
    "str": TEXT,
    "bool": st.booleans(),
    "int": st.integers(0, 99),
    "float": st.floats(0, 9),
    "float | None": st.none() | st.floats(0, 9),
    "tuple[str, ...]": st.lists(TEXT, max_size=2).map(tuple),
    "tuple[BuildSecret, ...]": st.lists(st.fixed_dictionaries({"id": TEXT, "value": TEXT}), max_size=2).map(
        tuple
    ),
    "tuple[Sequence[str], ...]": st.lists(st.lists(TEXT, max_size=2), max_size=2).map(tuple),
    "tuple[ImageHold, ...] | None": st.sampled_from([None, ()]),
    "tuple[Way, ...]": st.just(()),
    "tuple[End, ...]": st.just(()),
    "Mapping[str, Any]": st.dictionaries(TEXT, TEXT | st.booleans(), max_size=2),
    "Mapping[str, Still]": st.just({"data": {"before": ["sync"]}}),
    "Mapping[str, Mapping[str, str]]": st.just({"data": {"label": "value"}}),
    "Mapping[str, str]": st.dictionaries(TEXT, TEXT, max_size=2),
    "Mapping[str, Sequence[str]]": LISTS,
    "Mapping[str, Sequence[str]] | None": st.none() | LISTS,
    "Mapping[str, str | Sequence[str]]": st.dictionaries(TEXT, TEXT | st.lists(TEXT, max_size=2), max_size=2),
}


@pytest.mark.parametrize("request_", REQUESTS, ids=lambda each: each.verb)
@settings(deadline=None, max_examples=20)
@given(data=st.data())
def test_commands_survive_encoding_and_decoding(
    request_: type[NodeRequest[Any]], data: st.DataObject
) -> None:
    hints: dict[str, str] = {}
    for base in reversed(request_.__mro__):
        hints |= get_annotations(base, format=Format.STRING)
    chosen = {each.name: data.draw(VALUES[hints[each.name]]) for each in own_fields(request_)}
    made = request_(**chosen)
    assert read(request_, made.command().args) == made


def test_each_command_has_exactly_one_handler() -> None:
    nothing: Any = None
    config: Any = SimpleNamespace(state=Path())
    handlers = (
        StoreCommands(*[nothing] * 6),
        RegistryCommands(*[nothing] * 5),
        BuildCommands(*[nothing] * 8),
        BackupCommands(*[nothing] * 5),
        TransferCommands(*[nothing] * 7),
        SandboxedBuilds(config, *[nothing] * 9),
        VolumeCommands(*[nothing] * 5),
        PreviewCommands(*[nothing] * 5),
        PathCommands(*[nothing] * 3),
        PointFileCommands(*[nothing] * 3),
        DatabaseCommands(*[nothing] * 4),
        DatabaseLogCommands(*[nothing] * 5),
        DockerCommands(Path(), *[nothing] * 3),
        MachineCommands(*[nothing] * 6),
        ProxyCommands(Path()),
        ContainerCommands(*[nothing] * 6),
        NodeCommands(config, nothing, nothing),
        RebootCommands(nothing),
    )
    assert sorted(each.verb for room in handlers for each in room.handlers()) == [
        each.verb for each in REQUESTS
    ]


@pytest.mark.parametrize("verb", RELEASED)
def test_the_first_release_is_understood(verb: str) -> None:
    (request,) = (each for each in REQUESTS if each.verb == verb)
    names = {each.name for each in own_fields(request)}
    needed = {each.name for each in own_fields(request) if each.default is each.default_factory is MISSING}
    assert needed <= set(RELEASED[verb].split()) <= names


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"task": 3}, "task.restart: the argument task cannot be 3, which has the wrong type"),
        ({"task": ""}, "task.restart: the command needs the argument 'task'"),
        (
            {"task": "x", "timeout": "soon"},
            "task.restart: the argument timeout cannot be 'soon', which has the wrong type",
        ),
    ],
)
def test_invalid_arguments_are_reported(arguments: object, words: str) -> None:
    with pytest.raises(Invalid) as raised:
        read(node_commands.Restart, json.dumps(arguments))
    assert str(raised.value) == words
