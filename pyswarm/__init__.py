"""The code that all of pyswarm shares: specs, objects, errors, the gRPC API and its client.

`pyswarm.public` lists the public Python API."""

from typing import TYPE_CHECKING

__version__ = "0.10.0"

if not TYPE_CHECKING:  # otherwise, type checkers would accept any name in this package

    def __getattr__(name: str) -> object:
        if name not in ("daemons", "nodeconfig", "tmpfs"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib import import_module

        return getattr(import_module("pyswarm.operations.upgrades.previous_installer"), name)
