"""Compares the three views of a failure with each other, and with its promise. Does no I/O."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.failures.evidence import Evidence, Reading, fail_at
from tests.failures.promises import MINUTE, REQUESTS_FAIL, Effect, Promise
from tests.routines import alarms
from tests.routines.alarms import RESOLVED, Mail

_SHORTEST_FAILURE = 5
"""Seconds for which visitors must try a site before its repair, however early the failure is reported."""
_OVERTIME = 20
"""Seconds for which a late report is still awaited, so that the table has its time."""
_SITE_IS_DOWN = re.compile(rf"_(web|wordpress)\b.*(\bdown\b|\bfailing:|{REQUESTS_FAIL})", re.DOTALL)
_FAILED_DEPLOY = re.compile(r"revision \d+ failed")
"""This reports one moment, so nothing resolves it."""


@dataclass(frozen=True)
class Verdict:
    """The times are seconds, or None for what has not happened."""

    effect: Effect
    until_status: float | None
    until_channel: float | None
    cause: str | None
    until_clear: float | None
    """From the start of the repair until all three views were well."""
    faults: Sequence[str]


def judge(promise: Promise, evidence: Evidence) -> Verdict:
    checks = (_visitor_faults, _reporting_faults, _disagreements, _wrong_reports, _clearing_faults)
    reading = _reading_with_cause(promise, evidence)
    return Verdict(
        effect=_effect(evidence),
        until_status=_until_status(promise, evidence),
        until_channel=_until_channel(promise, evidence),
        cause=reading and ", ".join(_search(cause, _text(reading))[0] for cause in promise.status),
        until_clear=_until_clear(evidence),
        faults=[fault for check in checks for fault in check(promise, evidence)],
    )


def may_repair(promise: Promise, evidence: Evidence) -> bool:
    """Return whether a failure has lasted long enough to be judged, if it is repaired at `repaired_at`."""
    lasted = evidence.repaired_at - evidence.caused_at
    if promise.is_silence:
        return lasted >= MINUTE
    is_status_right = _reading_with_cause(promise, evidence) and not list(_disagreements(promise, evidence))
    is_told = promise.is_told_after_repair or _told_at(promise, evidence) is not None
    if is_status_right and is_told and not list(_visitor_faults(promise, evidence)):
        return lasted >= _SHORTEST_FAILURE
    return lasted >= promise.channel_seconds + _OVERTIME


def is_clear(promise: Promise, evidence: Evidence) -> bool:
    """Return whether nothing more is awaited after the repair."""
    awaits_mail = promise.is_told_after_repair and _told_at(promise, evidence) is None
    return not awaits_mail and not list(_clearing_faults(promise, evidence))


# ---------------------------------------------------------------------------------------------- faults


def _visitor_faults(promise: Promise, evidence: Evidence) -> Iterator[str]:
    if promise.effect == Effect.SERVED:
        # A release's first tasks may fail some requests before the deploy gives up.
        failed = [visit for visit in evidence.failed_visits() if visit.started > evidence.caused_at]
        if failed:
            yield f"{len(failed)} requests failed, first with {failed[0].error}"
    elif promise.effect not in (Effect.DISTURBED, _effect(evidence)):
        yield f"visitors got `{_effect(evidence)}` instead of `{promise.effect}`"


def _reporting_faults(promise: Promise, evidence: Evidence) -> Iterator[str]:
    if promise.is_silence:
        return
    last_readings = evidence.readings_before_repair()[-1:]
    shown = [str(finding) for reading in last_readings for finding in reading.findings]
    sent = [mail.subject for mail in _alarms(evidence)]
    for view, seconds, limit, causes, said in (
        ("status", _until_status(promise, evidence), MINUTE, promise.status, shown),
        ("the channel", _until_channel(promise, evidence), promise.channel_seconds, promise.channel, sent),
    ):
        if seconds is None:
            yield f"{view} did not name {list(causes)}, but had {said or 'nothing'}"
        elif seconds > limit:
            yield f"{view} named the cause after {seconds:.0f} s, instead of {limit:.0f} s"


def _disagreements(promise: Promise, evidence: Evidence) -> Iterator[str]:
    """Yield where `status` or the channel contradicts the visitors about whether a site works."""
    readings = evidence.readings_before_repair()
    if readings and not promise.is_told_after_repair:  # without a manager, `status` knows no stack
        for app in evidence.apps_down():
            if not any(finding.stack == app for finding in readings[-1].findings):
                yield f"{app} was down, but status showed it as healthy"

    if not evidence.failed_visits():
        for text in filter(_SITE_IS_DOWN.search, _reports(evidence)):
            yield f"every request was served, but {text}"

    if _effect(evidence) in (Effect.DOWN, Effect.NO_WRITES):
        reported = {mail.subject for mail in _alarms(evidence)}
        for mail in evidence.mails:
            is_resolution = mail.subject.startswith(RESOLVED)
            if (
                is_resolution
                and mail.subject.removeprefix(RESOLVED) in reported
                and mail.at < evidence.repaired_at
            ):
                yield f"requests still failed after `{mail.subject}`"


def _wrong_reports(promise: Promise, evidence: Evidence) -> Iterator[str]:
    for text in _reports(evidence):
        if promise.is_silence:
            yield f"false alarm: {text}"
        elif any(_search(wrong, text) for wrong in promise.never):
            yield f"wrong cause: {text}"
    for subject, count in Counter(mail.subject for mail in _alarms(evidence)).items():
        if count > 1:
            yield f"sent {count} times: {subject}"


def _clearing_faults(promise: Promise, evidence: Evidence) -> Iterator[str]:
    if not evidence.is_served_again():
        yield "requests still fail after the repair"
    if not evidence.readings or evidence.readings[-1].at <= evidence.repaired_at:
        yield "status was not read after the repair"
    else:
        yield from (f"status still shows {finding}" for finding in evidence.readings[-1].findings)

    about_problems = [mail for mail in evidence.mails if not _FAILED_DEPLOY.search(mail.subject)]
    yield from (f"never resolved: {subject}" for subject in alarms.unresolved(about_problems))
    # If only a failed deploy has told of the outage, no alarm is open, and yet its end must be sent.
    findings = (finding for reading in evidence.readings_before_repair() for finding in reading.findings)
    was_down = evidence.apps_down() or any(finding.text.startswith("down:") for finding in findings)
    is_end_due = was_down and _alarms(evidence) and not promise.is_told_after_repair
    if is_end_due and not any(mail.subject.startswith(RESOLVED) for mail in evidence.mails):
        yield "the channel was not told that the outage has ended"


# ---------------------------------------------------------------------------------------------- measurements


def _effect(evidence: Evidence) -> Effect:
    if evidence.apps_down():
        return Effect.DOWN
    if any(fail_at(visits.writes, evidence.repaired_at) for visits in evidence.visits.values()):
        return Effect.NO_WRITES
    return Effect.DISTURBED if evidence.failed_visits() else Effect.SERVED


def _began_at(evidence: Evidence) -> float:
    """Return when the failure began. An outage may begin before the command that causes it has ended."""
    if _effect(evidence) not in (Effect.DOWN, Effect.NO_WRITES):
        return evidence.caused_at
    return min(evidence.caused_at, *(visit.started for visit in evidence.failed_visits()))


def _until_status(promise: Promise, evidence: Evidence) -> float | None:
    reading = _reading_with_cause(promise, evidence)
    return None if reading is None else max(0.0, reading.at - _began_at(evidence))


def _until_channel(promise: Promise, evidence: Evidence) -> float | None:
    told_at = _told_at(promise, evidence)
    start = evidence.repaired_at if promise.is_told_after_repair else _began_at(evidence)
    return None if told_at is None else max(0.0, told_at - start)


def _until_clear(evidence: Evidence) -> float | None:
    if not evidence.readings or evidence.readings[-1].findings or not evidence.is_served_again():
        return None
    last_finding = max((reading.at for reading in evidence.readings if reading.findings), default=0)
    moments = (
        evidence.repaired_at,
        min(reading.at for reading in evidence.readings if reading.at > last_finding),
        *(visit.started for visit in evidence.failed_visits()),
        *(mail.at for mail in evidence.mails),
    )
    return max(moments) - evidence.repaired_at


def _reading_with_cause(promise: Promise, evidence: Evidence) -> Reading | None:
    for reading in evidence.readings_before_repair():
        if promise.status and all(_search(cause, _text(reading)) for cause in promise.status):
            return reading
    return None


def _told_at(promise: Promise, evidence: Evidence) -> float | None:
    """Return when the channel had been told all causes."""
    untold = list(promise.channel)
    for mail in _alarms(evidence):
        untold = [cause for cause in untold if not _search(cause, f"{mail.subject}\n{mail.body}")]
        if promise.channel and not untold:
            return mail.at
    return None


def _alarms(evidence: Evidence) -> list[Mail]:
    return [mail for mail in evidence.mails if not mail.subject.startswith(RESOLVED)]


def _reports(evidence: Evidence) -> list[str]:
    """Return each different thing that `status` or the channel has said."""
    shown = (f"status showed {finding}" for reading in evidence.readings for finding in reading.findings)
    sent = (f"the channel got {mail.subject}\n{mail.body}".strip() for mail in _alarms(evidence))
    return list(dict.fromkeys((*shown, *sent)))


def _text(reading: Reading) -> str:
    return "\n".join(map(str, reading.findings))


def _search(pattern: str, text: str) -> re.Match[str] | None:
    return re.search(pattern, text, re.IGNORECASE)
