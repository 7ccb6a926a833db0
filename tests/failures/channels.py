"""A channel that breaks just when it is needed."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from tests.e2e.cluster import until
from tests.failures.databases import refusing_writes
from tests.failures.promises import MINUTE, Promise
from tests.routines.shells import Team

PAGER = "pager"


@contextmanager
def close_mailbox(team: Team) -> Iterator[Promise]:
    """The mail server refuses the pager's alarm. The other channel must hear of that, and the pager of the outage."""
    mailboxes = team.lab.mailboxes
    team.run(f"pyswarm notification add --on service {PAGER} '{mailboxes.url(PAGER)}'")
    mailboxes.closed.add(PAGER)
    with refusing_writes(team.project("chat")) as outage:
        yield replace(outage, status=(*outage.status, PAGER), channel=(*outage.channel, PAGER))
        mailboxes.closed.remove(PAGER)
        team.run(f"pyswarm notification test {PAGER}")
        try:
            until(
                lambda: any("chat_web" in mail.subject for mail in mailboxes.read(PAGER)),
                "the repaired channel gets the alarm that it has missed",
                MINUTE,
            )
        except AssertionError as error:
            team.failed_steps.append(str(error))
