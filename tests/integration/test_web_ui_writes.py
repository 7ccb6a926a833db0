"""A write of the web UI acts on what the user saw, and does so once."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect

from pyswarm.objects import Node, Volume
from tests.e2e.browser import check, open_web_ui
from tests.integration.sample_cluster import CLUSTER, NODES
from tests.integration.web_pages import MARKUP, check_on_phone, press, visit
from tests.unit.cli_manager import CliManager

ATLAS = NODES[0]


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    with CliManager(tmp_path_factory.mktemp("manager"), objects=CLUSTER) as manager:
        manager.played.answers["volume.copies"] = []
        yield manager


@pytest.fixture(scope="module")
def page(manager, tmp_path_factory):
    with open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page:
        yield page


def service(manager, name):
    return manager.objects(lambda view: view.service_named(name))


def test_a_form_shows_what_was_changed_in_the_meantime_and_keeps_its_input(manager, page):
    def labels():
        return dict(manager.objects(lambda view: view.get(Node, ATLAS.id)).spec.labels)

    manager.note(ATLAS, spec=replace(ATLAS.spec, labels={}))
    visit(page, "/nodes/atlas")
    press(page, "Add labels")
    page.get_by_role("textbox").fill("zone=eu")
    manager.note(ATLAS, spec=replace(ATLAS.spec, labels={"disk": MARKUP}))
    press(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("changed in the meantime")
    expect(page.get_by_role("region", name="Changed in the meantime")).to_contain_text(f"disk={MARKUP}")
    expect(page.get_by_role("textbox")).to_have_value("zone=eu")
    assert labels() == {"disk": MARKUP}
    check_on_phone(page, "changed-labels")
    page.get_by_role("textbox").fill("zone=eu\ndisk=a=b")
    press(page, "Save")
    expect(page.get_by_text("Saved the labels.")).to_be_visible()
    assert labels() == {"zone": "eu", "disk": "a=b"}


def test_a_plan_is_shown_again_if_its_service_has_changed(manager, page):
    before = service(manager, "shop_api")
    visit(page, "/services/shop_api")
    press(page, "Stop")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("region", name="Plan")).to_contain_text("shop_api")
    check(page, "plan")
    manager.note(before, spec=replace(before.spec, mode=replace(before.spec.mode, replicas=7)))
    press(dialog, "Stop")
    expect(dialog.get_by_role("alert")).to_contain_text("changed in the meantime")
    assert not service(manager, "shop_api").spec.stopped
    press(dialog, "Stop")
    expect(page.get_by_text("Stopping shop_api.")).to_be_visible()
    assert service(manager, "shop_api").spec.stopped


def test_a_double_click_writes_once(manager, page):
    before = service(manager, "blog_php").spec.task.force_update
    visit(page, "/services/blog_php")
    page.get_by_role("button", name="Restart").dblclick()
    button = page.get_by_role("dialog").get_by_role("button", name="Restart")
    expect(button).to_be_enabled()
    writes = []
    page.on("request", lambda request: request.method == "POST" and writes.append(request.url))
    button.evaluate("button => { button.click(); button.click() }")
    expect(page.get_by_text("Restarting blog_php.")).to_be_visible()
    assert (len(writes), service(manager, "blog_php").spec.task.force_update) == (1, before + 1)


def test_a_removal_names_the_size_of_the_volume_now(manager, page):
    visit(page, "/volumes")
    press(page, "New volume")
    page.get_by_label("Name", exact=True).fill("uploads")
    press(page, "Create")
    volume = manager.wait_for(lambda view: view.by_name(Volume, "uploads"))
    manager.note(volume, node_id=ATLAS.id)
    for size, text in ((8 << 10, "8KiB on atlas"), (50 << 20, "50MiB on atlas")):
        manager.played.answers["volume.measure"] = size
        press(page, "Remove uploads")
        expect(page.get_by_role("group", name="Removed")).to_contain_text(text)
        press(page, "Cancel")


def test_a_button_keeps_its_action_when_another_appears_beside_it(manager, page):
    visit(page, "/volumes")
    press(page, "New volume")
    page.get_by_label("Name", exact=True).fill("media")
    press(page, "Create")
    expect(page.get_by_role("dialog")).to_be_hidden()
    page.get_by_role("button", name="Remove media").focus()
    manager.note(manager.objects(lambda view: view.by_name(Volume, "media")), node_id=ATLAS.id)
    expect(page.get_by_role("button", name="Move media to another node")).to_be_visible()
    expect(page.get_by_role("button", name="Remove media")).to_be_focused()
