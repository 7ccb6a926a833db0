"""The web UI in a browser, on a restored copy of a cluster that has lost a node."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest
from playwright.sync_api import expect

from pyswarm.objects import Cluster, Node, Service, Volume
from pyswarm.specs import ContainerSpec, Mount, ServiceSpec, TaskSpec, VolumeSpec
from tests.e2e.browser import check, open_web_ui
from tests.integration.sample_cluster import NODES
from tests.integration.web_pages import visit
from tests.unit.cli_manager import CliManager

ATLAS, BOREA, CYGNUS = NODES
LOST = replace(CYGNUS, spec=replace(CYGNUS.spec, role="manager"))
TASK = TaskSpec(container=ContainerSpec(image="db:1", mounts=(Mount(source="data", target="/data"),)))
OBJECTS = (
    Cluster(id="c", backup_series="c/copy"),
    *(ATLAS, BOREA, LOST),
    Service(id="db", spec=ServiceSpec(name="db", task=TASK)),
    Volume(id="v", spec=VolumeSpec(name="data"), node_id=LOST.id),
)


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    with CliManager(tmp_path_factory.mktemp("manager"), objects=OBJECTS) as manager:
        manager.played.answers["volume.copies"] = []
        yield manager


@pytest.fixture(scope="module")
def page(manager, tmp_path_factory):
    with open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page:
        yield page


def test_a_rehearsal_has_a_banner_until_it_takes_over(manager, page):
    visit(page, "/nodes")
    expect(page.locator("#rehearsal")).to_be_visible()
    expect(page.locator("#rehearsal")).to_contain_text("Rehearsal: this cluster is a restored copy")
    check(page, "rehearsal")
    with ThreadPoolExecutor() as threads:  # Playwright runs an event loop in this thread
        threads.submit(manager, "backup", "--take-over").result()
    expect(page.locator("#rehearsal")).to_be_hidden()


def test_a_node_with_the_only_copy_of_a_volume_is_removed_only_with_that_risk_accepted(manager, page):
    visit(page, "/nodes/cygnus")
    page.get_by_role("button", name="Remove", exact=True).click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("cygnus has the only copy of volume data. db stays down")
    expect(dialog.get_by_role("button", name="Remove")).to_be_disabled()
    assert manager.objects(lambda view: view.get(Node, LOST.id))
    dialog.get_by_label("Accept node-has-data").check()
    dialog.get_by_role("button", name="Remove").click()
    expect(page.locator("#notices")).to_contain_text("Removed cygnus.")
    assert not manager.objects(lambda view: view.get(Node, LOST.id))
