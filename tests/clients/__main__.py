"""`python -m tests.clients [--record] [SESSION...]`: runs sessions of Docker's clients against a real dockerd and a
pyswarm cluster. Prints the responses that differ, and exits with 1 if any do.

`--record` saves dockerd's responses for the tests, which run without a dockerd.
"""

import argparse
import difflib
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.clients.play import SESSIONS, Engine, expected, play
from tests.compose.differ import oracle
from tests.dockerd import dockerd, namespace
from tests.e2e.cluster import Cluster

PORT = 18080
SESSION_TIMEOUT = 1200
"""The time limit for one session, in seconds. Ansible's session is long."""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sessions", nargs="*", default=list(SESSIONS))
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()
    different = 0
    with tempfile.TemporaryDirectory(prefix="clients-") as text:
        directory = Path(text)
        reference = _run_on_dockerd(options.sessions, directory)
        actual = _run_on_pyswarm(options.sessions, directory)
    for session in options.sessions:
        if options.record:
            expected(session).write_text(reference[session])
        lines = difflib.unified_diff(
            reference[session].splitlines(),
            actual[session].splitlines(),
            "dockerd",
            "pyswarm",
            lineterm="",
            n=2,
        )
        found = "\n".join(lines)
        different += bool(found)
        print(f"{session}: {'differs' if found else 'the same'}\n{found}")
    return int(different > 0)


def _run_on_dockerd(sessions: list[str], directory: Path) -> dict[str, str]:
    with namespace("clients-docker") as inside, dockerd(directory / "there", inside) as address:
        init = ("swarm", "init", "--advertise-addr", "127.0.0.1")
        subprocess.run([oracle("docker"), "-H", address, *init], check=True, stdout=subprocess.DEVNULL)
        engine = Engine(address, PORT, inside)
        return {
            session: play(session, engine, directory / f"there-{session}", seconds=SESSION_TIMEOUT)
            for session in sessions
        }


def _run_on_pyswarm(sessions: list[str], directory: Path) -> dict[str, str]:
    cluster = Cluster(directory / "here")
    cluster.init()
    try:
        engine = Engine(f"unix://{cluster.config.docker_socket}", cluster.config.ports.join + 7)
        return {
            session: play(session, engine, directory / f"here-{session}", seconds=SESSION_TIMEOUT)
            for session in sessions
        }
    finally:
        cluster.leave()


if __name__ == "__main__":
    sys.exit(main())
