"""What programs and scripts can use of pyswarm: commands with their flags, routes of the Engine API, gRPC methods, and
the Python names that `pyswarm/public.py` declares.

`python -m tests.surface FILE` records this for a release, and tests/unit/test_released.py checks the next one against
it. test_wire.py does the same for field numbers.
"""

import dataclasses
import gzip
import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any

import click

from cli.main import cli
from engine_api.app import ROUTES
from pyswarm import public
from pyswarm.api import METHODS
from pyswarm.client import Client
from pyswarm.plumbing.message import Message


def commands() -> Mapping[str, Sequence[str]]:
    """Return every command by its full name, with its options."""
    found: dict[str, Sequence[str]] = {}

    def walk(command: click.Command, name: str) -> None:
        options = [each for each in command.params if isinstance(each, click.Option)]
        found[name] = sorted(
            f"{spelled}{'' if option.is_flag else '='}"
            for option in options
            for spelled in (*option.opts, *option.secondary_opts)
        )
        if isinstance(command, click.Group):
            context = click.Context(command)
            for each in sorted({*command.list_commands(context), *getattr(command, "aliases", ())}):
                if below := command.get_command(context, each):
                    walk(below, f"{name} {each}")

    walk(cli, "pyswarm")
    return found


def routes() -> Sequence[str]:
    return sorted(f"{route.method} {route.path}" for route in ROUTES)


def methods() -> Sequence[str]:
    return sorted(method.full_name for method in METHODS)


def python_names() -> Mapping[str, Sequence[str] | None]:
    """Return the public classes, functions and methods by their documented paths, with their parameters."""
    found = {path: parameters(pkgutil.resolve_name(path)) for path in public.NAMES}
    for name in public.CLIENT_METHODS:
        found[f"pyswarm.client.Client.{name}"] = parameters(getattr(Client, name))
    for module in public.DATA_MODULES:
        found |= {f"{module}.{name}": parameters(cls) for name, cls in _classes_of(module)}
    return found


def _classes_of(module: str) -> Iterator[tuple[str, type]]:
    """Yield the classes that a module or package offers, without those that it only imports for its own use."""
    for name, cls in inspect.getmembers(importlib.import_module(module), inspect.isclass):
        if not name.startswith("_") and f"{cls.__module__}.".startswith(f"{module}."):
            yield name, cls


def parameters(value: Any) -> Sequence[str] | None:
    """Return the names of the parameters that are not variadic. `!` marks the required ones."""
    if inspect.isclass(value) and issubclass(value, Message):
        # A message class gets its real __init__ only when its first instance is created.
        return [
            field.name + ("!" if field.default is field.default_factory is dataclasses.MISSING else "")
            for field in dataclasses.fields(value)
        ]
    if inspect.isclass(value) and (issubclass(value, Enum) or not inspect.isfunction(value.__init__)):
        return None  # an enum, or an exception with the built-in constructor
    return [
        parameter.name + ("!" if parameter.default is parameter.empty else "")
        for parameter in inspect.signature(value).parameters.values()
        if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    ]


if __name__ == "__main__":
    surface = {"commands": commands(), "routes": routes(), "methods": methods(), "python": python_names()}
    with gzip.GzipFile(sys.argv[1], "wb", mtime=0) as file:
        file.write(json.dumps(surface, sort_keys=True).encode())
