"""Routines on a closed copy of the shop. No request may fail, no mail may leave the copy, and nothing may stay."""

import math
import re
import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager

from pyswarm.rules.backups.times import format_time
from tests.e2e.cluster import until
from tests.routines import aftermath, daily_work, leftovers, mailbox, manual
from tests.routines.lab import DEADLINE
from tests.routines.releases import RELEASES_GUIDE
from tests.routines.shells import Project
from tests.routines.shop_features import shop_of
from tests.routines.visitors import FAILURES

_GUIDE = "docs/guides/staging.md"
_ANONYMIZE = """\
from django.core.management import BaseCommand
from django.db import connection

class Command(BaseCommand):
    def handle(self, **options):
        connection.cursor().execute("UPDATE shop_order SET name = 'anonymous-' || id")
"""
_NEWSLETTER = (
    f"printf 'Subject: newsletter\\r\\n\\r\\n' | curl -sS smtp://{mailbox.ADDRESS}:{mailbox.PORT}"
    f" --mail-from shop@shop.test --mail-rcpt news{mailbox.CUSTOMERS} --upload-file -"
)


def bring_back_rows(shop: Project) -> None:
    """The rows come from a copy of the database alone. A copy of the whole shop then shows that its past starts."""
    app, call = shop_of(shop), shop.lab.browser.call
    shop.allowed.no_request_fails = True
    lost, cancelled = {f"lost-{number}" for number in range(20)}, call(app.add_record())
    for order in lost:
        call(app.store(order))
    waiting = _await_waiting_reminders(shop)
    second = math.ceil(time.time())
    time.sleep(second - time.time())
    _query(shop, "shop", "DELETE FROM shop_order WHERE name LIKE 'lost-%'")
    call(app.delete(cancelled))
    later = call(app.add_record())
    assert lost.isdisjoint(shop.stored_records())

    names = {
        "14:30": shlex.quote(format_time(second)),
        "-U shop": "-U postgres",
        "orders": "shop_order",
        "customer <> 42": "name not like $$lost-%$$",
    }
    copy, select, insert, remove, *_ = shop.commands("A temporary copy", names, _GUIDE)
    with aftermath.expecting_no_mail_from_copies(shop), leftovers.expecting_none(shop, "probe"):
        shop.run(copy)
        assert _running_services(shop, "probe") == {"db"}
        shop.run(select)
        assert "ERROR" not in shop.run(insert)
        shop.run(remove)
        orders = shop.stored_records()
        assert {*lost, later} <= orders and cancelled not in orders
        assert all(call(app.attachment(order)) == order for order in lost)

        shop.run(copy.replace(" --only db", ""))
        orders = _orders_in(shop, "probe")
        assert {*lost, cancelled} <= orders and later not in orders
        _try_to_send(shop, "probe", waiting)
        shop.run(remove)


def rehearse_migration(shop: Project) -> None:
    """A new constraint suits a table without orders, which has only the migrations' own rows. The mended migration
    also mails the customers."""
    app = shop_of(shop)
    shop.allowed.no_request_fails = True
    shop.may_warn("report is left out")
    (rehearse,) = manual.prompted_commands("Trying a release first", RELEASES_GUIDE)
    old_version, before = shop.about()["version"], shop.lab.state()

    with aftermath.expecting_no_mail_from_copies(shop):
        with app.trying_release(also="ALTER TABLE shop_order ADD CHECK (name ~ $$^migration-$$)") as version:
            _deploy_staging(shop)
            assert f"migration-{version}" in _orders_in(shop, "staging")
            daily_work.delete_stack(shop, "staging")
            with leftovers.expecting_none(shop, "shop--rehearsal"):
                output = shop.attempt(rehearse)
        assert output.code == 1 and "is violated by some row" in output.text, "the cause is shown"
        after = shop.lab.state()
        assert shop.about()["version"] == old_version
        assert after.newest_revision("shop").number == before.newest_revision("shop").number
        for service in ("shop_web", "shop_worker", "shop_mailer"):
            assert {task.id for task in after.running(service)} == {
                task.id for task in before.running(service)
            }

        shop.may_restart(*app.own_services)
        version = app.prepare_migration(also="ALTER TABLE shop_order ADD email text", shell=_NEWSLETTER)
        _await_waiting_reminders(shop)
        with leftovers.expecting_none(shop, "shop--rehearsal"):
            assert re.search(r"migrated the data in [\d.]+ s", shop.run(rehearse))
        assert shop.about()["version"] == version and f"migration-{version}" in shop.stored_records()
        assert len(shop.lab.mailboxes.take("news")) == 1, "only production's migration reaches the customers"


