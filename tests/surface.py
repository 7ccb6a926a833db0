"""What programs and scripts can use of pyswarm: commands with their flags, routes of the Engine API, gRPC methods, and
the Python names that `pyswarm/public.py` declares. The records up to 0.3.0 hold every name of `compose` and `pyswarm`.

`python -m tests.surface FILE` records this once for each release, and tests/unit/test_released.py checks later versions
against it. Modules are imported by their original names, which work in every release.
"""

from __future__ import annotations

import dataclasses
import gzip
import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from types import ModuleType
from typing import Any

import click

from pyswarm import public

PACKAGES = ("compose", "deployer", "pyswarm")
INNER = ("pyswarm.v1", "pyswarm.cli")
"""Packages that are not public: code generated from proto/, and the command line's internals."""
FACADES = ("pyswarm.objects", "pyswarm.api.node_commands")
"""Packages that re-export the names of their modules. Programs import those names from the package."""


def commands() -> Mapping[str, Sequence[str]]:
    """Return every command by its full name, with its options."""
    root: click.Group = importlib.import_module("pyswarm.cli.main").cli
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

    walk(root, "pyswarm")
    return found


def routes() -> Sequence[str]:
    table = importlib.import_module("manager.rest.app").ROUTES
    return sorted(f"{route.method} {route.path}" for route in table)


def methods() -> Sequence[str]:
    return sorted(
        f"{method.service}.{method.name}" for method in importlib.import_module("pyswarm.api").METHODS
    )


def functions() -> Mapping[str, Sequence[str] | None]:
    """Return the public functions, classes and methods by import path, with their parameters. `*` marks variadic
    parameters and `!` marks required ones. The value is None for anything that is not a plain function."""
    found: dict[str, Sequence[str] | None] = {}
    for module in _modules():
        path = module.__package__ if module.__package__ in FACADES else module.__name__
        for name, value in vars(module).items():
            if name.startswith("_") or getattr(value, "__module__", None) != module.__name__:
                continue
            if not hasattr(sys.modules[path], name):  # its package does not re-export it
                continue
            if inspect.isfunction(value) or inspect.isclass(value):
                found[f"{path}:{name}"] = parameters(value)
            if inspect.isclass(value):
                for member, inner in vars(value).items():
                    if not member.startswith("_") and isinstance(
                        inner, (property, classmethod, staticmethod, type(parameters))
                    ):
                        found[f"{path}:{name}.{member}"] = parameters(inner)
    return found


def _modules() -> Iterator[ModuleType]:
    for package in map(importlib.import_module, PACKAGES):
        yield package
        for each in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if ".".join(each.name.split(".")[:2]) not in INNER:
                yield importlib.import_module(each.name)


def parameters(value: Any) -> Sequence[str] | None:
    if inspect.isclass(value) and issubclass(value, importlib.import_module("pyswarm.message").Message):
        # A message class gets its real __init__ only when its first instance is created.
        return [
            each.name + ("!" if each.default is each.default_factory is dataclasses.MISSING else "")
            for each in dataclasses.fields(value)
        ]
    try:
        signature = inspect.signature(value)
    except (TypeError, ValueError):
        return None
    caught = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    return [
        ("*" if each.kind in caught else "")
        + each.name
        + ("!" if each.default is inspect.Parameter.empty and each.kind not in caught else "")
        for each in signature.parameters.values()
    ]


def is_public(path: str) -> bool:
    module, _, name = path.partition(":")
    owner, _, member = name.partition(".")
    if (module, owner) == ("pyswarm.client", "Client") and member:
        return member in public.CLIENT_METHODS
    in_data_module = any(f"{module}.".startswith(f"{data}.") for data in public.DATA_MODULES)
    return in_data_module or any(f"{listed}.".startswith(f"{module}.{owner}.") for listed in public.NAMES)


def everything() -> Mapping[str, Any]:
    promised = {path: signature for path, signature in functions().items() if is_public(path)}
    return {"commands": commands(), "routes": routes(), "methods": methods(), "functions": promised}


if __name__ == "__main__":
    with gzip.GzipFile(sys.argv[1], "wb", mtime=0) as file:
        file.write(json.dumps(everything(), sort_keys=True).encode())
