"""The web UI shows what is true now: an error ends with its cause, and without current data there is no verdict."""

from contextlib import ExitStack, contextmanager
from urllib.parse import urljoin

import pytest
from playwright.sync_api import expect

from manager.data.restore_points.removal import delete_volume
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, Volume
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.sample_cluster import NODES
from tests.unit.cli_manager import CliManager

HOME = NODES[0]
DATA = Volume(id="v", spec=VolumeSpec(name="data", backup=BackupSpec(to="/b", secret="s")), node_id=HOME.id)
HEALTHY = "The cluster is healthy."


@pytest.fixture(scope="module")
def run_dir(tmp_path_factory):
    return tmp_path_factory.mktemp("manager")


@pytest.fixture(scope="module")
def page(run_dir, tmp_path_factory):
    """A page that outlives the managers of the tests."""
    with open_web_ui_over(run_dir, tmp_path_factory.mktemp("browser")) as page:
        yield page


def manager_of(run_dir, *objects):
    return CliManager(run_dir, objects=(Cluster(id="c"), HOME, *objects))


@contextmanager
def open_web_ui_over(run_dir, directory):
    with ExitStack() as stack:
        with manager_of(run_dir):
            page = stack.enter_context(open_web_ui({"PYSWARM_RUN_DIR": str(run_dir)}, directory))
            expect(page.get_by_text(HEALTHY)).to_be_visible()
        yield page


def test_there_is_no_verdict_without_a_manager(run_dir, page):
    with manager_of(run_dir):
        visit(page, "/")
        expect(page.get_by_text(HEALTHY)).to_be_visible()
    expect(page.locator("#lost")).to_contain_text("out of date")
    expect(page.get_by_text(HEALTHY)).to_be_hidden()
    expect(page.get_by_role("region", name="Node atlas")).to_contain_text("unknown")
    check(page, "no-manager")
    with manager_of(run_dir):
        expect(page.get_by_text(HEALTHY)).to_be_visible()
        expect(page.locator("#lost")).to_be_hidden()
    page.reload()
    expect(page.get_by_role("heading", name="The cluster cannot be reached")).to_be_visible()
    with manager_of(run_dir):
        expect(page.get_by_text(HEALTHY)).to_be_visible()


BACKUP = {"id": "ab12cd34" * 8, "time": 1_700_000_000.0, "series": "v", "provisional": False}


@pytest.mark.parametrize(
    ("path", "verb", "answer", "shown"),
    [
        ("/images", "image.ls", [{"Id": f"sha256:{'ab12' * 16}", "RepoTags": ["web:2"]}], "web:2"),
        ("/volumes/data", "volume.backups", [BACKUP], "ab12cd34"),
    ],
)
def test_an_error_ends_with_its_cause(run_dir, page, path, verb, answer, shown):
    with manager_of(run_dir, DATA) as manager:
        manager.played.answers |= {"volume.copies": [], verb: Unavailable("it is `away`")}
        visit(page, path)
        expect(page.get_by_text("it is away")).to_be_visible()
        manager.played.answers[verb] = answer
        expect(page.get_by_text(shown)).to_be_visible()
        expect(page.get_by_text("it is away")).to_be_hidden()


def test_a_removed_volume_is_found_and_restored(run_dir, page):
    with manager_of(run_dir, DATA) as manager:
        manager.played.answers["volume.copies"] = []
        manager._call(lambda tx: delete_volume(tx, tx.view.by_name(Volume, "data")))
        visit(page, "/volumes")
        page.get_by_role("region", name="Removed volumes").get_by_role("link", name="data").click()
        page.get_by_role("button", name="Restore removed").click()
        expect(page.get_by_role("dialog")).to_contain_text("gets the data of the restore point")
        check(page, "removed-volume")
        page.get_by_role("dialog").get_by_role("button", name="Restore", exact=True).click()
        manager.wait_for(lambda view: view.by_name(Volume, "data"))
        visit(page, "/")


@pytest.mark.parametrize("script", ["cluster.js", "networks.js"])
def test_a_script_that_fails_to_load_gives_a_message(run_dir, page, script):
    with manager_of(run_dir), page.context.new_page() as tab:
        tab.route(f"**/static/{script}*", lambda route: route.fulfill(status=404))
        tab.goto(urljoin(page.url, "/networks"), wait_until="commit")
        expect(tab.get_by_role("main")).to_contain_text("could not be loaded", use_inner_text=True)
