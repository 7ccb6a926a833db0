"""Tunes the interpreter for a process that runs one command, most of whose time goes to starting and ending."""

import atexit
import contextlib
import gc
import os
import sys
from collections.abc import Callable, Sequence
from typing import NoReturn

_LAZY_PACKAGES = sys.stdlib_module_names | {
    *("cli", "compose", "deployer", "engine_api"),
    *("manager", "node_admin", "node_agent", "pyswarm", "web"),
    "google",  # protobuf, which would load its unused implementation in Python
}
"""Other libraries import eagerly, because they may rely on the side effects of an import."""
_OUTLIVE_UPGRADES = frozenset({"upgrade", "ui", "port-forward"})
"""Commands that go on while pyswarm's files are replaced, after which an import would load another version."""
_RENDERERS = frozenset({"cli.output.answers", "cli.output.errors"})
"""The modules that show a command's result or error. For those commands, even their `lazy` imports load at once."""


def run_and_exit(command: Callable[[Sequence[str]], int], args: Sequence[str]) -> NoReturn:
    """Run the command, and end the process with its exit code."""
    gc.set_threshold(120_000)  # a deploy's imports create nearly this many objects, and no garbage
    if _OUTLIVE_UPGRADES.isdisjoint(args):  # an argument of the same name costs only time
        import_lazily()
    else:
        sys.set_lazy_imports_filter(_may_defer_during_upgrade)
    code: int | None = None

    @atexit.register  # first, so that it runs after the handlers that the command registers
    def _() -> None:
        if code is not None:
            _skip_teardown(code)

    code = command(args)
    sys.exit(code)


def import_lazily() -> None:
    """From now on, let a top-level import load its module when the name is first used (PEP 810)."""
    sys.set_lazy_imports_filter(_may_defer)
    sys.set_lazy_imports("all")


def _may_defer(importer: str | None, *_: object) -> bool:
    # A generated protobuf module imports others only to register their descriptors.
    return (
        importer is not None
        and importer.partition(".")[0] in _LAZY_PACKAGES
        and not importer.endswith("_pb2")
    )


def _may_defer_during_upgrade(importer: str | None, *_: object) -> bool:
    return importer not in _RENDERERS


def _skip_teardown(code: int) -> None:
    """Exit without freeing every module and object."""
    with contextlib.suppress(OSError, ValueError):  # Python's own shutdown reports a closed output
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)
