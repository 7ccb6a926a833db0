"""`pyswarm lab`: run a test cluster of several simulated machines on this host."""

import os
import shlex
from pathlib import Path
from typing import Annotated, Any, TypedDict
lazy import subprocess

import click

from cli.app import format_option
from cli.lazy import LazyGroup
from cli.output.answers import OwnCommand, emit
from cli.output.results import Listing, Ran, Result, conclude_run, listing
from cli.output.table import Layout, formatted, row
from cli.reply import child_output, wants_json
lazy from cli.machine.lab import Lab, Machine, isolation_defaults
lazy from compose.units import parse_size
lazy from pyswarm.docker.gotemplate import Row

LAYOUT = Layout(
    columns=("Name", "Role", "Address", "State", "Daemons", "CutOff"),
    others=("StateDir", "RunDir"),
    headers={"CutOff": "CUT OFF FROM"},
    quiet="Name",
)


def _lab_option(command: Any) -> Any:  # Any: click's decorators take and return any callable
    command = click.option(
        "--lab-dir",
        "directory",
        default=None,
        type=click.Path(file_okay=False, path_type=Path),
        envvar="PYSWARM_LAB_DIR",
        help="Directory for the lab's files (default: /var/lib/pyswarm-lab/NAME).",
    )(command)
    return click.option(
        "--lab", "name", default="lab", show_default=True, envvar="PYSWARM_LAB", help="Name of the lab."
    )(command)


def _parse_size(_context: click.Context, _option: click.Parameter, text: str | None) -> int | None:
    if text is None:
        return None
    if (size := parse_size(text)) is None:
        raise click.BadParameter(f"{text!r} is not a size: use a number and a unit, such as 512M or 2G")
    return size


@click.group(cls=LazyGroup)
def lab() -> None:
    """Run a multi-node test cluster on this machine. Each lab machine is a network namespace with its own files."""


@lab.command(cls=OwnCommand)
@_lab_option
@click.option("--managers", type=click.IntRange(1), default=1, show_default=True, help="Number of managers.")
@click.option("--workers", type=click.IntRange(0), default=2, show_default=True, help="Number of workers.")
@click.option("--subnet", default="198.18.97.0/24", show_default=True, help="Subnet for the machines.")
@click.option("--internet", is_flag=True, help="Give the machines internet access through this host.")
@click.option(
    "--private-dir",
    "private_dirs",
    metavar="PATH",
    multiple=True,
    help="Give each machine its own copy of this directory, and hide the machines' files from each other.",
)
@click.option(
    "--disk", metavar="SIZE", callback=_parse_size, help="Give each machine its own disk, such as 2G."
)
@click.option(
    "--memory", metavar="SIZE", callback=_parse_size, help="Limit each machine's memory, such as 1G."
)
@click.option("--no-join", is_flag=True, help="Create the machines without forming a cluster.")
def up(
    name: str,
    directory: Path | None,
    managers: int,
    workers: int,
    subnet: str,
    internet: bool,
    private_dirs: tuple[str, ...],
    disk: int | None,
    memory: int | None,
    no_join: bool,
) -> Annotated[Result[Listing], LAYOUT]:
    """Create the machines and form a cluster."""
    created = Lab.up(
        name=name,
        directory=directory,
        managers=managers,
        workers=workers,
        subnet=subnet,
        internet=internet,
        private_dirs=private_dirs,
        disk=disk,
        memory=memory,
        join=not no_join,
    )
    command = shlex.join(created.init_arguments()) if no_join else "node ls"
    lab_flags = [
        *(("--lab", name) if name != "lab" else ()),
        *(("--lab-dir", str(directory)) if directory else ()),
    ]
    hint = f"Try: pyswarm lab exec {shlex.join([*lab_flags, 'm1'])} pyswarm {command}"
    rows = _rows(created)
    return Result(f"Lab {name} is up. {hint}", Listing(items=rows), f"{formatted(rows, LAYOUT)}\n{hint}")


@lab.command(cls=OwnCommand)
@_lab_option
def down(name: str, directory: Path | None) -> Result:
    """Remove the lab with all its processes, namespaces, network interfaces and files."""
    Lab.load(name, directory).down()
    return Result(f"Removed lab {name}", text="")


@lab.command(cls=OwnCommand)
@_lab_option
@click.option("-q", "--quiet", is_flag=True, help="Only display names.")
@format_option
def ls(name: str, directory: Path | None, quiet: bool, format: str) -> Annotated[Result[Listing], LAYOUT]:
    """List the lab's machines."""
    return listing(_rows(Lab.load(name, directory)), LAYOUT, format, quiet)


