"""install-deps.sh with the real apt, which has its own root directory and only downloads."""

import hashlib
import os
import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.root, pytest.mark.needs("apt-get")]

SCRIPT = Path(__file__).parents[2] / "cli/machine/install-deps.sh"


def describe(package: str) -> str:
    return f"Package: {package}\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n"


def install_restic(root: Path, *repositories: str) -> subprocess.CompletedProcess[str]:
    """Run the script where only restic is missing. The repository `good` has it, and no other one exists."""
    directories = (
        "etc/apt/apt.conf.d",
        "etc/apt/preferences.d",
        "var/lib/apt/lists",
        "var/cache/apt/archives",
    )
    for directory in (*directories, "var/lib/dpkg", "good"):
        (root / directory).mkdir(parents=True)
    needed = subprocess.check_output(["bash", SCRIPT, "--list"], text=True).split()
    installed = {*needed, "wireguard-go"} - {"restic"}
    status = "".join(f"{describe(package)}Status: install ok installed\n\n" for package in installed)
    (root / "var/lib/dpkg/status").write_text(status)
    (root / "good/restic.deb").write_bytes(b"deb")
    (root / "good/Packages").write_text(
        f"{describe('restic')}Filename: restic.deb\nSize: 3\nSHA256: {hashlib.sha256(b'deb').hexdigest()}\n"
    )
    sources = "".join(f"deb [trusted=yes] copy:{root}/{name} ./\n" for name in repositories)
    (root / "etc/apt/sources.list").write_text(sources)
    (root / "apt.conf").write_text(
        f'Dir "{root}"; APT::Get::Download-Only "true"; APT::Sandbox::User "root";'
    )
    # The script writes /usr/sbin/policy-rc.d.
    private_sbin = ("unshare", "--mount", "sh", "-ec", 'mount -t tmpfs tmpfs /usr/sbin; exec "$@"', "-")
    environment = os.environ | {"APT_CONFIG": f"{root}/apt.conf", "DPKG_ADMINDIR": f"{root}/var/lib/dpkg"}
    return subprocess.run([*private_sbin, "bash", SCRIPT], env=environment, capture_output=True, text=True)


def test_a_dead_source_is_only_a_warning(tmp_path: Path) -> None:
    result = install_restic(tmp_path, "retired", "good")
    assert result.returncode == 0, result.stderr
    assert "retired" in result.stderr and "could not update all package lists" in result.stdout
    assert (tmp_path / "var/cache/apt/archives/restic_1_all.deb").exists()


def test_a_package_that_no_source_has_is_an_error(tmp_path: Path) -> None:
    result = install_restic(tmp_path, "retired")
    assert result.returncode == 1
    assert "Unable to locate package restic" in result.stderr
