"""A stack's restore points in a browser: the history's list, and restoring from the command line's plan."""

import asyncio
import math
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from threading import Event
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from manager.data.backups.catalog import RestorePointCatalog
from pyswarm.api import LogRange
from pyswarm.objects import RestorePoint
from pyswarm.rules.backups.times import format_time
from pyswarm.transport.rpc import Peer
from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import MARKUP, check_on_phone, press
from tests.unit.restore_points import (
    ROLLBACK,
    intercept,
    list_restored,
    read_image,
    release,
    run,
    swap,
    write_shop,
)
from tests.unit.stack_releases import history, pinned

ZONE = "Asia/Tokyo"


@pytest.fixture
def released(restorable_shop, project, monkeypatch):
    """The stack has a checkpoint of its first release, and lists a log's range from long before."""
    release(restorable_shop, project)
    list_points = RestorePointCatalog.list

    async def list_with_range(*arguments, **options):
        ranges = (LogRange(volume="shop_data", start=1_700_000_000, end=1_700_000_600),)
        return replace(await list_points(*arguments, **options), ranges=ranges)

    monkeypatch.setattr(RestorePointCatalog, "list", list_with_range)
    return restorable_shop


@contextmanager
def open_history(swarm, directory):
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, directory) as page:
        page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": ZONE})
        visit(page, "/history/shop")
        yield page


@contextmanager
def swapping(swarm):
    """Play the nodes' part of a restore."""
    done = Event()

    def play():
        while not done.wait(0.05):
            swarm._call(swap)

    with ThreadPoolExecutor() as pool:
        playing = pool.submit(play)
        try:
            yield
        finally:
            done.set()
        playing.result()


def test_a_stack_is_restored_from_the_shown_plan_and_that_is_undone(released, tmp_path):
    (checkpoint,) = released.objects(lambda view: list(view.all(RestorePoint)))
    shown_at = format_time(checkpoint.at, ZoneInfo(ZONE))
    printed = run(released, f"{ROLLBACK} --dry-run")
    for volume in checkpoint.volumes:
        for at in volume.at, math.ceil(volume.at):
            printed = printed.replace(format_time(at), format_time(at, ZoneInfo(ZONE)))
    with open_history(released, tmp_path) as page:
        items, dialog = page.locator(".revisions li"), page.get_by_role("dialog")
        plan, start = (
            dialog.get_by_role("region", name="Plan"),
            dialog.get_by_role("button", name="Restore shop"),
        )
        expect(items.locator("strong")).to_have_text(
            ["Revision 2", "Checkpoint", "Revision 1", "PostgreSQL's log"]
        )
        expect(items.last).to_contain_text("shop_data: any second since 2023-11-15 07:13:20 +09:00")
        check(page, "moments")
        check_on_phone(page, "moments")

        items.last.get_by_role("button", name="Restore").click()
        field = dialog.get_by_label(f"Time in {ZONE}")
        expect(field).to_have_value("2023-11-15 07:23:20 +09:00")
        field.fill(MARKUP)
        field.press("Enter")
        expect(dialog).to_contain_text(f"'{MARKUP}' is not a time")
        field.fill("now")
        field.press("Enter")
        expect(dialog).to_contain_text("nothing is restored")
        field.fill(shown_at)
        field.press("Enter")
        expect(start).to_be_enabled()
        field.fill(shown_at.removesuffix(" +09:00"))
        expect(plan).to_have_count(0)
        expect(start).to_be_disabled()
        dialog.get_by_text("Choose volumes").click()
        dialog.get_by_label("Except").fill("uploads")
        press(dialog, "Show plan")
        expect(plan).to_contain_text("stays as it is: you have left it out")
        dialog.get_by_label("Except").fill("")
        press(dialog, "Show plan")
        expect(plan).to_contain_text(f"Restoring shop to {shown_at}")
        rows = plan.locator("dd").all_text_contents()
        assert len(rows) == 3 and all(row in printed for row in rows)
        check(page, "restore-plan")
        check_on_phone(page, "restore-plan")

        start.dblclick()
        expect(dialog.get_by_role("status")).to_contain_text("switching to the new data")
        check(page, "restore-progress")
        with swapping(released):
            expect(dialog).to_contain_text(f"shop is restored to {shown_at}")
        assert (read_image(released), list_restored(released)) == (pinned(1), ["shop_data", "shop_uploads"])
        expect(items.filter(has_text="Replaced data")).to_have_count(1)
        check(page, "restored")

        press(dialog, "Undo …")
        expect(plan).to_contain_text("from what stack restore replaced")
        start.click()
        with swapping(released):
            expect(dialog).to_contain_text("shop is restored to")
        assert read_image(released) == pinned(2)
        assert [revision.restores for revision in history(released)] == [0, 0, 1, 2]

        visit(page, "/volumes")
        names = page.get_by_role("region", name="Volumes").locator("a.strong")
        expect(names).to_have_text(["shop_data", "shop_uploads"])
        check(page, "volumes")
        names.first.click()
        points = page.get_by_role("region", name="Restore points")
        expect(points.get_by_role("button", name="Restore replaced")).to_have_count(2)
        check_on_phone(page, "kept")


def test_a_viewer_sees_a_checkpoint_being_taken_and_no_buttons(
    callers, released, project, tmp_path, monkeypatch
):
    intercept(released, monkeypatch, lambda _: asyncio.Event().wait())
    write_shop(project, 3)
    run(released, "deploy -d --yes")
    run(released, "user create ann --role viewer --role operator=other")
    (ann,) = released.objects(lambda view: view.cluster.users)
    callers.append(Peer("user", ann.id))
    with open_history(released, tmp_path) as page:
        expect(page.locator(".revisions .restore-point")).to_have_count(2)
        expect(page.locator(".revisions button")).to_have_count(0)
        expect(page.locator(".revisions .badge").first).to_have_text("taking a checkpoint")
        visit(page, "/stacks/shop")
        expect(page.get_by_role("region", name="Application")).to_contain_text(
            "Revision 3 taking a checkpoint"
        )
