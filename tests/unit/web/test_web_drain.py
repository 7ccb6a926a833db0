"""The web UI shows the outcome of a drain on the node's page."""

from tests.golden.stage import Stage
from tests.unit.web.state_stream import following_state
from tests.unit.web_client import web_client_over


async def test_a_node_has_a_notice_about_the_replica_that_did_not_arrive(tmp_path):
    pinned = "create db image=a:1 constraint=node.id==n1"
    stage = Stage("node n1", pinned, "node n2", "tick 1m", "availability n1 drain", "tick 1m")
    async with web_client_over(tmp_path, *stage.view.objects()) as ui, following_state(ui) as wait_for_state:
        state = await wait_for_state(lambda state: "node/n1" in state["status"])
    phase, replica = state["status"]["node/n1"]["notice"]
    assert phase == "Its drain could not move every replica."
    assert replica.startswith("db.1 cannot start on another node: no suitable node")
