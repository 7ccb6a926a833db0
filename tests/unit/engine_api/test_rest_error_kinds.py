"""An error's kind is preserved from the node or manager, so the Engine API can respond in Docker's wording."""

import base64
from pathlib import Path

from pyswarm.api.node_commands import StatFile
from pyswarm.errors import NoSuchFile, NotFound
from pyswarm.objects import Node, NodeState, NodeStatus
from tests.unit.rest_client import rest_over


async def test_taken_names_and_objects_in_use(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        await rest("POST", "/networks/create", {"Name": "net", "Driver": "overlay"})
        taken = await rest("POST", "/networks/create", {"Name": "net", "Driver": "overlay"}, 409)
        assert taken["message"] == "network with name net already exists"

        secret = await rest(
            "POST", "/secrets/create", {"Name": "key", "Data": base64.b64encode(b"x").decode()}
        )
        container = {"Image": "web", "Secrets": [{"SecretID": secret["ID"], "SecretName": "key"}]}
        task = {"ContainerSpec": container, "Networks": [{"Target": "net"}]}
        await rest("POST", "/services/create", {"Name": "web", "TaskTemplate": task})
        assert "has active endpoints" in (await rest("DELETE", "/networks/net", None, 403))["message"]
        in_use = await rest("DELETE", "/secrets/key", None, 409)
        assert in_use["message"] == "secret 'key' is in use by the following service: web"


async def test_a_missing_file_is_distinguished_from_a_missing_container(tmp_path: Path) -> None:
    async with rest_over(tmp_path, Node(id="n" * 25, status=NodeStatus(state=NodeState.READY))) as rest:
        answers = rest.manager.played.answers
        answers["image.inspect"] = {"Id": "sha256:" + "0" * 64, "Config": {"Cmd": ["sh"]}}
        await rest("POST", "/containers/create?name=box", {"Image": "web"})
        for error, message in (
            (NoSuchFile("any wording"), "Could not find the file /x in container box"),
            (NotFound("the container is gone"), "the container is gone"),
        ):
            answers[StatFile.verb] = error
            assert (await rest("GET", "/containers/box/archive?path=/x", None, 404))["message"] == message
