"""Gives each finding and mail to the failure that it is about. Does no I/O.

Only one thing is broken at a time. But "Resolved" comes half a minute after a repair, so meanwhile the next failure
may begin in another app."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

from tests.failures.evidence import Finding, Reading
from tests.failures.promises import Promise
from tests.routines.alarms import Mail
from tests.routines.shells import Team


@dataclass(frozen=True)
class Failure:
    name: str
    app: str | None
    """None if it hits a server, and so every app."""
    cause: Callable[[Team], AbstractContextManager[Promise]]
    """Causes the failure on entry, and repairs it on exit."""
    other_subjects: Sequence[str] = ()
    """The names of what else is reported, such as a server or a channel."""

    def is_about(self, title: str) -> bool:
        return self.app is None or any(subject in title for subject in (self.app, *self.other_subjects))

    def may_follow(self, earlier: Failure) -> bool:
        """Return whether this may begin before the earlier failure has cleared."""
        return self.app is not None and not any(map(earlier.is_about, (self.app, *self.other_subjects)))


@dataclass(eq=False)
class Trial:
    """One failure from its cause until it has cleared."""

    failure: Failure
    began_at: float
    readings: list[Reading] = field(default_factory=list)
    mails: list[Mail] = field(default_factory=list)
    strays: list[str] = field(default_factory=list)
    """What was reported meanwhile about something that nobody has broken."""


def assign(trials: Sequence[Trial], reading: Reading, mails: Sequence[Mail]) -> None:
    """Add a reading and new mails to the open trials, of which the newest is last."""
    for trial in trials:
        own = [finding for finding in reading.findings if trial.failure.is_about(_title(finding))]
        trial.readings.append(Reading(reading.at, own))
        trial.mails += [mail for mail in mails if trial.failure.is_about(mail.subject)]

    titles = {_title(finding): f"status showed {finding}" for finding in reading.findings}
    titles |= {mail.subject: f"the channel got {mail.subject}" for mail in mails}
    for title, text in titles.items():
        if not any(trial.failure.is_about(title) for trial in trials) and text not in trials[-1].strays:
            trials[-1].strays.append(text)


def _title(finding: Finding) -> str:
    return finding.stack or finding.about
