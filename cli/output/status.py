"""Renders stack summaries as the screens of `pyswarm status` and as columns of lists."""

import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import zip_longest

import click

from cli.output.wrap import paragraph
from pyswarm.diagnosis.health import Level
from pyswarm.diagnosis.stacks import PreviewSummary, Problem, ServiceSummary, StackSummary
from pyswarm.docker import human
from pyswarm.remote.overview import Overview
from pyswarm.rules.services.schedule_summary import ScheduleSummary

_COLORS: Mapping[Level, str] = {
    "healthy": "green",
    "converging": "cyan",
    "warning": "yellow",
    "unhealthy": "red",
}
_GAP = 3
_SHOWN_NODES = _SHOWN_BRANCHES = 3

Row = tuple[Sequence[str], Sequence[str]]
"""A row's cells, and the lines of its last column."""


def state(summary: StackSummary | ServiceSummary) -> str:
    """Return a state with its replica counts, such as `healthy, 2/2`."""
    return f"{summary.state}, {summary.running}/{summary.desired}" if summary.desired else summary.state


def stack_columns(stacks: Sequence[StackSummary], now: float) -> dict[str, list[str]]:
    """Return the columns that `stack ls` adds to Docker's."""
    expiries = [_expiry(stack.preview, now) if stack.preview else "" for stack in stacks]
    return {
        "State": [state(stack) for stack in stacks],
        **({"Expires": expiries} if any(expiries) else {}),
        "URL": [next((address.url for address in stack.addresses), "") for stack in stacks],
    }


def service_columns(services: Sequence[ServiceSummary | None]) -> dict[str, list[str]]:
    """Return the columns that `stack services` adds to Docker's. None stands for a service that has just gone."""
    columns = {
        "State": [service.state if service else "" for service in services],
        "Nodes": [_node_list(service.nodes) if service else "" for service in services],
    }
    domains = [",".join(_domains(service)) if service else "" for service in services]
    return {**columns, "Domains": domains} if any(domains) else columns


def _domains(service: ServiceSummary) -> Iterator[str]:
    return (address.url.partition("://")[2] for address in service.addresses if address.kind == "domain")


def _node_list(nodes: Sequence[str]) -> str:
    return ",".join(nodes) if len(nodes) <= _SHOWN_NODES else f"{len(nodes)} nodes"


def cluster_screen(overview: Overview, now: float) -> str:
    stack_rows = [
        ((_name(each), _colored_state(each), _deployed(each, now)), [*map(str, each.addresses)])
        for stack in overview.stacks
        for each in (stack, *stack.previews)
    ]
    service_rows = [
        ((service.name, _colored_state(service)), [*map(str, service.addresses)])
        for service in overview.services
    ]
    problems = [
        *overview.problems,
        *(problem for stack in overview.stacks for problem in _root_problems(stack)),
        *(service.problem for service in overview.services if service.problem),
    ]
    members = (service for stack in overview.stacks for service in stack.services)
    empty = "Nothing is deployed. Run `pyswarm deploy` beside a Compose file."
    return _sections(
        _table(("STACK", "STATE", "DEPLOYED", "URL"), stack_rows),
        _table(("SERVICE", "STATE", "URL"), service_rows),
        _job_table({service.name: service for service in (*members, *overview.services)}, now),
        [] if stack_rows or service_rows else [empty],
        *(_problem(problem, ()) for problem in dict.fromkeys(problems)),
        *(stack_notices(each) for stack in overview.stacks for each in (stack, *stack.previews)),
        *(deploy_warnings(stack.name, stack.warnings) for stack in overview.stacks),
        *(waiting_branches(stack) for stack in overview.stacks),
    )


def stack_screen(stack: StackSummary, now: float, logs: Mapping[str, Sequence[str]]) -> str:
    """`logs` has the last log lines of the tasks that the problems name."""
    services = [
        ((service.short_name, _colored_state(service), _node_list(service.nodes)), [service.image])
        for service in stack.services
    ]
    short_names = {service.name: service.short_name for service in stack.services}
    addresses = [((str(address),), [short_names[address.service]]) for address in stack.addresses]
    volumes = [
        (
            (volume.display_name, volume.node, _ago(volume.backed_up_at, now) or "never"),
            [_ago(volume.copied_at, now)],
        )
        for volume in stack.volumes
    ]
    return _sections(
        [
            f"{click.style(stack.name, bold=True)}: {_colored_state(stack)}",
            *_preview(stack, now),
            *_revision(stack, now),
        ],
        stack_notices(stack),
        _table(("URL", "SERVICE"), addresses),
        _table(("SERVICE", "STATE", "NODES", "IMAGE"), services),
        _job_table({service.short_name: service for service in stack.services}, now),
        _table(("VOLUME", "NODE", "BACKED UP", "COPIED"), volumes),
        *(_problem(problem, logs.get(problem.log_of, ())) for problem in stack.problems),
        deploy_warnings(stack.name, stack.warnings),
        preview_table(stack.previews, now),
        *preview_problems(stack.previews),
        waiting_branches(stack),
    )


def preview_table(previews: Sequence[StackSummary], now: float) -> Iterator[str]:
    rows = [
        (
            (
                details.name,
                "copy" if details.is_copy else "branch" if details.branch else "files",
                _colored_state(stack),
                _span(max(0, now - details.created_at)),
                _expiry(details, now),
            ),
            [*map(str, stack.addresses)],
        )
        for stack in previews
        if (details := stack.preview)
    ]
    return _table(("PREVIEW", "FROM", "STATE", "AGE", "EXPIRES", "URL"), rows)


