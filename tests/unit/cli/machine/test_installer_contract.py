"""The installer of one release restarts the daemons of another, in both directions."""

import importlib.util
import os
import subprocess
import sys
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.host import nodeconfig
from pyswarm.self_update import installing
from tests.e2e.versions import PREVIOUS_CODE, ROOT

STAND_INS = """
import sys
try:
    from pyswarm.host import daemons, tmpfs
except ImportError as error:  # Python would go on, and start real daemons
    sys.exit(error)

def recorder(name):
    def record(_):
        with open(sys.argv[-1] + "/steps", "a") as file:
            print(name, file=file)
    return record

daemons.stop, tmpfs.ensure, daemons.start = map(recorder, ("stop", "mount", "start"))
"""
"""Every Python process of a test loads this as `sitecustomize`, so that it only records what it would do."""
RESTART = """
import sys
for name in [name for name in sys.modules if name.partition(".")[0] == "pyswarm"]:
    del sys.modules[name]  # `sitecustomize` has imported the machine's code
sys.path.insert(0, sys.argv[1])
from pyswarm.self_update import installing

assert installing.__file__.startswith(sys.argv[1])
installing._restart(sys.executable, installing.Job(sys.argv[2], sys.argv[2], ()))
"""


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("previous")
    with tarfile.open(PREVIOUS_CODE) as archive:
        archive.extractall(directory, filter="data")
    return directory


class Machine:
    """A node's directories, with the code of one release."""

    def __init__(self, directory: Path, code: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.state = directory
        config = nodeconfig.NodeConfig(node_id="n", cluster_id="c")
        nodeconfig.save(replace(config, state_dir=str(directory), run_dir=str(directory)))
        (directory / "sitecustomize.py").write_text(STAND_INS)
        (directory / "steps").touch()
        monkeypatch.setenv("PYTHONPATH", os.pathsep.join(map(str, (directory, code))))

    def steps(self) -> list[str]:
        return (self.state / "steps").read_text().split()

    def run_installer_of(self, release: Path) -> subprocess.CompletedProcess[str]:
        """Let that release's installer restart the daemons of this machine's code."""
        command = [sys.executable, "-c", RESTART, release, self.state]
        return subprocess.run(command, cwd="/", capture_output=True, text=True, check=False)


@pytest.mark.parametrize("is_downgrade", [False, True])
def test_this_installer_restarts_either_release(is_downgrade, previous, tmp_path, monkeypatch):
    machine = Machine(tmp_path, previous if is_downgrade else ROOT, monkeypatch)
    installing._restart(sys.executable, installing.Job(str(tmp_path), str(tmp_path), ()))
    assert machine.steps() == ["stop", "mount", "start"]


def test_the_previous_installer_restarts_this_release(previous, tmp_path, monkeypatch):
    machine = Machine(tmp_path, ROOT, monkeypatch)
    done = machine.run_installer_of(previous)
    assert (done.returncode, machine.steps()) == (0, ["stop", "mount", "start"]), done.stderr


REPORT_AFTER_REPLACEMENT = """
import sys
import cli.commands.upgrade, cli.main, pyswarm.contexts, pyswarm.transport.rpc
from pyswarm.operations.upgrades.rolling import UpgradeFailed

for name, module in [*sys.modules.items()]:
    if name.partition(".")[0] in ("cli", "pyswarm") and hasattr(module, "__path__"):
        module.__path__ = ["/".join((sys.argv[1], *name.split(".")))]
from pyswarm.contexts.connection_errors import explain
from pyswarm.host.full_disk import problem
from pyswarm.host.manager_findings import damage
sys.stderr.isatty = lambda: True
cli.main._report_error(UpgradeFailed("w1 was rolled back\\nit is broken"), debug=False)
"""
"""The previous release's command imports these modules only on a failure, when its own node may have new files."""


def test_the_previous_command_reports_a_failure_after_its_files_were_replaced(previous):
    command = [sys.executable, "-c", REPORT_AFTER_REPLACEMENT, ROOT]
    done = subprocess.run(command, cwd=previous, capture_output=True, text=True, check=False)
    assert done.stderr == "Error: w1 was rolled back\nit is broken\n"


@pytest.mark.parametrize(
    "module",
    [
        "manager.main",  # systemd units, the supervisor and the installer
        "node_agent.main",
        "node_agent.after_stop",  # the agent's unit, when the old agent stops
        "node_agent.dns_stand_in",  # a shell that the old agent leaves behind
        "pyswarm.host.tmpfs",  # the units, after a power cut during an upgrade
        "pyswarm.host.supervisor",  # an old daemon whose supervisor has exited
        "pyswarm.self_update.__main__",  # the installer
        "pyswarm.bootstrap.__main__",  # the installer and `server.sh`
        "pyswarm.contexts.ssh.relay",  # the `docker` script
        "cli.main",  # the `pyswarm` script
    ],
)
def test_a_module_that_another_release_runs_keeps_its_name(module):
    assert importlib.util.find_spec(module) is not None
