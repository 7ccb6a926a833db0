"""Compares the alarms of a routine with the outages that visitors saw. Does no I/O."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from tests.routines.visitors import Visit, longest_outage

LASTING = 120
"""Seconds after which an outage that nobody has planned must be reported."""
RESOLVED = "Resolved: "
_EVENT = re.compile(r"The manager on \S+ is back|Volume .+ failed over")
"""These report one moment, so nothing resolves them."""


@dataclass(frozen=True)
class Mail:
    at: float
    subject: str
    body: str = ""
    server: str = ""
    """The address from which it came."""


def unresolved(mails: Sequence[Mail]) -> list[str]:
    return list(_count_problems(mails) - _count_resolutions(mails))


def faults(
    mails: Sequence[Mail], visits: Mapping[str, Sequence[Visit]], *, is_accident: bool
) -> Iterator[str]:
    """Yield what is wrong with a routine's mails. `visits` has each app's writes, which need all of its services."""
    if not is_accident:
        yield from (f"false alarm: {mail.subject}" for mail in mails if not mail.subject.startswith(RESOLVED))
        return

    for subject, count in Counter(mail.subject for mail in mails).items():
        if count > 1:
            yield f"sent {count} times: {subject}"
    for subject in _count_resolutions(mails) - _count_problems(mails):
        yield f"resolved, but never reported: {subject}"
    for app, writes in visits.items():
        if longest_outage(writes) >= LASTING:
            yield from _faults_of_outage(mails, app, writes)


def _faults_of_outage(mails: Sequence[Mail], app: str, writes: Sequence[Visit]) -> Iterator[str]:
    related = [mail for mail in mails if f"{app}_" in mail.subject or re.search(r"server\d", mail.subject)]
    resolved_at = [mail.at for mail in related if mail.subject.startswith(RESOLVED)]
    if not related:
        yield f"nobody was told that {app} was down for {longest_outage(writes):.0f} s"
    elif resolved_at and any(visit.error and visit.started > max(resolved_at) for visit in writes):
        yield f"{app} was still down after the last Resolved"


def _count_problems(mails: Sequence[Mail]) -> Counter[str]:
    subjects = (mail.subject for mail in mails if not _EVENT.match(mail.subject))
    return Counter(subject for subject in subjects if not subject.startswith(RESOLVED))


def _count_resolutions(mails: Sequence[Mail]) -> Counter[str]:
    return Counter(mail.subject.removeprefix(RESOLVED) for mail in mails if mail.subject.startswith(RESOLVED))
