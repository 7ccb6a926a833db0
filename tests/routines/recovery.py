"""Routines that return the shop's code, rows and files to an earlier time, each with one command."""

import math
import time
from functools import partial

from pyswarm.objects import NodeState
from pyswarm.rules.backups.times import format_time
from tests.e2e.cluster import until
from tests.routines import daily_work
from tests.routines.apps import Shop
from tests.routines.lab import DEADLINE
from tests.routines.playing import in_projects
from tests.routines.shells import Project, Team

LONGEST_LOSS = 60
"""Seconds of writes that a lost server may take with it."""
_ATTACHMENT_VIEWS = """
from pathlib import Path

def attachment(request, name):
    if request.method == "POST":
        Path("/uploads", name).write_bytes(request.body)
        return HttpResponse(status=201)
    return HttpResponse(Path("/uploads", get_object_or_404(Order, name=name).name).read_bytes())

def attachments(request):
    return JsonResponse({file.name: file.read_text() for file in Path("/uploads").iterdir()})

urlpatterns += [path("orders/<name>/attachment", attachment), path("attachments", attachments)]
"""


def add_attachments(shop: Project) -> None:
    """From here on, each order has a file in the volume `uploads`, and so `web` is a service with data."""
    app, laptop = _app(shop), shop.lab.laptop
    shop.may_restart(*app.own_services)
    shop.may_warn("shop_uploads")
    urls = "app/shop/urls.py"
    app.write(urls, laptop.read(app.directory / urls) + _ATTACHMENT_VIEWS)
    laptop.replace(app.directory / "app/Dockerfile", "USER ", "RUN install -d -o nobody /uploads\nUSER ")
    with app.editing() as file:
        file["volumes"]["uploads"] = None
        for service in ("web", "migrate"):
            file["services"][service]["volumes"] = ["uploads:/uploads"]
    shop.deploy()
    app.begin_attachments()


def save_log(shop: Project) -> None:
    shop.may_warn("on the manager's own disk")
    names = {"s3:https://s3.example.com/backups": str(shop.lab.site.share)}
    names["restic.env"] = str(shop.lab.laptop.home / "restic.env")
    turn_on, _ = shop.commands("PostgreSQL to the second", names, "docs/guides/backups.md")
    shop.run(turn_on)
    _wait_for_log(shop, time.time())


def undo_delete(shop: Project) -> None:
    """The order is newer than every backup. The restore begins as soon as the mistake is seen."""
    app, call = _app(shop), shop.lab.browser.call
    _wait_for_log(shop, time.time())
    order = call(app.add_record())
    second = math.ceil(time.time())
    time.sleep(second - time.time())
    shop.run("pyswarm exec db psql -U postgres -c 'DELETE FROM shop_order'")
    assert order not in shop.stored_records()
    later = call(app.add_record())

    _may_go_back(shop, to=second)
    output = shop.run(_restore_command(shop, at=second))
    assert f"shop is restored to {format_time(second)}" in output
    assert call(app.attachment(order)) == order
    assert later not in shop.stored_records()
    assert not call(app.broken_attachments())


def undo_release(shop: Project) -> None:
    """The release's migration deletes all orders with their files, and succeeds."""
    app, call = _app(shop), shop.lab.browser.call
    old_version, order = shop.about()["version"], call(app.add_record())
    _may_go_back(shop, to=time.time(), times=2)
    with app.trying_release(also="DELETE FROM shop_order", shell="rm /uploads/*") as version:
        assert "pyswarm stack rollback --with-data shop" in shop.deploy()
    assert shop.about()["version"] == version and order not in shop.stored_records()

    shop.run("pyswarm stack rollback --with-data shop")
    assert shop.about()["version"] == old_version
    assert call(app.attachment(order)) == order
    assert f"migration-{version}" not in shop.stored_records()
    assert not call(app.broken_attachments())


