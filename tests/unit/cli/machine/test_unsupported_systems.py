"""Unsupported systems are refused before anything changes."""

import platform
import subprocess
import sys
from dataclasses import replace

import pytest

from cli.machine import setup
from cli.main import run
from cli.ssh import checks
from cli.ssh.server import server_script

RELEASES = [
    ('ID=ubuntu\nID_LIKE=debian\nVERSION_ID="22.04"', "ubuntu 22.04 is too old"),
    ('ID=ubuntu\nID_LIKE=debian\nVERSION_ID="20.04"', "ubuntu 20.04 is too old"),
    ('ID=debian\nVERSION_ID="11"', "debian 11 is too old"),
    ('ID="rocky"\nID_LIKE="rhel centos fedora"\nVERSION_ID="9.4"', "rocky 9.4 is an RPM distribution"),
    ("ID=fedora\nVERSION_ID=42", "fedora 42 is an RPM distribution"),
    ('ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"', ""),
    ("ID=debian", ""),  # sid
]


@pytest.mark.needs("apt-get")
@pytest.mark.parametrize(("release", "refusal"), RELEASES[::3])
def test_the_probe_of_a_server_leads_to_the_refusal(tmp_path, release, refusal):
    (tmp_path / "os-release").write_text(release)
    script = server_script().decode().replace("/etc/os-release", f"{tmp_path}/os-release")
    script += "\ncheck_privileges() { :; }; probe_firewall() { :; }; probe_program() { :; }; probe"
    probed = subprocess.run(
        ["bash", "-c", script], env={"PYSWARM_STATE_DIR": str(tmp_path)}, capture_output=True, text=True
    )
    facts = replace(checks.parse(probed.stdout.splitlines()), free={})
    problems = [*checks.problems(facts, "1.0", ())]
    assert [problem[: len(refusal)] for problem in problems] == ([refusal] if refusal else [])
    node = replace(facts, member=checks.Membership("c", "n", "worker"))
    assert not [*checks.problems(node, "1.0", ())], "an existing node can still be repaired"


@pytest.mark.parametrize(("release", "refusal"), RELEASES)
def test_setup_refuses_before_it_installs(monkeypatch, capfd, release, refusal):
    fields = dict(line.split("=") for line in release.replace('"', "").splitlines())
    installed = []
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: fields)
    monkeypatch.setattr(setup, "missing", lambda: ["runc"])
    monkeypatch.setattr(setup, "install", lambda: installed.append("runc"))
    monkeypatch.setattr("os.geteuid", lambda: 0)
    assert (run(["setup", "--yes"]), installed) == ((1, []) if refusal else (0, ["runc"]))
    assert refusal in capfd.readouterr().err


def test_windows_is_refused_before_a_unix_module_is_needed():
    program = (
        "import sys, click\n"
        "sys.modules.update(dict.fromkeys(['fcntl', 'pwd', 'grp', 'termios', 'resource']))\n"
        "from cli.main import main\n"
        "sys.platform = 'win32'\n"
        "main(['init', '--help'])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith("Error: pyswarm does not run on Windows itself: install it in WSL")