def refresh_with_scrub(shop: Project) -> None:
    """The scrub is misspelt at first. It leaves the queue alone, so only the closed network stops the reminders."""
    app, mailboxes = shop_of(shop), shop.lab.mailboxes
    shop.allowed.no_request_fails = True
    setting = manual.setting("Scrubbing the data", _GUIDE)["services"]["web"]["x-pyswarm"]
    app.write("app/shop/management/commands/anonymize.py", _ANONYMIZE)
    _, deploy, refresh = shop.commands("Make a staging copy")
    mailboxes.take("staging")

    with leftovers.expecting_none(shop, "staging"):
        with aftermath.expecting_no_mail_from_copies(shop):
            with _trying_setting(shop, setting | {"scrub": "python manage.py anonymise"}):
                _deploy_staging(shop)
            output = shop.attempt(refresh)
            assert output.code == 1 and "Unknown command" in output.text, "the cause is shown"
            assert _running_services(shop, "staging") <= {"db", "redis"}
            with _trying_setting(shop, setting):
                shop.may_warn("job staging_report stays paused")
                shop.run(deploy)
            _check_scrubbed(shop)

            waiting = _await_waiting_reminders(shop)
            shop.may_warn(*daily_work.REFRESH_NOTES)
            shop.run(refresh)
            _check_scrubbed(shop)
            assert "closed" in shop.run("pyswarm status staging")
            for url in ("https://staging.test/orders", "http://staging.test:8083/orders"):
                assert not _is_served(shop, url), f"{url} is public"
            _try_to_send(shop, "staging", waiting)

        shop.run("pyswarm stack open staging")
        until(
            lambda: waiting <= {mail.subject for mail in mailboxes.read("staging")},
            "the opened copy sends the same reminders",
            DEADLINE,
        )
        assert _is_served(shop, "https://staging.test/orders")
        daily_work.delete_stack(shop, "staging")
        shop.run("pyswarm volume purge --force --stack staging")  # or the removal could be undone for a week
    shop.run("rm app/shop/management/commands/anonymize.py")


def _deploy_staging(shop: Project) -> None:
    shop.may_warn(*daily_work.STAGING_NOTES, "staging_uploads")
    configure, deploy, _ = shop.commands("Make a staging copy", {"8081": "8083"})
    shop.run(configure)
    shop.run(deploy)


@contextmanager
def _trying_setting(shop: Project, setting: dict) -> Iterator[None]:
    with shop.app.editing() as file:
        usual = file["services"]["web"]["x-pyswarm"]
        file["services"]["web"]["x-pyswarm"] = usual | setting
    yield
    with shop.app.editing() as file:
        file["services"]["web"]["x-pyswarm"] = usual


def _check_scrubbed(shop: Project) -> None:
    assert _running_services(shop, "staging") == _running_services(shop, "shop")
    orders = _orders_in(shop, "staging")
    assert orders and all(order.startswith("anonymous-") for order in orders)
    assert not any(order.startswith("anonymous-") for order in shop.stored_records())


def _await_waiting_reminders(shop: Project) -> set[str]:
    """Return some of production's reminders that are not due today."""
    command = (
        f"pyswarm exec shop_redis redis-cli zrangebyscore reminders {time.time() + 3600:.0f} +inf limit 0 5"
    )
    return set(until(lambda: shop.run(command).split(), "reminders wait", DEADLINE))


def _try_to_send(shop: Project, copy: str, reminders: set[str]) -> None:
    """Make these reminders due in the copy, and wait until its mailer has tried each."""
    due = " ".join(f"0 {name}" for name in reminders)
    changed = shop.run(f"pyswarm exec {copy}_redis redis-cli zadd reminders xx ch {due}")
    assert int(changed) == len(reminders), "the copy's queue has production's reminders"

    def has_tried() -> bool:
        log = shop.lab.laptop.attempt_silently(f"pyswarm logs {copy}_mailer").text
        sent = {mail.subject for mail in shop.lab.mailboxes.to_customers}
        return reminders <= sent.union(re.findall(r"cannot send (\S+):", log))

    until(has_tried, f"{copy} tries to send the reminders", DEADLINE)


def _is_served(shop: Project, url: str) -> bool:
    browser = shop.lab.browser
    try:
        return '"orders"' in browser.call(browser.fetch(url))
    except FAILURES:
        return False


def _running_services(shop: Project, stack: str) -> set[str]:
    state = shop.lab.state()
    names = (service.spec.name for service in state.lasting_services() if state.running(service.spec.name))
    return {name.removeprefix(f"{stack}_") for name in names if name.startswith(f"{stack}_")}


def _orders_in(shop: Project, stack: str) -> set[str]:
    return set(_query(shop, stack, "SELECT string_agg(name, ' ') FROM shop_order").split())


def _query(shop: Project, stack: str, statement: str) -> str:
    return shop.run(f"pyswarm exec {stack}_db psql -U postgres -Atc {shlex.quote(statement)}")
