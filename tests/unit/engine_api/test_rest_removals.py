"""Removals through the Engine API affect only the named object on one machine, as Docker's clients expect."""

import base64
import json

from node_agent.images.store.auth import decode_header
from pyswarm.objects import Volume
from pyswarm.specs import VolumeSpec
from tests.unit.docker_engine import NODE2, world
from tests.unit.rest_client import rest_over


async def test_a_volume_on_another_node_stays(tmp_path):
    precious = Volume(id="db" + "x" * 23, node_id=NODE2, spec=VolumeSpec(name="precious"))
    async with rest_over(tmp_path, *world(0.0), precious) as rest:
        rest.manager.played.answers |= {"volume.prune": {"deleted": [], "reclaimed": 0}, "volume.ls": []}
        await rest("POST", "/volumes/prune", all=["true"])
        await rest("DELETE", "/volumes/db?force=1")
        assert "does not answer" in (await rest("DELETE", "/volumes/precious", status=409))["message"]


async def test_an_image_stays_when_another_platforms_is_removed(rest):
    image = {"Id": "sha256:" + "a" * 64, "Os": "linux", "Architecture": "amd64"}
    rest.manager.played.answers |= {"image.inspect": image, "image.rm": []}
    for architecture, status in (("arm64", 404), ("amd64", 200)):
        platform = json.dumps({"os": "linux", "architecture": architecture})
        await rest("DELETE", f"/images/web?force=1&platforms={platform}", status=status)


def test_a_login_in_docker_pys_credential_helper_format_is_accepted():
    found = decode_header(
        base64.urlsafe_b64encode(b'{"Username":"u","Password":"p","IdentityToken":null}').decode()
    )
    assert (found.username, found.password, found.identity_token) == ("u", "p", "")
