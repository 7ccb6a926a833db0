"""Runs the programs that an installation needs."""

import os
import subprocess
from pathlib import Path

from pyswarm.bootstrap.pins import BootstrapError


def run(*command: str | Path, **variables: str) -> str:
    """Run a command with more environment variables, and return its output.

    Raises BootstrapError with the last lines of its errors."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, **variables},
        cwd="/",  # `python -m` would prefer a checkout in the working directory
    )
    if done.returncode:
        lines = (done.stderr.strip() or done.stdout.strip()).splitlines()
        raise BootstrapError("\n".join(lines[-4:]) or f"{command[0]} exited with code {done.returncode}")
    return done.stdout
