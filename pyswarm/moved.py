"""Modules answer to the names that they had in earlier releases, so that programs and installed units go on working.

`pyswarm` puts this in front of Python's own ways of finding modules. An old name gives the very same module as the new
one does: what is changed in it is changed for both.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

MOVED: Mapping[str, str] = {
    "manager.control.validate": "pyswarm.validate",
    "manager.rest": "engine_api",
    "node_agent.runtime.capabilities": "pyswarm.capabilities",
    "node_agent.runtime.signals": "pyswarm.signals",
    "pyswarm.cli": "cli",
    "pyswarm.daemon": "cli.machine.initializing",
    "pyswarm.disk": "cli.machine.disk",
    "pyswarm.engine": "engine_api.structs",
    "pyswarm.joining": "cli.machine.joining",
    "pyswarm.lab": "cli.machine.lab",
    "pyswarm.leaving": "cli.machine.leaving",
}
"""Old name -> new name, of a module or of a package with all that is in it."""


def today(name: str) -> str:
    """What a module is called now; "" if it has kept its name."""
    old = name
    while old and old not in MOVED:
        old = old.rpartition(".")[0]
    return MOVED[old] + name[len(old) :] if old else ""


class _Elsewhere:
    """Loads a module by importing it under its new name. (The classes of `importlib.abc` cost every start ten
    milliseconds, and serve those alone who leave something out.)"""

    def __init__(self, name: str) -> None:
        self._name = name
        self._spec: ModuleSpec | None = None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = importlib.import_module(self._name)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """It has run already; the import system has only put the old name's spec on it."""
        module.__spec__ = self._spec

    def get_code(self, fullname: str) -> CodeType | None:
        """For `python -m OLD.NAME`."""
        from importlib.util import find_spec

        loader: Any = getattr(find_spec(self._name), "loader", None)  # one of files: it has their code
        return loader.get_code(self._name)


class Finder:
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        name = today(fullname)
        if not name:
            return None
        from importlib.util import find_spec

        if find_spec(name) is None:
            return None
        loader: Any = _Elsewhere(name)
        return ModuleSpec(fullname, loader)


def install() -> None:
    if not any(isinstance(each, Finder) for each in sys.meta_path):
        sys.meta_path.insert(0, Finder())
