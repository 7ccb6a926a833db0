"""`init`, the demo and the tests name a missing privilege. Each case really gives the privilege up."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cli.ssh import checks
from cli.ssh.server import server_script

ROOT = Path(__file__).parents[2]
NO_SYS_ADMIN = ("setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin")
NO_NET_ADMIN = ("setpriv", "--bounding-set=-net_admin", "--inh-caps=-net_admin")
CGROUPS = "/sys/fs/cgroup/memory" if Path("/sys/fs/cgroup/memory").is_mount() else "/sys/fs/cgroup"
READ_ONLY_CGROUPS = ("unshare", "--mount", "sh", "-ec", f'mount -o remount,bind,ro {CGROUPS}; exec "$@"', "-")


def run(*command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True)


@pytest.mark.parametrize(
    "command",
    [(sys.executable, "-m", "cli.main", "init"), ("scripts/install-deps.sh", "--demo")],
    ids=["init", "demo"],
)
@pytest.mark.parametrize(
    ("restriction", "privilege"),
    [
        (NO_SYS_ADMIN, "CAP_SYS_ADMIN"),
        (NO_NET_ADMIN, "CAP_NET_ADMIN"),
        (READ_ONLY_CGROUPS, f"write access to {CGROUPS}"),
    ],
)
def test_a_missing_privilege_is_named_before_anything_changes(command, restriction, privilege, tmp_path):
    result = run(
        *restriction, *command, PYSWARM_STATE_DIR=f"{tmp_path}/state", PYSWARM_RUN_DIR=f"{tmp_path}/run"
    )
    assert (result.returncode, result.stdout) == (1, "")
    assert f"this needs {privilege}," in result.stderr
    assert "pyswarm init ssh://root@server" in result.stderr
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("restriction", [(), NO_NET_ADMIN])
def test_the_probe_of_a_remote_server_names_a_missing_privilege(restriction):
    result = run(*restriction, "bash", "-c", f"{server_script().decode()}probe")
    assert result.returncode == 0, result.stderr
    problems = checks.problems(checks.parse(result.stdout.splitlines()), "1.0", ())
    needs = [problem.partition(",")[0] for problem in problems if problem.startswith("this needs")]
    assert needs == (["this needs CAP_NET_ADMIN"] if restriction else [])


@pytest.mark.parametrize(("ci", "exit_code", "summary"), [("", 0, "1 skipped"), ("true", 1, "1 error")])
def test_a_cluster_test_is_skipped_without_privileges_except_in_ci(ci, exit_code, summary):
    result = run(*NO_SYS_ADMIN, sys.executable, "-m", "pytest", "tests/e2e/test_journey.py", CI=ci)
    assert result.returncode == exit_code, result.stdout
    assert "this needs CAP_SYS_ADMIN" in result.stdout
    assert summary in result.stdout.splitlines()[-1]
