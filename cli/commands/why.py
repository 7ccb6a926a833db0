"""`pyswarm why`: explain what is wrong with an object, for how long, and what to do."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import click

from cli.app import current_app
from cli.backups.rehearsal import warn_if_rehearsal
from cli.completers import complete
from cli.lazy import GoCommand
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


@click.command(cls=GoCommand)
@name_argument(
    "names",
    _MEANINGS,
    nargs=-1,
    metavar="[SERVICE|TASK|NODE|VOLUME|STACK|DOMAIN]...",
    shell_complete=complete("service"),
)
def why(names: tuple[str, ...]) -> int:
    """Explain what is wrong with a service, task, node, volume, stack or domain, for how long, and what to do.

    Without a name, check the whole cluster. The exit code is 1 if anything is unhealthy."""
    app = current_app()

    async def diagnose_all(client: Client) -> list[Answer]:
        nonlocal names
        names = tuple(
            [await full_name(client, name, _MEANINGS) for name in names or filter(None, [given_project()])]
        )
        info, cluster = await fetch_snapshot(client)
        answers = [each for name in names for each in await _diagnose(client, name, cluster)]
        answers = answers if names else explanations.everything(cluster)
        for answer in answers:
            await _show(client, answer)
        for name in names or stack_names(cluster):
            for line in deploy_warnings(name, list_deploy_warnings(name, cluster)):
                click.echo(line)
        _show_closed(names or stack_names(cluster), cluster)
        for name in names:
            await _show_notes(client, name, cluster)
            await _show_failures(client, name, cluster, answers)
        if not names:
            for warning in plain_text_warnings(info.cluster, cluster.known.nodes.values()):
                click.echo(paragraph(f"Warning: {warning}", rest="  "))
        await warn_if_rehearsal(client)
        return answers

    return int(not all(answer.well for answer in app.run(diagnose_all)))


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
        f"Other data of this volume is on {host}: `pyswarm volume update --node {host} {name}` switches to it."
        for host in (copy.node.hostname_or_id for copy in unused if copy.node.id != volume.node_id)
    ]


async def _show(client: Client, answer: Answer) -> None:
    first, *details = answer.said
    click.echo(paragraph(f"{answer.about}: {first}", rest="  "))
    for text in details:
        click.echo(paragraph(text, "  ", "  "))
    lines = await last_lines(client, answer.log_of) if answer.log_of else []
    if lines:
        click.echo("  Last log lines:")
        click.echo("\n".join(f"    {line}" for line in lines[-5:]))
    for text in answer.todo:
        click.echo(paragraph(text, "  > ", "    "))


def _show_closed(names: Sequence[str], cluster: Snapshot) -> None:
    """Say which of these stacks, or of the stacks of these services, tasks and domains, are closed."""
    stacks = {*names, *(stack_of(s) for s in cluster.known.services.values() if s.spec.name in names)}
    stacks |= {stack_of(task) for task in cluster.tasks if task.id in names or task.name in names}
    stacks |= {domain.stack for domain in cluster.domains if domain.host in names}
    for stack in sorted(stacks - {""}):
        if text := describe_closed(stack, cluster):
            click.echo(paragraph(f"{stack}: {text}", rest="  "))


async def _show_notes(client: Client, name: str, cluster: Snapshot) -> None:
    """List the lasting notes of a stack or of one of its services, which deploys show only once."""
    stack_by_service = {service.spec.name: stack_of(service) for service in cluster.known.services.values()}
    stack = name if name in stack_by_service.values() else stack_by_service.get(name)
    if not stack:
        return
    for note in (await client.stack_notes(stack)).current:
        if name == stack or (name == note.argument("service") and note.code not in _IN_DIAGNOSIS):
            click.echo(paragraph(f"Note: {note}", rest="  "))


async def _show_failures(client: Client, name: str, cluster: Snapshot, shown: Sequence[Answer]) -> None:
    """List the past failures of a service, or of each service of a stack, by cause: the latest few and the first."""
    services = [
        service.spec.name
        for service in cluster.known.services.values()
        if name in (service.id, service.id[:12], stack_of(service))
    ]
    for service in filter(None, sorted(services) or [name]):
        tasks = await past_failures(client, service=service)
        if not tasks:
            continue
        scope = "Failures" if len(tasks) < MAX_FAILURES else f"The latest {len(tasks)} failures"
        click.echo(f"{scope} of {service} in the last 30 days:")
        groups = by_cause(tasks)
        explained = [cause for answer in shown if answer.about == service for cause in answer.explained]
        for group in groups[:SHOWN_FAILURES]:
            _show_group(group, cluster, explained)
        if skipped := sum(map(len, groups[SHOWN_FAILURES:-1])):
            click.echo(f"  At least {skipped} more: pyswarm events --since 720h -f service={service}")
        if len(groups) > SHOWN_FAILURES:
            _show_group(groups[-1], cluster, explained)


def _show_group(tasks: Sequence[Task], cluster: Snapshot, explained: Sequence[Reason]) -> None:
    """Show failures with one cause, and how to get the logs of the latest and the first."""
    click.echo(paragraph(describe_group(tasks, cluster.host, explained), "  ", "    "))
    ids = [task.id for task in tasks if task.status.state == TaskState.FAILED]
    if len(ids) > 1:
        click.echo(f"    > pyswarm logs {ids[0]}   # the latest\n    > pyswarm logs {ids[-1]}   # the first")
    elif ids:
        click.echo(f"    > pyswarm logs {ids[0]}")
