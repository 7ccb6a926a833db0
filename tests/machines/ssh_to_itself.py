"""Installs pyswarm on this machine over SSH, as a user with sudo. Only for `make test-newest`, whose root is a copy."""

import subprocess
import sys
from pathlib import Path

import pytest

from pyswarm import __version__
from tests import pinned
from tests.e2e.cluster import busybox_context, until
from tests.lane import LANE

PASSWORD = "correct horse $battery"
SERVER = "ssh://ann@127.0.0.1"
ADDRESS = "198.19.0.1"
_SET_UP = f"""
useradd --create-home --groups sudo ann
echo 'ann:{PASSWORD}' | chpasswd
echo > /run/hosts "127.0.0.1 localhost $(hostname)"; mount --bind /run/hosts /etc/hosts
ip link add uplink up type bridge
ip address add {ADDRESS}/24 dev uplink
for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
install -D -m 644 user.pub /home/ann/.ssh/authorized_keys
echo "127.0.0.1 $(cat host.pub)" > known_hosts
printf '%s\\n' "IdentityFile $PWD/user" "UserKnownHostsFile $PWD/known_hosts" > config
mkdir -p /run/sshd
/usr/sbin/sshd -h $PWD/host -o ListenAddress=127.0.0.1
"""


def output(*command, input="", code=0):
    done = subprocess.run(command, input=input, capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.timeout(900)
def test_the_servers_scripts_install_deploy_and_back_up(tmp_path, monkeypatch):
    assert "uutils" in output("ls", "--version") and "sudo-rs" in output("sudo", "--version")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PYSWARM_SSH", f"ssh -F {tmp_path}/config")
    pinned.fill_cache(tmp_path)
    output("sh", "-ec", _SET_UP)
    pyswarm = (sys.executable, "-m", "cli.main")
    init = (*pyswarm, "init", SERVER, "--sudo-password-stdin", "--advertise-addr", ADDRESS)
    init += ("--cgroup-parent", f"/pyswarm-ssh{LANE}")
    installed = "/usr/local/bin/pyswarm"

    assert "sudo refused ann" in output(*init, input="wrong\n", code=5)
    assert not Path("/usr/lib/pyswarm").exists()
    output(*init, input=f"{PASSWORD}\n")
    try:
        assert output(installed, "--version").split()[-1] == __version__
        assert Path("/usr/lib/pyswarm/bin/python").resolve().is_relative_to("/usr/lib/pyswarm/versions")
        assert "pyswarm" in output("id", "-nG", "ann").split()
        assert "already manages a cluster" in output(*init, input=f"{PASSWORD}\n")

        context = busybox_context(tmp_path)
        (context / "compose.yml").write_text(
            "services: {web: {build: ., init: true, ports: ['8080:80'], command: "
            "[sh, -c, 'echo served > /index.html; exec httpd -f -p 80 -h /']}}"
        )
        output(*pyswarm, "stack", "deploy", "-c", context / "compose.yml", "shop")
        curl = ("curl", "-s", "--max-time", "5", f"http://{ADDRESS}:8080")
        until(lambda: subprocess.run(curl, capture_output=True).stdout == b"served\n", "the page is served")

        Path("/etc/sudoers.d/ann").write_text("ann ALL=(ALL) NOPASSWD: ALL\n")
        output(*pyswarm, "backup", "backup")
        assert Path("backup").stat().st_size
    finally:
        output("env", "HOME=/root", installed, "leave", "--force")
