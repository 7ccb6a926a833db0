"""Routines that return the shop's code, rows, files and jobs to an earlier time, each with one command."""

import math
import re
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from pyswarm.objects import NodeState
from pyswarm.rules.backups.times import format_time
from tests.e2e.cluster import until
from tests.e2e.ssh_site import address_of
from tests.routines import aftermath, daily_work, registry
from tests.routines.alarms import Mail
from tests.routines.lab import DEADLINE
from tests.routines.ledger import gaps_in, queue_time
from tests.routines.playing import in_projects
from tests.routines.shells import Project, Team
from tests.routines.shop_features import shop_of

LONGEST_LOSS = 60
"""Seconds of writes that a lost server may take with it."""
_GUIDE = "docs/guides/restore.md"


def restore_file(shop: Project) -> None:
    """The newest backup is from after the deletion, so the first attempt names the one that has the file."""
    app, call = shop_of(shop), shop.lab.browser.call
    order = call(app.add_record())
    describe = f"pyswarm exec web stat -c '%U %a %Y' /uploads/{order}"
    before = shop.run(describe)
    shop.run("pyswarm volume backup uploads")
    shop.run(f"pyswarm exec web rm /uploads/{order}")
    shop.run("pyswarm volume backup uploads")
    assert order in call(app.broken_attachments())

    names = {"shop_data": "shop_uploads", "uploads/logo.png": order}
    put_back = _command(shop, "Using a volume's backups", "--path", names)
    refusal = shop.attempt(put_back)
    assert refusal.code == 6
    (snapshot,) = re.findall(r"--snapshot \w+", refusal.text)
    assert order in shop.run(f"pyswarm volume files {snapshot} shop_uploads {order}")
    aftermath.restore(shop, f"{put_back} {snapshot}")
    assert call(app.attachment(order)) == order
    assert shop.run(describe) == before


def restore_backup_and_undo(shop: Project) -> None:
    """All volumes return to a backup, and then to what that restore replaced."""
    app, call = shop_of(shop), shop.lab.browser.call
    deleted = call(app.add_record())
    _may_go_back(shop, to=time.time(), times=2)
    shop.may_restart("db", "redis", times=2)
    shop.run("pyswarm backup --now")
    listing = shop.run(_command(shop, "Restoring a stack", "stack backups"))
    backup_time = max(re.findall(r"^(\S+ \S+ UTC) +backup", listing, re.MULTILINE))
    call(app.delete(deleted))
    later = call(app.add_record())

    output = aftermath.restore(shop, _restore_command(shop, backup_time))
    assert queue_time(output) and not gaps_in(output)
    assert call(app.attachment(deleted)) == deleted
    assert later not in shop.stored_records()

    shop.may_warn("step shop_migrate is skipped")
    output = aftermath.restore(shop, _command(shop, "Restoring a stack", "--undo"))
    assert not gaps_in(output)
    assert call(app.attachment(later)) == later
    assert deleted not in shop.stored_records()


def save_log(shop: Project) -> None:
    shop.may_warn("on the manager's own disk")
    turn_on, _ = shop.commands("PostgreSQL to the second", _destination(shop), "docs/guides/backups.md")
    shop.run(turn_on)
    _wait_for_log(shop, time.time())


def undo_delete(shop: Project) -> None:
    """The restore begins as soon as the mistake is seen. Only the order `saved` is older than a backup."""
    app, call = shop_of(shop), shop.lab.browser.call
    saved = call(app.add_record())
    shop.run("pyswarm backup --now")
    _wait_for_log(shop, time.time())
    order, unsaved = call(app.add_record()), call(app.add_record())
    second = math.ceil(time.time())
    time.sleep(second - time.time())
    call(app.delete(saved))
    call(app.delete(unsaved))
    shop.run("pyswarm exec db psql -U postgres -c 'DELETE FROM shop_order'")
    assert order not in shop.stored_records()
    later = call(app.add_record())

    _may_go_back(shop, to=second)
    output = aftermath.restore(shop, _restore_command(shop, format_time(second)))
    assert f"shop is restored to {format_time(second)}" in output
    assert queue_time(output) is None, "the intact queue stays"
    assert call(app.attachment(order)) == order
    assert call(app.attachment(saved)) == saved
    assert unsaved in call(app.broken_attachments()), "the plan's gap is put to the test"
    assert later not in shop.stored_records()


