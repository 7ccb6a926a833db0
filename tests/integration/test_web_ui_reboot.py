"""The Reboot button of a node's page."""

from dataclasses import replace

from playwright.sync_api import expect

from pyswarm import __version__
from pyswarm.objects import Cluster
from tests.e2e.browser import open_web_ui
from tests.integration.sample_cluster import NODES
from tests.integration.web_pages import press, visit
from tests.unit.cli_manager import CliManager


def test_the_button_queues_a_reboot(tmp_path_factory):
    description = replace(NODES[0].description, engine_version=__version__, reboot_required=True)
    node = replace(NODES[0], description=description)
    with (
        CliManager(tmp_path_factory.mktemp("manager"), objects=(Cluster(id="c"), node)) as manager,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page,
    ):
        manager.played.answers["node.reboot"] = {}
        visit(page, f"/nodes/{description.hostname}")
        expect(page.get_by_text("The machine asks for one")).to_be_visible()
        press(page, "Reboot")
        press(page.get_by_role("dialog"), "Reboot")
        expect(page.get_by_text("reboot queued")).to_be_visible()
