"""`pyswarm events`: stream changes in the cluster as they happen."""

from contextlib import aclosing

import click

from cli.app import connected, current_app, filter_option
from cli.lazy import GoCommand
from cli.output.table import executed, parsed
from cli.parsing import values
from pyswarm.api import HISTORY_SECONDS, EventMessage
from pyswarm.docker.gotemplate import Struct
from pyswarm.docker.time_parsing import moment
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import rfc3339, rfc3339_nanos
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.backups.times import parse_range
from pyswarm.rules.volumes.left_data import left_on
from pyswarm.rules.volumes.volume_state import copied_at, failing, on_its_way
from pyswarm.status.reasons import task_error
lazy from pyswarm.client import Client, ending
lazy from pyswarm.remote import resuming


def event_attributes(event: EventMessage) -> dict[str, str]:
    """Return an event's attributes: the object's name, the user who made the change, the object's new state and, for a
    stopped task, its exit code and error."""
    found = {"name": event.name, "by": event.by}
    if event.node:
        found["node"] = event.node
    task, node, service = event.object.task, event.object.node, event.object.service
    if node is not None:
        found |= {"state": node.status.state.name.lower(), "availability": node.spec.availability}
        found |= {
            "role": node.spec.role,
            "clone": node.clone_finding.text if node.clone_finding else "",
            "findings": " ".join(finding.check for finding in node.description.findings),
        }
    if service is not None:
        found["image"] = service.spec.task.container.image
        if service.spec.mode.kind == "replicated":
            found["replicas"] = str(service.replicas)
        if service.spec.cron is not None:
            found["schedule"] = "paused" if service.schedule_paused else "active"
        if service.maintenance is not None:
            found["maintenance"] = "on"
        if service.update_status is not None:
            found["updatestate"] = service.update_status.state
    if (volume := event.object.volume) is not None:
        times = {"copy": copied_at(volume), "backup": volume.backups.at, "startedFrom": volume.started_from}
        found |= {
            "node": volume.node_id,
            "error": "; ".join(failing(volume).values()),
            "lastMove": volume.trouble,
            "startedEmpty": _empty_start(volume),
        }
        found |= {key: rfc3339(int(at)) for key, at in times.items() if at}
        if volume.move is not None:
            found |= {on_its_way(volume): volume.move.step, "to": volume.move.to}
    if task is not None:
        status = task.status
        found |= {"state": status.state.name.lower(), "node": task.node_id, "error": status.err}
        if error := task_error(status):
            found["reason"] = error.code
        if status.exit_code is not None:
            found["exitCode"] = str(status.exit_code)
    return {key: value for key, value in found.items() if value}


def _empty_start(volume: Volume) -> str:
    """Describe the last time that an inherited volume's replica started without its data. Nodes are named by id."""
    if volume.owner is None or not (earlier := left_on(volume)):
        return ""
    return (
        f"{volume.owner.service}.{volume.owner.replica} left its data on node {earlier[-1]}; "
        f"`pyswarm volume update --node {earlier[-1]} {volume.spec.name}` returns to it"
    )


def struct(event: EventMessage) -> Struct:
    """Convert an event to the Engine API's format."""
    nanos = round(event.time * 1_000_000_000)
    attributes = event_attributes(event)
    return Struct(
        {
            "Type": event.kind,
            "Action": event.action,
            "Actor": Struct({"ID": event.id, "Attributes": attributes}),
            "scope": "swarm",
            "time": int(event.time),
            "timeNano": nanos,
        },
        {"ID": event.id, "Scope": "swarm", "Time": int(event.time), "TimeNano": nanos},
        "events.Message",
    )


def line(event: EventMessage) -> str:
    """Format an event as `docker events` prints it without --format."""
    attributes = ", ".join(f"{key}={value}" for key, value in event_attributes(event).items())
    name = f" ({attributes})" if attributes else ""
    stamp = rfc3339_nanos(round(event.time * 1_000_000_000))
    return f"{stamp} {event.kind} {event.action} {event.id}{escaped(name)}"


@click.command(cls=GoCommand)
@filter_option
@click.option("--format", default="", metavar="FORMAT", help="Output format: json or a Go template.")
@click.option(
    "--since",
    default="",
    metavar="TIME",
    help="Show events since this time, such as 14:32, 'yesterday 18:00' or 42m (ago).",
)
@click.option("--until", default="", metavar="TIME", help="Stream events until this time.")
@connected
async def events(client: Client, filters: tuple[str, ...], format: str, since: str, until: str) -> None:
    """Get real time events from the cluster."""
    app = current_app()
    template = parsed("{{json .}}" if format == "json" else format) if format else None
    now = app.now()
    first, last = (moment(bound, now) for bound in parse_range(since, until, now))
    if not first and (since or 0 < last < now):
        first = now - HISTORY_SECONDS
    stream = resuming.events(client, values.filters(filters), since=first, until=last)
    async with aclosing(ending(stream, last, app.now, past=bool(first))) as bounded:
        async for event in bounded:
            if first <= event.time <= (last or event.time):
                click.echo(executed(template, struct(event)) if template else line(event))
