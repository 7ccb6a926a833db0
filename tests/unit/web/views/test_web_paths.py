"""The paths between nodes, from the leader to the web UI's server and the command line."""

import asyncio
from dataclasses import replace

from pyswarm.objects import Cluster, EncryptionPolicy, EncryptionState
from pyswarm.specs import ClusterSpec
from tests.unit.rounds import node
from tests.unit.web.state_stream import following_state
from tests.unit.web_client import web_client_over
from web.views import watch


def public_node(name, number, key):
    member = node(name, hostname=name, data_path_addr=f"203.0.113.{number}")
    description = replace(member.description, wireguard_key=key)
    return replace(member, number=number, description=description)


async def test_every_view_names_the_cause_of_a_path_that_is_down(tmp_path, monkeypatch):
    monkeypatch.setattr(watch, "PATHS_REFRESH", 0.01)
    encryption = EncryptionState(policy=EncryptionPolicy(prepare="auto", send="auto", require="auto"))
    cluster = Cluster(id="c", spec=ClusterSpec(data_path_encryption="auto"), encryption=encryption)
    async with web_client_over(
        tmp_path, cluster, public_node("m1", 1, "key"), public_node("w1", 2, "")
    ) as ui:
        for query in ("", "?node=m1"):
            (path,) = (await ui("GET", f"/api/paths{query}"))["paths"]
            assert path["state"] == "down" and "w1 has no WireGuard" in path["cause"]
        for command, code in (("node ls", 0), ("why w1", 1)):
            result = await asyncio.to_thread(ui.manager, *command.split(), code=code)
            assert "w1 has no WireGuard" in result.stdout + result.stderr
        async with following_state(ui) as wait_for_state:
            status = (await wait_for_state(lambda state: state["status"].get("node/w1")))["status"]
            assert status["node/w1"]["paths_down"] == 1
            assert "w1 has no WireGuard" in " ".join(status["node/w1"]["trouble"]["lines"])
            assert not status["node/m1"], "a path is one problem, not two"
            await asyncio.to_thread(ui.manager, "node", "rm", "--force", "m1")
            await wait_for_state(lambda state: not state["status"]["node/w1"])


async def test_the_paths_of_an_older_cluster_name_the_command_that_encrypts(tmp_path):
    cluster = Cluster(id="c", spec=ClusterSpec(data_path_encryption="auto"))
    nodes = (node(f"m{number}", data_path_addr=f"10.0.0.{number}") for number in (1, 2))
    async with web_client_over(tmp_path, cluster, *nodes) as ui:
        assert "--data-path-encryption always" in (await ui("GET", "/api/paths"))["notes"][0]
