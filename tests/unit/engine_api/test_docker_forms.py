"""Every field that Docker's clients decode is there, with its type."""

import json
from pathlib import Path

import pytest

from pyswarm.objects import Cluster, Node, Service
from pyswarm.specs import ServiceSpec
from tests.unit.docker_engine import world
from tests.unit.docker_forms import problems
from tests.unit.rest_client import rest_over

NOUNS = (
    ("services", "Service"),
    ("nodes", "Node"),
    ("tasks", "Task"),
    ("networks", "Network"),
    ("secrets", "Secret"),
    ("configs", "Config"),
)
DISK = {"images": {"size": 0}, "volumes": {"sizes": {}}}


async def test_responses_have_every_field_with_its_type(tmp_path: Path) -> None:
    standalone = Service(id="h" * 25, spec=ServiceSpec(name="by-hand", standalone="keep", stopped=True))
    objects = (Cluster(id="c" * 25), Node(id="n" * 25), standalone, *world(0.0))
    async with rest_over(tmp_path, *objects) as rest:
        rest.manager.played.answers |= {"image.ls": [], "volume.ls": [], "system.df": DISK, "task.sizes": {}}
        asked = {
            "/version": "Version",
            "/info": "Info",
            "/swarm": "Swarm",
            "/system/df": "DiskUsage",
            "/containers/json?all=1&size=1": "[ContainerRow]",
            f"/containers/{standalone.id}/json": "Container",
            "/containers/json": "[ContainerRow]",
            **{f"/{noun}": f"[{form}]" for noun, form in NOUNS},
        }
        for noun, form in (*NOUNS, ("containers/json", "Container")):
            first = (await rest("GET", f"/{noun}"))[0]
            place = noun.replace("/json", "")
            asked[f"/{place}/{first.get('ID') or first['Id']}{noun[len(place) :]}"] = form
        assert not [
            (path, each) for path, form in asked.items() for each in problems(await rest("GET", path), form)
        ]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({"Name": "x", "MaximumRetryCount": True}, ".MaximumRetryCount: True is no int"),
        ({"Name": "x"}, ".MaximumRetryCount is missing"),
        ([], ": [] is no object"),
    ],
)
def test_the_schema_check_detects_mismatches(value: object, expected: str) -> None:
    assert list(problems(json.loads(json.dumps(value)), "RestartPolicy")) == [expected]
