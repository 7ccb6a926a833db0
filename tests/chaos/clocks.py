"""Gives a lab machine its own wall clock, which can be set while its processes run.

Linux has no namespace for the wall clock, so this uses libfaketime for pyswarm's own processes (and their TLS). It does
not affect etcd, because Go bypasses the C library. The monotonic clock is shared and never set, as on a real machine.
"""

import contextlib
import json
import os
from pathlib import Path

from cli.machine.lab import Machine
from pyswarm.errors import MissingProgram

LIBRARY = "faketime/libfaketimeMT.so.1"
DELAY = 1.0
"""The seconds until running processes see a new time."""
_SITECUSTOMIZE = Path(__file__).parent / "clockwork"
_SHARED_MEMORY = Path("/dev/shm")


def attach(machine: Machine, seconds: int = 0) -> None:
    """Give a machine its own clock, offset by `seconds`. Call this before anything runs on it."""
    library = next(iter(sorted(Path("/usr/lib").glob(f"*/{LIBRARY}"))), None)
    if library is None:
        raise MissingProgram("libfaketime", "faketime", "it sets the clocks of a lab's machines")
    path = [str(_SITECUSTOMIZE), *filter(None, [os.environ.get("PYTHONPATH")])]
    variables = {
        "LD_PRELOAD": str(library),
        "FAKETIME_TIMESTAMP_FILE": str(_file(machine)),
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_CACHE_DURATION": str(int(DELAY)),
        "FAKETIME_SKIP_CMDS": "conmon,runc,crun,etcd,buildah",
        "PYTHONPATH": os.pathsep.join(path),
    }
    set_offset(machine, seconds)
    (machine.directory / "environment.json").write_text(json.dumps(variables))


def set_offset(machine: Machine, seconds: int) -> None:
    """Set the machine's clock ahead by this many seconds, or back if the number is negative."""
    fresh = _file(machine).with_suffix(".new")
    fresh.write_text(f"{seconds:+d}\n")
    fresh.replace(_file(machine))


def _file(machine: Machine) -> Path:
    return machine.directory / "clock"


def clear() -> None:
    """Remove the shared memory that libfaketime leaves behind in processes that were killed."""
    for path in (*_SHARED_MEMORY.glob("faketime_shm_*"), *_SHARED_MEMORY.glob("sem.faketime_sem_*")):
        if not Path(f"/proc/{path.name.rpartition('_')[2]}").exists():
            with contextlib.suppress(FileNotFoundError):
                path.unlink()
