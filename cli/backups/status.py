"""Formats the protection of the state, volumes and images for `backup --status` and `doctor`."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from cli.app import current_app
from cli.output.results import Listing, Result, Unhealthy, listing
from cli.output.table import Layout, formatted, row
from cli.output.wrap import paragraph
from pyswarm.diagnosis.backup_protection import Protection, Status
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Row
from pyswarm.objects import Finding
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.plumbing.clock import rfc3339

LAYOUT = Layout(
    columns=("Kind", "Name", "Status", "BackedUp", "Verified"),
    others=("BackedUpAt", "VerifiedAt", "Destination", "Detail", "Problem"),
)
MAX_NAMED = 10


def table(entries: Sequence[Protection], now: float) -> str:
    return formatted(_list_rows(entries, now), LAYOUT)


def _list_rows(entries: Sequence[Protection], now: float, format: str = "") -> list[Row]:
    def age(time: float) -> str:
        return human.ago(time, now) if time else "-"

    def timestamp(time: float) -> str:
        return f"{rfc3339(time)[:19]}Z" if time else ""

    return [
        row(
            Kind=entry.kind,
            Name=entry.name if format else _short_name(entry),
            Status=entry.status.value,
            BackedUp=age(entry.backed_up_at),
            BackedUpAt=timestamp(entry.backed_up_at),
            Verified=age(entry.verified_at),
            VerifiedAt=timestamp(entry.verified_at),
            Destination=entry.destination,
            Detail=entry.detail,
            Problem=entry.is_lacking,
        )
        for entry in entries
    ]


def show(format: str) -> Result[Listing]:
    """Run `backup --status`, which fails if the backups lack anything that was not opted out."""
    app = current_app()
    entries = app.run(lambda client: fetch_protection(client, app.now()))
    result = listing(_list_rows(entries, app.now(), format), LAYOUT, format)
    return replace(
        result,
        text="\n".join(_report(entries, app.now())) + "\n" if format in ("", "table") else result.text,
        advice=[entry.remedy for entry in entries],
        error=Unhealthy() if any(entry.is_lacking for entry in entries) else None,
    )


def _report(entries: Sequence[Protection], now: float) -> Iterator[str]:
    """Yield the table, the destination, and each cause and remedy."""
    yield table(entries, now)
    yield from (
        f"Destination: {entry.destination}"
        for entry in entries
        if entry.kind == "state" and entry.destination
    )
    for entry in entries:
        if entry.detail:
            yield paragraph(_cause(entry), "", "  ")
        if entry.is_problem and entry.remedy:
            yield paragraph(entry.remedy, "  > ", "    ")
    yield from _advice(entries)


def overview(entries: Sequence[Protection], now: float) -> Iterator[str]:
    """Yield the notes of `doctor`: the table, or only a reminder if the cluster has no backup settings."""
    if any(entry.destination for entry in entries):
        yield table(entries, now).rstrip("\n")
    else:
        others = _unprotected(entries, "volume", "volumes") + _unprotected(entries, "bind", "bind mounts")
        yield paragraph(
            f"Note: the cluster's state is not protected by a backup destination{others}.", "", ""
        )
    yield from _advice(entries)


def _unprotected(entries: Sequence[Protection], kind: str, plural: str) -> str:
    names = [
        _short_name(entry) for entry in entries if entry.kind == kind and entry.status == Status.UNPROTECTED
    ]
    return f", nor are these {plural}: {human.list_first(names, MAX_NAMED)}" if names else ""


def findings(entries: Sequence[Protection]) -> Sequence[Finding]:
    return [
        Finding(check=f"{entry.kind} {_short_name(entry)}", text=entry.detail, remedy=entry.remedy)
        for entry in entries
        if entry.is_problem
    ]


def _advice(entries: Sequence[Protection]) -> Iterator[str]:
    for remedy in dict.fromkeys(entry.remedy for entry in entries if entry.remedy and not entry.is_problem):
        yield paragraph(f"{remedy}.", "", "")


def _cause(entry: Protection) -> str:
    return f"{entry.kind} {_short_name(entry)}: {entry.detail}"


def _short_name(entry: Protection) -> str:
    """Return a volume's alias, or the name with an image's digest shortened."""
    name, marker, digest = entry.name.partition("@sha256:")
    return f"{name}@{digest[:12]}" if marker else entry.alias or name