def _rows(found: Lab) -> list[Row]:
    return [_row(found, machine) for machine in found.machines]


def _row(found: Lab, machine: Machine) -> Row:
    daemons = machine.daemons()
    state = "up" if daemons else "bare" if not (machine.state / "node.json").exists() else "dead"
    return row(
        Name=machine.name,
        Role=machine.role,
        Address=machine.address,
        State=state if machine.connected else f"{state}, unplugged",
        Daemons=",".join(daemons),
        CutOff=",".join(found.cuts(machine)),
        StateDir=str(machine.state),
        RunDir=str(machine.run),
    )


@lab.command(
    "exec",
    cls=OwnCommand,
    takes_values=("command",),
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@_lab_option
@click.argument("machine")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_command(name: str, directory: Path | None, machine: str, command: tuple[str, ...]) -> Result[Ran]:
    """Run a command on a machine, for example `pyswarm lab exec w1 pyswarm leave`."""
    if command[0] == "--" and command[1:]:  # click removes it only before the first argument
        command = command[1:]
    found = Lab.load(name, directory).machine(machine)
    argv, environment = found.argv(command), found.environment | isolation_defaults(found)
    if not wants_json():
        os.execvpe(argv[0], argv, environment)  # so that signals reach the program
    code = subprocess.call(argv, env=environment, stdout=child_output())
    return conclude_run(code if code >= 0 else 128 - code)  # a shell's code for a signal


@lab.command(cls=OwnCommand)
@_lab_option
@click.argument("machine", nargs=-1, required=True)
def kill(name: str, directory: Path | None, machine: tuple[str, ...]) -> Result:
    """Simulate a power cut: disconnect a machine and kill its processes. With `up --disk`, unsynced data is lost."""
    found = Lab.load(name, directory)
    for target in [found.machine(machine_name) for machine_name in machine]:
        target.kill()
        click.echo(target.name)
    return Result(f"Killed {', '.join(machine)}", text="")


@lab.command(cls=OwnCommand)
@_lab_option
@click.argument("machine", nargs=-1, required=True)
def start(name: str, directory: Path | None, machine: tuple[str, ...]) -> Result:
    """Boot machines that were killed. Only their disks are preserved."""
    found = Lab.load(name, directory)
    for target in [found.machine(machine_name) for machine_name in machine]:
        target.start()
        click.echo(target.name)
    return Result(f"Started {', '.join(machine)}", text="")


@lab.command(cls=OwnCommand)
@_lab_option
@click.option("--one-way", is_flag=True, help="Drop only the packets that machine A sends to machine B.")
@click.argument("a")
@click.argument("b")
def partition(name: str, directory: Path | None, one_way: bool, a: str, b: str) -> Result:
    """Cut the connection between two machines."""
    found = Lab.load(name, directory)
    found.partition(found.machine(a), found.machine(b), one_way=one_way)
    return Result(f"Cut {a} off from {b}", text="")


@lab.command(cls=OwnCommand)
@_lab_option
def heal(name: str, directory: Path | None) -> Result:
    """Remove all network partitions."""
    Lab.load(name, directory).heal()
    return Result("Removed all partitions", text="")


class DaemonLine(TypedDict):
    daemon: str
    text: str


@lab.command(cls=OwnCommand, events=lambda: DaemonLine)
@_lab_option
@click.option("-f", "--follow", is_flag=True, help="Follow log output.")
@click.option(
    "-n",
    "--tail",
    type=click.IntRange(0),
    default=50,
    show_default=True,
    help=("Number of log lines to show per daemon."),
)
@click.argument("machine")
def logs(name: str, directory: Path | None, follow: bool, tail: int, machine: str) -> None:
    """Show the logs of a machine's daemons."""
    found = Lab.load(name, directory).machine(machine)
    files = sorted(str(path) for path in (found.state / "log").glob("*.log"))
    if not files:
        click.echo(f"machine {found.name} has written no logs", err=True)
        return
    arguments = ["-n", str(tail), *(["-F"] if follow else []), "--", *files]
    if not wants_json():
        os.execvp("tail", ["tail", *arguments])
    daemon, headings = "", {f"==> {file} <==": Path(file).stem for file in files}
    with subprocess.Popen(["tail", "-v", *arguments], stdout=subprocess.PIPE, errors="replace") as process:
        for line in filter(None, map(str.rstrip, process.stdout or ())):
            if line in headings:
                daemon = headings[line]
            else:
                emit([DaemonLine(daemon=daemon, text=line)])
