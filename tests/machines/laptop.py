"""An unprivileged client on the guests' LAN."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from tests import pinned, ssh_connections
from tests.machines import images
from tests.machines.cluster import SITE
from tests.machines.debian import CHECKOUT
from tests.machines.guest import DEADLINE, Lan

_SSH_OPTIONS = (
    *("StrictHostKeyChecking=accept-new", "KexAlgorithms=curve25519-sha256"),
    *("ConnectTimeout=120", "ServerAliveCountMax=120"),
)


class Laptop:
    """Runs the checkout's command line on the guests' LAN, in a directory with the files of SITE.

    It has downloaded the pinned files for amd64 before."""

    def __init__(self, lan: Lan, home: Path) -> None:
        self._lan, self.home = lan, home
        for name, text in SITE.items():
            (home / name).write_text(text)
        pinned.fill_cache(home)
        shutil.copy(images.ssh_key(), home / "key")
        options = (f"-o{each}" for each in (*_SSH_OPTIONS, f"UserKnownHostsFile={home}/known_hosts"))
        self._environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home),
            "PYTHONPATH": str(CHECKOUT),
            "PYSWARM_SSH": shlex.join(("ssh", "-F", "none", "-i", f"{home}/key", *options)),
        }

    def pyswarm(self, line: str, *, code: int = 0) -> str:
        """Return a command's standard output and error, once it has exited with `code`."""
        # In this user namespace the client is nobody, without capabilities, and can still read the checkout.
        nobody = ("unshare", "--map-user=65534", "--map-group=65534")
        done = subprocess.run(
            self._lan.command(*nobody, sys.executable, "-m", "cli.main", *line.split()),
            cwd=self.home,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=4 * DEADLINE,  # an installation byte-compiles all of its Python packages
        )
        print(f"$ pyswarm {line}\n{done.stdout}")
        assert done.returncode == code, done.stdout
        return done.stdout

    def close_connections(self) -> None:
        ssh_connections.close_all(self.home)
