"""Generates the JSON Schema of `--format json` from the commands' types."""

import inspect
import json
from collections.abc import Iterator, Sequence
from types import NoneType, UnionType
from typing import Annotated, Any, TypedDict, get_args, get_origin, get_type_hints

import click
from pydantic import TypeAdapter

from cli.main import cli
from cli.output.answers import OwnCommand
from cli.output.results import Answer, FailedRelease
from cli.output.table import Layout

type Schema = dict[str, Any]  # Any: JSON
_REFERENCE = "#/$defs/{model}"


def list_commands(group: click.Group = cli, path: Sequence[str] = ()) -> Iterator[tuple[str, click.Command]]:
    """Yield each command that `--help` lists, with its path."""
    for name in group.list_commands(context := click.Context(group)):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from list_commands(command, (*path, name))
        elif command is not None and not command.hidden:
            yield " ".join((*path, name)), command


def list_data_types(annotation: object) -> Iterator[type]:
    """Yield the `T` of each `Result[T]` in a return annotation, and for a list the type of its own items."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is UnionType:
        for member in arguments:
            yield from list_data_types(member)
    elif origin is Annotated:
        yield _describe_listing(arguments[1])
    else:
        yield arguments[0] if arguments else NoneType


def _describe_listing(layout: Layout) -> type:
    keys = dict.fromkeys((*layout.columns, *layout.others), str | int | bool)
    item = TypedDict("Item", keys, total=False)  # pyright: ignore - it is made at run time
    return TypedDict("Listing", {"items": list[item]})  # pyright: ignore - the same


def _find_data_types(command: OwnCommand) -> list[type]:
    assert command.callback is not None
    annotation = get_type_hints(inspect.unwrap(command.callback), include_extras=True)["return"]
    return list(list_data_types(annotation))


def generate() -> Schema:
    """Return a schema with a definition for each command, named like it, that any line of its output matches."""
    commands = {path: command for path, command in list_commands() if isinstance(command, OwnCommand)}
    results = {path: _find_data_types(command) for path, command in commands.items()}
    events = {path: [command.events()] if command.events else [] for path, command in commands.items()}
    types = {Answer: None, FailedRelease: None}
    types |= {
        kind: None
        for kinds in (*results.values(), *events.values())
        for kind in kinds
        if kind is not NoneType
    }
    adapters = [(kind, "serialization", TypeAdapter(kind)) for kind in types]
    found, shared = TypeAdapter.json_schemas(adapters, ref_template=_REFERENCE)  # pyright: ignore[reportArgumentType]
    schemas: dict[type, Schema] = {NoneType: {}} | {kind: schema for (kind, _), schema in found.items()}

    def describe(path: str) -> Schema:
        data = [schemas[kind] for kind in results[path]]
        has_failed = {"properties": {"code": {"type": "string"}}}
        document = {
            "allOf": [schemas[Answer]],
            "anyOf": [*data, has_failed, has_failed | schemas[FailedRelease]],
            "unevaluatedProperties": False,
        }
        return {"anyOf": [document, *(schemas[kind] for kind in events[path])]} if events[path] else document

    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "description": "The output of each pyswarm command with --format json, such as #/$defs/deploy",
        "$defs": {path: describe(path) for path in sorted(commands)} | shared["$defs"],
    }


def render() -> str:
    """Return the schema with one line for each definition."""
    schema = generate()
    definitions = ",\n".join(
        f"{json.dumps(name)}: {json.dumps(part)}" for name, part in schema.pop("$defs").items()
    )
    return f'{json.dumps(schema).removesuffix("}")}, "$defs": {{\n{definitions}\n}}}}\n'