def preview_problems(previews: Sequence[StackSummary]) -> list[Iterator[str]]:
    return [_problem(problem, ()) for stack in previews for problem in _root_problems(stack)[:1]]


def stack_notices(stack: StackSummary) -> list[str]:
    return [
        paragraph(f"{stack.name}: {text}", rest="  ") for text in (stack.closed, stack.maintenance) if text
    ]


def deploy_warnings(stack: str, warnings: Iterable[str]) -> list[str]:
    return [paragraph(f"{stack}: {text}", rest="  ") for text in warnings]


def waiting_branches(stack: StackSummary) -> Iterator[str]:
    if stack.preview_obstacle:
        names = stack.waiting_branches
        subject = f" of {human.list_first(names, _SHOWN_BRANCHES)}" if names else ""
        yield paragraph(f"No preview{subject}: {stack.preview_obstacle}", rest="  ")


def _name(stack: StackSummary) -> str:
    if stack.preview is None:
        return stack.name
    return f"  {'copy' if stack.preview.is_copy else 'preview'} {stack.preview.name}"


def _expiry(details: PreviewSummary, now: float) -> str:
    return "never" if details.expires_at is None else f"in {_span(max(0, details.expires_at - now))}"


def _preview(stack: StackSummary, now: float) -> Iterator[str]:
    if details := stack.preview:
        kind = "Private preview" if details.private else "Preview"
        kind = "Copy" if details.is_copy else kind
        yield f"{kind} {details.name} of {details.of}, expires {_expiry(details, now)}"


def _job_table(services: Mapping[str, ServiceSummary], now: float) -> Iterator[str]:
    rows = [
        (
            (name, f"{job.last_outcome} {_ago(job.last_ended_at, now)}".strip(), _next_run(job, now)),
            [job.expression],
        )
        for name, service in services.items()
        if (job := service.schedule)
    ]
    return _table(("JOB", "LAST RUN", "NEXT RUN", "SCHEDULE"), rows)


def _next_run(job: ScheduleSummary, now: float) -> str:
    if not job.next_run_at:
        return "paused" if job.paused_at else "none"
    return (
        f"in {_span(job.next_run_at - now)}"
        if job.next_run_at >= now
        else f"due {_ago(job.next_run_at, now)}"
    )


def _sections(*sections: Iterable[str]) -> str:
    return "\n\n".join(filter(None, map("\n".join, sections)))


def _colored_state(summary: StackSummary | ServiceSummary) -> str:
    return click.style(state(summary), fg=_COLORS[summary.level])


def _ago(moment: float, now: float) -> str:
    """Return a short age, such as `17m ago`, or "" for the time 0."""
    return f"{_span(max(0, now - moment))} ago" if moment else ""


def _span(seconds: float) -> str:
    for unit, length, start in (("d", 86400, 2 * 86400), ("h", 3600, 3600), ("m", 60, 60)):
        if seconds >= start:
            return f"{int(seconds // length)}{unit}"
    return f"{int(seconds)}s"


def _deployed(stack: StackSummary, now: float) -> str:
    if (revision := stack.revision) is None:
        return "compose up" if stack.is_compose_project else ""
    outcome = " failed" if revision.state == "failed" else ""
    return f"#{revision.number}{outcome}, {_ago(revision.at, now)}"


def _revision(stack: StackSummary, now: float) -> Iterator[str]:
    if revision := stack.revision:
        outcome = " failed" if revision.state == "failed" else ""
        author = f" by {revision.author}" if revision.author else ""
        commit = f" ({revision.commit})" if revision.commit else ""
        when = _ago(revision.at, now)
        yield paragraph(
            f"Revision {revision.number}{outcome}, {when}{author}: {revision.description}{commit}", rest="  "
        )
        yield from (paragraph(text, "  ", "    ") for text in revision.image_changes)


def _root_problems(stack: StackSummary) -> Sequence[Problem]:
    """Leave out the services that only wait for another one, unless nothing else explains the stack's state."""
    return [problem for problem in stack.problems if not problem.indirect] or stack.problems


def _problem(problem: Problem, log: Sequence[str]) -> Iterator[str]:
    prefix = {"service": "", "stack": "", "backup": "backup of "}.get(problem.kind, f"{problem.kind} ")
    subject = f"{prefix}{problem.about}:"
    text = paragraph(f"{subject} {problem.cause}", rest="  ")
    yield text.replace(subject, click.style(subject, fg=_COLORS[problem.level]), 1)
    yield from (f"  | {line}" for line in log)
    if problem.remedy:
        yield paragraph(problem.remedy, "  > ", "    ")


def _table(headers: Sequence[str], rows: Sequence[Row]) -> Iterator[str]:
    """Yield a table's lines. If the last column does not fit beside the others, it is indented below each row."""
    if not rows:
        return
    last = [line for _, lines in rows for line in lines if line]
    header: Row = (headers[:-1], headers[-1:] if last else ())
    widths = [max(map(_width, column)) for column in zip(header[0], *(row[0] for row in rows), strict=True)]
    spare = shutil.get_terminal_size().columns - sum(widths) - max(map(len, (*last, *header[1], "")))
    gap = next((gap for gap in (_GAP, _GAP - 1) if gap * len(widths) <= spare), 0)
    for cells, lines in (header if gap else (header[0], ()), *rows):
        start = "".join(
            cell + " " * (width + (gap or _GAP) - _width(cell))
            for cell, width in zip(cells, widths, strict=True)
        )
        if gap:
            for left, line in zip_longest([start], lines):
                yield f"{left or ' ' * _width(start)}{line or ''}".rstrip()
        else:
            yield start.rstrip()
            yield from (f"  {line}" for line in lines if line)


def _width(text: str) -> int:
    return len(click.unstyle(text))
