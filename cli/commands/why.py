"""`pyswarm why`: explain what is wrong with an object, for how long, and what to do."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypedDict

import click

from cli.app import connected
from cli.backups.rehearsal import warn_if_rehearsal
from cli.completers import complete
from cli.output.answers import OwnCommand
from cli.output.results import Result, Unhealthy
from cli.output.status import deploy_warnings
from cli.output.wrap import paragraph
from cli.project import Meaning, full_name, given_project, name_argument
from cli.summaries import fetch_snapshot
from pyswarm.api.history import MAX_FAILURES
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.diagnosis.stacks import describe_closed, list_deploy_warnings
from pyswarm.diagnosis.stacks import names as stack_names
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import Node, Reason, Service, Task, TaskState, Volume
from pyswarm.operations.volumes.copies import copies_of
from pyswarm.remote.failures import by_cause, describe, describe_group, past_failure, past_failures
from pyswarm.rules.networks.encryption import plain_text_warnings
from pyswarm.rules.volumes.volume_state import with_settings
from pyswarm.status.note_codes import NoteCode
lazy from pyswarm.client import Client
lazy from pyswarm.remote.wait import last_lines

SHOWN_FAILURES = 5
_MEANINGS: tuple[Meaning, ...] = ("service", "stack", "node", "task", "volume", "container_name")
_IN_DIAGNOSIS = (NoteCode.NODES_LACK_SOCKET, NoteCode.NODES_LACK_PLATFORM, NoteCode.LIMIT_IGNORED)
"""The notes that a service's diagnosis already has."""


class Diagnosis(TypedDict):
    about: str
    healthy: bool
    findings: Sequence[str]
    advice: Sequence[str]
    log: Sequence[str]
    """The last lines of the task that has the details."""


class PastFailures(TypedDict):
    """The failed tasks of a service that have one cause, newest first."""

    service: str
    description: str
    tasks: Sequence[str]


class Diagnoses(TypedDict):
    diagnoses: Sequence[Diagnosis]
    notes: Sequence[str]
    past_failures: Sequence[PastFailures]


@click.command(cls=OwnCommand)
@name_argument(
    "names",
    _MEANINGS,
    nargs=-1,
    metavar="[SERVICE|TASK|NODE|VOLUME|STACK|DOMAIN]...",
    shell_complete=complete("service"),
)
@connected
async def why(client: Client, names: tuple[str, ...]) -> Result[Diagnoses]:
    """Explain what is wrong with a service, task, node, volume, stack or domain, for how long, and what to do.

    Without a name, check the whole cluster. The exit code is 1 if anything is unhealthy."""
    if not names and (project := given_project()):
        names = (await full_name(client, project, _MEANINGS),)
    info, cluster = await fetch_snapshot(client)
    answers = [each for name in names for each in await _diagnose(client, name, cluster)]
    answers = answers if names else explanations.everything(cluster)
    diagnoses = [await _describe(client, answer) for answer in answers]
    lines = [line for diagnosis in diagnoses for line in _render(diagnosis)]
    stacks, notes = names or stack_names(cluster), list[str]()
    for name in stacks:
        warnings = list(list_deploy_warnings(name, cluster))
        notes += warnings
        lines += deploy_warnings(name, warnings)
    remarks = list(_describe_closed(stacks, cluster))
    for name in names:
        remarks += await _fetch_notes(client, name, cluster)
    if not names:
        remarks += (
            f"Warning: {text}" for text in plain_text_warnings(info.cluster, cluster.known.nodes.values())
        )
    lines += (paragraph(text, rest="  ") for text in remarks)
    failures: list[PastFailures] = []
    for service in (service for name in names for service in _list_services(name, cluster)):
        groups = by_cause(await past_failures(client, service=service))
        explained = [cause for answer in answers if answer.about == service for cause in answer.explained]
        lines += _render_failures(service, groups, cluster, explained)
        failures += (
            PastFailures(
                service=service, description=describe_group(group, cluster.host), tasks=[t.id for t in group]
            )
            for group in groups
        )
    await warn_if_rehearsal(client)
    return Result(
        "\n".join(f"{answer.about}: {answer.summary}" for answer in answers),
        Diagnoses(diagnoses=diagnoses, notes=[*notes, *remarks], past_failures=failures),
        text="\n".join(lines),
        advice=[*(text for answer in answers for text in (*answer.todo, *answer.said)), *notes, *remarks],
        error=None if all(answer.well for answer in answers) else Unhealthy(),
    )


