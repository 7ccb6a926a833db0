"""`pyswarm stats`, `pyswarm kill` and `pyswarm container`: Docker's container commands, applied to the cluster.

The commands for standalone containers are in `cli.containers`. Docker's other commands that change a container are
refused, with a pointer to the equivalent service command.
"""

import asyncio
import shlex
from collections.abc import Mapping, Sequence
from typing import TypedDict

import click

from cli.app import all_containers_option, connected, format_option, works_locally
from cli.completers import complete
from cli.lazy import Entry, GoCommand, LazyGroup, unsupported_command
from cli.output import inspection
from cli.output.live import frames
from cli.output.stats import LAYOUT, PAUSE, CpuShares, stats_row
from cli.output.table import formatted
from cli.project import TASK, NameArgument, name_argument
from pyswarm.api.node_commands import Changes, Kill, Pause, Top
from pyswarm.docker.container_state import state
from pyswarm.objects import Task, TaskState
from pyswarm.plumbing.printable import escaped
from pyswarm.remote import node_client
from pyswarm.remote.log_lines import find
from pyswarm.remote.terminal_session import running_task
lazy from pyswarm.client import Client

UNSUPPORTED: Mapping[str, str] = {
    "attach": "view its output with `pyswarm logs -f`, or open a shell with `pyswarm exec -it`",
    "commit": "build images with `pyswarm image build`",
    "create": "use `pyswarm service create`, or `pyswarm run`",
    "prune": "stopped containers are removed automatically: see `pyswarm swarm update --task-history-limit`",
    "restart": "use `pyswarm service update --force`, or `pyswarm stack restart`",
    "update": "use `pyswarm service update`",
}
"""Maps each refused `docker container` subcommand to a hint about what to use instead. They are refused because a
container can be changed only through its service.
"""
ALTERNATIVES: Mapping[str, str] = {
    "export": "use `pyswarm cp TASK:/ -`, or `pyswarm image save` for the image",
    "port": "see the ports in `pyswarm ps` and `pyswarm service ls`",
    "rename": "a container is named after its service and slot",
    "wait": "create a service with `--mode replicated-job`: `pyswarm service create` waits until it completes",
}
"""Docker commands that pyswarm does not have because another command does the same job, each with that command."""


@click.group(
    cls=LazyGroup,
    entries={
        "cp": Entry("cli.containers.copy:cp", "Copy files between a container and this machine"),
        "diff": Entry("cli.commands.container:diff", "Inspect changes to files on a container's filesystem"),
        "exec": Entry("cli.commands.execute:exec_command", "Execute a command in a running task"),
        "inspect": Entry(
            "cli.commands.inspect_any:inspect_container", "Display detailed information on containers"
        ),
        "kill": Entry("cli.commands.container:kill", "Send a signal to containers"),
        "logs": Entry("cli.commands.logs:logs", "Fetch the logs of a service or task"),
        "ls": Entry("cli.commands.task:ps", "List the cluster's containers"),
        "pause": Entry("cli.commands.container:pause", "Pause all processes within containers"),
        "rm": Entry("cli.containers.commands:remove", "Remove standalone containers"),
        "run": Entry("cli.containers.commands:run", "Create and run a standalone container"),
        "start": Entry("cli.containers.commands:start", "Start stopped standalone containers"),
        "stop": Entry("cli.containers.commands:stop", "Stop standalone containers"),
        "stats": Entry("cli.commands.container:stats", "Display the resource usage of containers"),
        "top": Entry("cli.commands.container:top", "Display the running processes of a container"),
        "unpause": Entry("cli.commands.container:unpause", "Unpause all processes within containers"),
    },
    aliases={"ps": "ls"},
)
def container() -> None:
    """Manage the cluster's containers: the tasks of services, and standalone containers."""


for _name, _why in UNSUPPORTED.items():
    container.add_command(unsupported_command(_name, f"a container is managed by its service: {_why}"))
for _name, _why in ALTERNATIVES.items():
    container.add_command(unsupported_command(_name, _why))


_containers = name_argument(
    "names", TASK, nargs=-1, required=True, metavar="TASK|SERVICE[.N]...", shell_complete=complete("task")
)


@click.command(cls=GoCommand)
@_containers
@click.option("-s", "--signal", default="SIGKILL", show_default=True, help="Signal to send (name or number).")
@works_locally
@connected
async def kill(client: Client, names: tuple[str, ...], signal: str) -> None:
    """Send a signal to the main process of containers. A container that exits is restarted according to its service's
    restart policy."""

    async def kill_one(ref: str) -> None:
        task = await running_task(client, ref, or_finishing=True)
        await node_client.ask(client, Kill(task=task.id, signal=signal), node=task.node_id)

    await inspection.remove_each(names, kill_one)