def undo_release(shop: Project) -> None:
    """The release's migration deletes all orders with their files, and succeeds."""
    app, call = shop_of(shop), shop.lab.browser.call
    old_version, order = shop.about()["version"], call(app.add_record())
    _may_go_back(shop, to=time.time(), times=2)
    with app.trying_release(also="DELETE FROM shop_order", shell="rm /uploads/*") as version:
        assert "pyswarm stack rollback --with-data shop" in shop.deploy()
    assert shop.about()["version"] == version and order not in shop.stored_records()

    aftermath.restore(shop, "pyswarm stack rollback --with-data shop")
    assert shop.about()["version"] == old_version
    assert call(app.attachment(order)) == order
    assert f"migration-{version}" not in shop.stored_records()


def refresh_staging(shop: Project) -> None:
    """Staging has a newer release, whose migration must run on the copy, and a password and mailbox of its own."""
    app, call = shop_of(shop), shop.lab.browser.call
    shop.may_warn(*daily_work.STAGING_NOTES, "staging_uploads")
    configure, deploy, refresh = shop.commands("Make a staging copy", {"8081": "8083"})
    shop.run(configure)
    with app.trying_release() as version:
        shop.run(deploy)
    call(call(app.at("https://staging.test")).store("trial"))
    order = call(app.add_record())
    records = shop.stored_records()

    output, span = aftermath.run_timed(shop, refresh)
    assert "Pauses staging_report" in output and "staging will be closed" in output
    shop.run("pyswarm service pause staging_report")
    shop.run("pyswarm stack open staging")
    assert "is replaced by a copy of shop_redis:/data" in output, "an anonymous volume is matched by its path"
    staging = call(app.at("https://staging.test"))
    staging.ledger.note_plan(output, span)
    assert call(staging.about())["version"] == version
    copied = call(staging.stored_records())
    assert {*records, f"migration-{version}"} - app.ledger.deletions.keys() <= copied
    assert "trial" not in copied
    assert call(staging.attachment(order)) == order
    aftermath.check_copy(shop, staging, partial(shop.lab.mailboxes.read, "staging"), span)
    call(staging.store("second-trial"))
    assert shop.stored_records().isdisjoint({"second-trial", f"migration-{version}"})
    daily_work.delete_stack(shop, "staging")


def restore_removed_stack(team: Team) -> None:
    team.is_accident = True
    in_projects(_remove_and_restore, ["shop"])(team)


def _remove_and_restore(shop: Project) -> None:
    """No acknowledged order, file or job may be missing."""
    shop.allowed.any_request_fails = True
    shop.may_restart("db", "redis", *shop.app.own_services)
    shop.may_warn("several tasks can write to volume shop_uploads")
    shop.follow("Delete an app and its data", {"staging": "shop"})
    output = aftermath.restore(shop, _restore_command(shop))
    assert queue_time(output) is None and not gaps_in(output)


def move_database_apart(shop: Project) -> None:
    """Afterwards the database's server has neither the uploads, nor the queue, nor the only manager."""
    lab = shop.lab
    state = lab.state()
    with_uploads = state.servers_of("shop_web")[0]
    suitable = [server for server in lab.servers if lab.managers != [server] and server != with_uploads]
    (server,) = state.servers_of("shop_db")
    if server not in suitable:
        server = suitable[0]
        _move(shop, "db", "shop_data", server)
    if state.servers_of("shop_redis") == [server]:
        _move(shop, "redis", "shop_redis:/data", with_uploads)


def _move(shop: Project, service: str, volume: str, server: str) -> None:
    shop.may_restart(service)
    shop.run(f"pyswarm volume move {volume} {server}")
    until(
        lambda: shop.lab.state().servers_of(f"shop_{service}") == [server], f"{service} has moved", DEADLINE
    )


def restore_lost_server(team: Team) -> None:
    """The database has no replica. Its server comes back only after the shop works without it."""
    in_projects(partial(_restore_on_other_server, team), ["shop"])(team)