def refresh_staging(shop: Project) -> None:
    """Staging has a newer release, whose migration must run on the copy, and a password of its own."""
    app, call = _app(shop), shop.lab.browser.call
    shop.may_warn(*daily_work.STAGING_NOTES, "staging_uploads")
    configure, deploy, refresh = shop.commands("Make a staging copy", {"8081": "8083"})
    shop.run(configure)
    with app.trying_release() as version:
        shop.run(deploy)
    staging = app.at("https://staging.test")
    call(staging.store("trial"))
    order = call(app.add_record())
    records = shop.stored_records()

    assert "staging_report is paused" in shop.run(refresh)
    assert call(staging.about())["version"] == version
    copied = call(staging.stored_records())
    assert {*records, f"migration-{version}"} <= copied and "trial" not in copied
    assert call(staging.attachment(order)) == order
    assert not call(staging.broken_attachments())
    call(staging.store("second-trial"))
    assert shop.stored_records().isdisjoint({"second-trial", f"migration-{version}"})
    daily_work.delete_stack(shop, "staging")


def move_database_apart(shop: Project) -> None:
    """Afterwards the database's server has neither the uploads, nor the only manager."""
    lab = shop.lab
    state = lab.state()
    suitable = [s for s in lab.servers if lab.managers != [s] and s not in state.servers_of("shop_web")]
    if state.servers_of("shop_db")[0] not in suitable:
        shop.may_restart("db")
        shop.run(f"pyswarm volume move shop_data {suitable[0]}")
        until(lambda: lab.state().servers_of("shop_db") == suitable[:1], "shop_db has moved", DEADLINE)


def restore_lost_server(team: Team) -> None:
    """The database has no replica. Its server comes back only after the shop works without it."""
    in_projects(partial(_restore_on_other_server, team), ["shop"])(team)


def _restore_on_other_server(team: Team, shop: Project) -> None:
    app, lab = _app(shop), shop.lab
    _wait_for_log(shop, time.time())
    order = lab.browser.call(app.add_record())
    time.sleep(LONGEST_LOSS)  # so that only the log has writes that must survive
    (server,) = lab.state().servers_of("shop_db")
    team.may_restart_services_on(server)
    team.may_fail_any_request()
    lost_at = time.time()
    lab.cut_power(server)
    until(lambda: lab.state().node(server).status.state == NodeState.DOWN, f"{server} is Down", DEADLINE)

    _may_go_back(shop, to=lost_at - LONGEST_LOSS, times=2)
    shop.may_accept("writes-lost")  # the lost server cannot keep them
    shop.may_warn("could not bring back the later writes", "could not bring back the later writes")
    shop.run(f"{_restore_command(shop)} --accept writes-lost")
    assert server not in lab.state().servers_of("shop_db")
    assert lab.browser.call(app.attachment(order)) == order
    assert not lab.browser.call(app.broken_attachments())
    newest = max(at for record in shop.stored_records() if (at := app.acknowledged.get(record, 0)) < lost_at)
    print(f"The newest order that survived is from {lost_at - newest:.0f} s before the loss", flush=True)
    assert lost_at - newest <= LONGEST_LOSS

    order = lab.browser.call(app.add_record())
    lab.power_on(server)
    lab.wait_until_ready(server)
    assert order in shop.stored_records(), "the old server's data does not come back into use"


def _app(shop: Project) -> Shop:
    assert isinstance(shop.app, Shop)
    return shop.app


def _may_go_back(shop: Project, *, to: float, times: int = 1) -> None:
    shop.may_restart(*shop.app.own_services, times=times)
    shop.may_restart("db", "redis")
    shop.allowed.writes_lost_since = to


def _restore_command(shop: Project, at: float | None = None) -> str:
    names = {"10 minutes ago": format_time(at)} if at else {}
    _, _, to_time, to_newest, _ = shop.commands("Restoring a stack", names, "docs/guides/restore.md")
    return to_time if at else to_newest


def _wait_for_log(shop: Project, at: float) -> None:
    """After the setting, a move or a restore, the log needs a new base copy."""
    until(
        lambda: any(span.end >= at for span in shop.lab.log_ranges("shop")),
        "the log reaches the present",
        DEADLINE,
    )