@click.command(cls=GoCommand)
@_containers
@works_locally
@connected
async def pause(client: Client, names: tuple[str, ...]) -> None:
    """Pause all processes within containers. Their service still counts them as running."""
    await _set_paused(client, names, True)


@click.command(cls=GoCommand)
@_containers
@works_locally
@connected
async def unpause(client: Client, names: tuple[str, ...]) -> None:
    """Unpause all processes within containers."""
    await _set_paused(client, names, False)


async def _set_paused(client: Client, names: Sequence[str], paused: bool) -> None:
    async def set_one(ref: str) -> None:
        task = await running_task(client, ref)
        await node_client.ask(client, Pause(task=task.id, paused=paused), node=task.node_id)

    await inspection.remove_each(names, set_one)


@click.command(cls=GoCommand)
@name_argument("name", TASK, metavar="TASK|SERVICE[.N]", shell_complete=complete("task"))
@connected
async def diff(client: Client, name: str) -> None:
    """Inspect changes to files or directories on a container's filesystem: A added, C changed, D deleted."""
    task = await running_task(client, name)
    for change in await node_client.ask(client, Changes(task=task.id), node=task.node_id):
        click.echo(f"{'CAD'[change['Kind']]} {escaped(change['Path'])}")


@click.command(cls=GoCommand, context_settings={"ignore_unknown_options": True})
# -p is an option of ps here
@click.argument(
    "name", cls=NameArgument, meanings=TASK, metavar="TASK|SERVICE[.N]", shell_complete=complete("task")
)
@click.argument("options", nargs=-1, metavar="[ps OPTIONS]", type=click.UNPROCESSED)
@works_locally
@connected
async def top(client: Client, name: str, options: tuple[str, ...]) -> None:
    """Display the running processes of a container, as reported by ps on its node."""
    click.echo(await processes(client, await running_task(client, name), shlex.join(options)))


class Processes(TypedDict):
    titles: list[str]
    rows: list[list[str]]


async def processes(client: Client, task: Task, options: str = "") -> str:
    """Return a container's processes as a table."""
    return format_processes(await fetch_processes(client, task, options))


async def fetch_processes(client: Client, task: Task, options: str) -> Processes:
    return await node_client.ask(client, Top(task=task.id, args=options or "-ef"), node=task.node_id)


def format_processes(found: Processes) -> str:
    rows: list[list[str]] = [found["titles"], *found["rows"]]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ("   ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)
    return "\n".join(lines)


@click.command(cls=GoCommand)
@name_argument("names", TASK, nargs=-1, metavar="[TASK|SERVICE...]", shell_complete=complete("task"))
@all_containers_option
@format_option
@click.option("--no-stream", is_flag=True, help="Disable streaming stats and only pull the first result.")
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@connected
async def stats(
    client: Client,
    names: tuple[str, ...],
    everything: bool,
    format: str,
    no_stream: bool,
    no_trunc: bool,
) -> None:
    """Display live resource usage of containers, busiest first, until interrupted."""
    shares = CpuShares()
    machines = {node.id: node.description for node in await client.nodes()}
    layout = LAYOUT
    if len(machines) > 1:
        layout = LAYOUT.with_columns(
            "Name", "Node", *(each for each in LAYOUT.columns if each not in ("ID", "Name"))
        )
    with frames(once=no_stream) as show:
        while True:
            found = [task for task in await _tasks(client, names) if everything or state(task) == "running"]
            tasks = {each.id: each for each in found}
            usage = {sample.task_id: sample for sample in await client.stats(list(tasks))}
            busy = {
                id: shares.share(use, tasks[id].status.started_at) for id, use in usage.items() if id in tasks
            }
            shown = [
                stats_row(
                    each.name,
                    each,
                    usage.get(each.id),
                    busy.get(each.id, 0.0),
                    machines[each.node_id].resources.memory if each.node_id in machines else 0,
                    no_trunc,
                    machines[each.node_id].hostname if each.node_id in machines else each.node_id,
                )
                for each in sorted(found, key=lambda each: -busy.get(each.id, 0.0))
            ]
            show(formatted(shown, layout, format))
            if no_stream:
                return
            await asyncio.sleep(PAUSE)


async def _tasks(client: Client, names: Sequence[str]) -> list[Task]:
    """Return the tasks that `names` selects (all tasks if it is empty), leaving out those without a container."""
    found: dict[str, Task] = {}
    for name in names:
        service, task = await find(client, name)
        tasks = [task] if task else await client.tasks([("service", service.id)]) if service else []
        found |= {each.id: each for each in tasks}
    chosen = found.values() if names else await client.tasks()
    ordered = sorted(chosen, key=lambda each: (each.service_name, each.slot, each.node_id, each.id))
    return [each for each in ordered if each.status.container_id and each.status.state >= TaskState.STARTING]