def _restore_on_other_server(team: Team, shop: Project) -> None:
    app, lab = shop_of(shop), shop.lab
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
    output = aftermath.restore(shop, f"{_restore_command(shop)} --accept writes-lost")
    assert queue_time(output) is None, "the intact queue stays"
    assert server not in lab.state().servers_of("shop_db")
    assert lab.browser.call(app.attachment(order)) == order
    newest = max(at for record in shop.stored_records() if (at := app.acknowledged.get(record, 0)) < lost_at)
    print(f"The newest order that survived is from {lost_at - newest:.0f} s before the loss", flush=True)
    assert lost_at - newest <= LONGEST_LOSS

    order = lab.browser.call(app.add_record())
    lab.power_on(server)
    lab.wait_until_ready(server)
    assert order in shop.stored_records(), "the old server's data does not come back into use"


def rehearse_on_new_machine(shop: Project) -> None:
    """The copy has production's settings, so only the sender's address tells its reminders apart."""
    app, lab, call = shop_of(shop), shop.lab, shop.lab.browser.call
    server, address = _prepare_spare_machine(shop)
    order = call(app.add_record())
    _, span = aftermath.run_timed(shop, "pyswarm backup --now")
    later = call(app.add_record())
    _wait_for_log(shop, time.time())

    shop.may_warn("this cluster is a restored copy")
    restore = _command(shop, "Restoring on a new machine", "--from", _destination(shop, secret="restic.env"))
    with ThreadPoolExecutor() as pool:
        command = pool.submit(
            shop.run, f"ssh root@{server} {restore.removesuffix(' --take-over')} --stack shop"
        )
        use_mirror = f"ssh root@{server} pyswarm node update --registry-mirror-add {registry.URL} {server}"
        until(  # the lab has no Docker Hub
            lambda: command.done() or lab.laptop.attempt_silently(use_mirror).code == 0,
            f"{server} is a manager",
            DEADLINE,
        )
        output = command.result()

    copy = call(app.at(f"http://{address}:{app.published_port}"))
    copy.ledger.lost_uploads += gaps_in(output)
    assert call(copy.attachment(order)) == order
    assert later in call(copy.stored_records()), "the log is replayed"

    def read_mails() -> list[Mail]:
        return [mail for mail in lab.mailboxes.read("shop") if mail.server == address]

    on_server = f"ssh root@{server} pyswarm"
    until(lambda: "cannot send" in shop.run(f"{on_server} logs shop_mailer"), "a reminder is due", DEADLINE)
    assert not read_mails(), "a restored cluster is closed"
    shop.run(f"{on_server} stack open shop")
    aftermath.check_copy(shop, copy, read_mails, span)
    lab.cut_power(server)


def _prepare_spare_machine(shop: Project) -> tuple[str, str]:
    """Return the name and address of a new machine that has pyswarm and `restic.env`, but is in no cluster."""
    site = shop.lab.site
    site.add_server()
    server = f"server{len(site.servers)}"
    context = shop.run("pyswarm context show").strip()
    # The other projects are idle meanwhile, so the context may change.
    shop.follow("Set up a server", {"server1": server})
    shop.run(f"pyswarm context use {context}")
    shop.run(f"ssh root@{server} pyswarm leave --force --purge")
    shop.run(f"ssh root@{server} 'cat > restic.env' < ~/restic.env")
    return server, address_of(len(site.servers))


def _destination(shop: Project, secret: str = "~/restic.env") -> dict[str, str]:
    return {"s3:https://s3.example.com/backups": str(shop.lab.site.share), "restic.env": secret}


def _may_go_back(shop: Project, *, to: float, times: int = 1) -> None:
    shop.may_restart(*shop.app.own_services, times=times)
    shop.may_restart(
        "db", "redis"
    )  # also if its data stays, since nothing in its image names a server's version
    shop.allowed.writes_lost_since = to


def _command(shop: Project, heading: str, part: str, names: Mapping[str, str] = {}) -> str:
    """Return the one command in a section of the guide that has this part."""
    (command,) = (line for line in shop.commands(heading, names, _GUIDE) if part in line)
    return command


def _restore_command(shop: Project, at: str | None = None) -> str:
    if at:
        return _command(shop, "Restoring a stack", at, {"10 minutes ago": at})
    commands = shop.commands("Restoring a stack", page=_GUIDE)
    (plain,) = (line for line in commands if line.endswith("restore shop"))
    return plain


def _wait_for_log(shop: Project, at: float) -> None:
    """After the setting, a move or a restore, the log needs a new base copy."""
    until(
        lambda: any(span.end >= at for span in shop.lab.log_ranges("shop")),
        "the log reaches the present",
        DEADLINE,
    )
