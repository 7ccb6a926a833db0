"""A service's values in a browser: an operator gets them when she asks, and a viewer never."""

import pytest
from playwright.sync_api import expect

from pyswarm.transport.rpc import Peer
from tests.e2e.browser import check, open_web_ui, visit

FILE = """services:
  web:
    image: app
    command: [redis-server, --requirepass, marked-value]
    environment: [COLOUR=marked-value]
    deploy: {labels: [team=checkout]}
"""


@pytest.mark.parametrize("role", ["viewer", "operator=shop"])
def test_only_an_operator_can_ask_for_values(callers, swarm, project, tmp_path, role):
    (project / "compose.yml").write_text(FILE)
    swarm("stack", "deploy", "shop")
    swarm("user", "create", "ann", "--role", role)
    (ann,) = swarm.objects(lambda view: view.cluster.users)
    callers.append(Peer("user", ann.id))
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        frames = []
        page.on("websocket", lambda socket: socket.on("framereceived", lambda frame: frames.append(frame)))
        visit(page, "/services/shop_web")
        card = page.get_by_role("region", name="Configuration")
        expect(card).to_contain_text("redis-server (hidden)")
        assert "COLOUR=(hidden)" in str(frames) and "marked-value" not in str(frames)
        check(page, "hidden values")
        if role == "viewer":
            expect(card).to_contain_text("Only operators can see the hidden values.")
        else:
            expect(card).to_contain_text("team=(hidden)")
            card.get_by_role("button", name="Show values").click()
            expect(card).to_contain_text("redis-server --requirepass marked-value")
            expect(card).to_contain_text("COLOUR=marked-value")
            expect(card).to_contain_text("team=checkout")