async def _diagnose(client: Client, name: str, cluster: Snapshot) -> Sequence[Answer]:
    """Diagnose the stack, service, node, task, volume or domain with this name, looking in that order. A
    volume that shares its name with a service follows it."""
    stacks = {stack_of(service) for service in cluster.known.services.values()} - {""}
    stacks |= {revision.stack for revision in cluster.revisions}
    stacks |= {preview.stack for record in cluster.previews for preview in record.active}
    if name in stacks or any(each.id == name and each.settings.follow for each in cluster.repositories):
        return explanations.stack(name, cluster)
    with suppress(NotFound):
        service = await client.get(Service, name)
        namesakes = (
            explanations.listed_volume(volume, cluster)
            for volume in cluster.volumes
            if volume.spec.name == service.spec.name
        )
        own_domains = (domain for domain in cluster.domains if domain.service_id == service.id)
        unwell = explanations.domain_problems(own_domains, cluster)
        return [explanations.service(service, cluster), *unwell, *namesakes]
    with suppress(NotFound):
        return [explanations.node(await client.get(Node, name), cluster)]
    with suppress(NotFound):
        return [explanations.task(await client.get(Task, name), cluster)]
    with suppress(NotFound):
        volume = await client.get(Volume, name)
        answer = explanations.volume(with_settings(volume, (await client.info()).cluster), cluster)
        return [replace(answer, said=(*answer.said, *await _describe_unused_data(client, volume)))]
    if found := [
        domain for domain in cluster.domains if name.rstrip("/") in (domain.host, domain.address, domain.url)
    ]:
        return [explanations.domain(each, cluster) for each in found]
    if await past_failures(client, service=name) if name else ():
        return [Answer(about=name, well=False, said=("It no longer exists.",))]
    if (task := await past_failure(client, name)) is not None:
        said = (f"Failed at {describe(task, cluster.host(task.node_id))}",)
        return [Answer(about=task.name, well=False, said=said, log_of=task.id)]
    names = [each.spec.name for each in (*cluster.known.services.values(), *cluster.volumes)]
    names += map(cluster.host, cluster.known.nodes)
    names += (domain.host for domain in cluster.domains)
    raise NoSuchObject("service, task, node, volume or stack", name, did_you_mean(name, names))


async def _describe_unused_data(client: Client, volume: Volume) -> list[str]:
    """Say how to return to the volume's data on other nodes, which `volume ls` shows as not in use."""
    if not volume.node_id or volume.move:
        return []
    name = volume.spec.name
    unused = (copy for copy in await copies_of(client, [name]) if not (copy.copied_at or copy.open))
    return [
        advised(
            t"Other data of this volume is on {host}: `pyswarm volume update --node {host} {name}` switches to it."
        )
        for host in (copy.node.hostname_or_id for copy in unused if copy.node.id != volume.node_id)
    ]


async def _describe(client: Client, answer: Answer) -> Diagnosis:
    log = await last_lines(client, answer.log_of) if answer.log_of else []
    return Diagnosis(
        about=answer.about, healthy=answer.well, findings=answer.said, advice=answer.todo, log=log
    )


def _render(diagnosis: Diagnosis) -> Iterator[str]:
    first, *details = diagnosis["findings"]
    yield paragraph(f"{diagnosis['about']}: {first}", rest="  ")
    yield from (paragraph(text, "  ", "  ") for text in details)
    if diagnosis["log"]:
        yield "  Last log lines:"
        yield from (f"    {line}" for line in diagnosis["log"][-5:])
    yield from (paragraph(text, "  > ", "    ") for text in diagnosis["advice"])


def _describe_closed(names: Sequence[str], cluster: Snapshot) -> Iterator[str]:
    """Say which of these stacks, or of the stacks of these services, tasks and domains, are closed."""
    stacks = {*names, *(stack_of(s) for s in cluster.known.services.values() if s.spec.name in names)}
    stacks |= {stack_of(task) for task in cluster.tasks if task.id in names or task.name in names}
    stacks |= {domain.stack for domain in cluster.domains if domain.host in names}
    for stack in sorted(stacks - {""}):
        if text := describe_closed(stack, cluster):
            yield advised(t"{stack}: {text}")


async def _fetch_notes(client: Client, name: str, cluster: Snapshot) -> list[str]:
    """Return the lasting notes of a stack or of one of its services, which deploys show only once."""
    stack_by_service = {service.spec.name: stack_of(service) for service in cluster.known.services.values()}
    stack = name if name in stack_by_service.values() else stack_by_service.get(name)
    notes = (await client.stack_notes(stack)).current if stack else ()
    return [
        f"Note: {note}"
        for note in notes
        if name == stack or (name == note.argument("service") and note.code not in _IN_DIAGNOSIS)
    ]


def _list_services(name: str, cluster: Snapshot) -> list[str]:
    """Return the services that a name stands for. A removed one is known only by that name."""
    services = [
        service.spec.name
        for service in cluster.known.services.values()
        if name in (service.id, service.id[:12], stack_of(service))
    ]
    return list(filter(None, sorted(services) or [name]))


def _render_failures(
    service: str, groups: Sequence[Sequence[Task]], cluster: Snapshot, explained: Sequence[Reason]
) -> Iterator[str]:
    """List a service's past failures by cause: the latest few and the first."""
    if count := sum(map(len, groups)):
        scope = "Failures" if count < MAX_FAILURES else f"The latest {count} failures"
        yield f"{scope} of {service} in the last 30 days:"
    for group in groups[:SHOWN_FAILURES]:
        yield from _render_group(group, cluster, explained)
    if skipped := sum(map(len, groups[SHOWN_FAILURES:-1])):
        yield f"  At least {skipped} more: pyswarm events --since 720h -f service={service}"
    if len(groups) > SHOWN_FAILURES:
        yield from _render_group(groups[-1], cluster, explained)


def _render_group(tasks: Sequence[Task], cluster: Snapshot, explained: Sequence[Reason]) -> Iterator[str]:
    """Show failures with one cause, and how to get the logs of the latest and the first."""
    yield paragraph(describe_group(tasks, cluster.host, explained), "  ", "    ")
    ids = [task.id for task in tasks if task.status.state == TaskState.FAILED]
    if len(ids) > 1:
        yield f"    > pyswarm logs {ids[0]}   # the latest\n    > pyswarm logs {ids[-1]}   # the first"
    elif ids:
        yield f"    > pyswarm logs {ids[0]}"
