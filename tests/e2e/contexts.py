"""Client contexts, and commands that reach a cluster through one."""

import os
import subprocess
import sys
from pathlib import Path

from tests.e2e.cluster import Cluster


def remote_cli(home: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `pyswarm` as on a machine that is not a node, and has only its contexts."""
    environment = {
        **os.environ,
        "PYSWARM_CONFIG": str(home),
        "PYSWARM_STATE_DIR": str(home / "no-state"),
        "PYSWARM_RUN_DIR": str(home / "no-run"),
    }
    command = [sys.executable, "-m", "cli.main", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, env=environment, timeout=60)


def context_of(cluster: Cluster, name: str, directory: Path) -> Path:
    """Return a home directory whose current context belongs to the given user."""
    file, home = directory / f"{name}.pyswarmcontext", directory / name
    cluster.cli("context", "export", name, str(file), "--user", name)
    remote_cli(home, "context", "import", name, str(file))
    remote_cli(home, "context", "use", name)
    return home
