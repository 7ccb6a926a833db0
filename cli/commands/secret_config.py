"""`pyswarm secret` and `pyswarm config`: create, ls, inspect, update and rm for small files stored in the cluster."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

import click

from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    inspect_format_option,
    pretty_option,
    quiet_option,
    read_only,
    show_warning,
)
from cli.commands.relabel import update_command
from cli.completers import complete
from cli.lazy import LazyGroup
from cli.output import inspection
from cli.output.table import Layout, formatted, row
from cli.parsing import text_input, values
from pyswarm import sops
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Invalid
from pyswarm.objects import Config, Kind, Secret
from pyswarm.specs import ConfigSpec, Driver, SecretSpec
lazy from pyswarm.client import Client
lazy from pyswarm.rules.validate import MAX_CONFIG, MAX_SECRET

_HEADERS = {"CreatedAt": "CREATED", "UpdatedAt": "UPDATED"}


@dataclass(frozen=True, slots=True)
class Noun[T: (Secret, Config)]:
    """The differences between the `secret` and `config` command groups."""

    kind: Literal["secret", "config"]
    cls: type[T]
    struct: Callable[[T], Struct]
    pretty: Callable[[T], str]

    @property
    def layout(self) -> Layout:
        driver = ("Driver",) if self.kind == "secret" else ()
        columns = ("ID", "Name", *driver, "CreatedAt", "UpdatedAt")
        return Layout(columns=columns, others=("Labels",), headers=_HEADERS)

    def spec(
        self, name: str, labels: Sequence[str], data: bytes, driver: str, templating: str
    ) -> SecretSpec | ConfigSpec:
        template = Driver(name=templating) if templating else None
        if self.kind == "config":
            return ConfigSpec(name=name, labels=values.pairs(labels), data=data, templating=template)
        kept = Driver(name=driver) if driver else None
        return SecretSpec(name=name, labels=values.pairs(labels), data=data, driver=kept, templating=template)

    async def fetch(self, client: Client, filters: Sequence[str]) -> list[T]:
        wanted = values.filters(filters)
        found = await client.list(self.kind, wanted)
        objects = found.secrets if self.kind == "secret" else found.configs
        return sorted(
            (o for o in objects if isinstance(o, self.cls)), key=lambda o: human.natural(o.spec.name)
        )


def group[T: (Secret, Config)](noun: Noun[T]) -> LazyGroup:
    """Build the command group for secrets or configs."""
    commands = LazyGroup(noun.kind, help=f"Manage {noun.kind}s.")
    for command in (_create(noun), _ls(noun), _inspect(noun), update_command(noun.kind, noun.cls), _rm(noun)):
        commands.add_command(command)
    return commands


def _read_content(kind: str, file: str) -> bytes:
    return text_input.read_argument(file, MAX_SECRET if kind == "secret" else MAX_CONFIG)


def _create[T: (Secret, Config)](noun: Noun[T]) -> click.Command:
    driver = click.option("-d", "--driver", default="", help="Secret driver.")

    @click.command(
        "create", cls=LazyGroup.command_class, help=f"Create a {noun.kind} from a file or standard input."
    )
    @click.argument("name", metavar=noun.kind.upper())
    @click.argument("file", required=False, default="-", metavar="[file|-]")
    @click.option("-l", "--label", multiple=True, help=f"{noun.kind.capitalize()} labels.")
    @click.option("--template-driver", default="", help="Template driver.")
    @connected
    async def create(
        client: Client,
        name: str,
        file: str,
        label: tuple[str, ...],
        template_driver: str,
        driver: str = "",
    ) -> None:
        data = _read_content(noun.kind, file)
        if file == "-" and not data:
            raise Invalid(
                f"standard input is empty: specify a file, or run: printf TEXT | pyswarm {noun.kind} create {name} -"
            )
        spec = noun.spec(name, label, data, driver, template_driver)
        if warning := sops.file_warning("standard input" if file == "-" else file, data):
            show_warning(warning)
        click.echo((await client.create(spec)).id)

    return driver(create) if noun.kind == "secret" else create


def _ls[T: (Secret, Config)](noun: Noun[T]) -> click.Command:
    @click.command("ls", cls=LazyGroup.command_class, help=f"List {noun.kind}s.")
    @filter_option
    @format_option
    @quiet_option()
    @read_only
    async def ls(client: Client, filters: tuple[str, ...], format: str, quiet: bool) -> None:
        now = current_app().now()
        shown = [_row(each, now) for each in await noun.fetch(client, filters)]
        click.echo(formatted(shown, noun.layout, format, quiet), nl=False)

    return ls


def _row(obj: Secret | Config, now: float) -> Struct:
    driver = {"Driver": obj.spec.driver.name if obj.spec.driver else ""} if isinstance(obj, Secret) else {}
    return row(
        obj.spec.labels,
        ID=obj.id,
        Name=obj.spec.name,
        CreatedAt=human.ago(obj.meta.created_at, now),
        UpdatedAt=human.ago(obj.meta.updated_at, now),
        **driver,
    )


def _names_argument(kind: Kind) -> Callable[[Callable[..., None]], Callable[..., None]]:
    metavar = f"{kind.upper()}..."
    return click.argument("names", nargs=-1, required=True, metavar=metavar, shell_complete=complete(kind))


def _inspect[T: (Secret, Config)](noun: Noun[T]) -> click.Command:
    @click.command(
        "inspect", cls=LazyGroup.command_class, help=f"Display detailed information on {noun.kind}s."
    )
    @_names_argument(noun.kind)
    @inspect_format_option
    @pretty_option
    @read_only
    async def inspect(client: Client, names: tuple[str, ...], format: str, human_friendly: bool) -> None:
        await inspection.inspect(
            names,
            lambda ref: client.get(noun.cls, ref),
            noun.struct,
            format,
            noun.pretty if human_friendly else None,
        )

    return inspect


def _rm[T: (Secret, Config)](noun: Noun[T]) -> click.Command:
    @click.command("rm", cls=LazyGroup.command_class, help=f"Remove one or more {noun.kind}s.")
    @_names_argument(noun.kind)
    @connected
    async def rm(client: Client, names: tuple[str, ...]) -> None:
        await inspection.remove_all(client, noun.kind, names)

    return rm
