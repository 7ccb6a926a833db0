"""A node asks for a reboot when its machine has a newer kernel than the running one."""

import platform
import time
from pathlib import Path

import pytest

from node_agent import kernels, power
from pyswarm.host.nodeconfig import NodeConfig


@pytest.mark.parametrize(
    ("running", "installed", "expected"),
    [
        ("6.1.0-9-amd64", "6.1.0-10-amd64", True),
        ("6.1.0-10-amd64", "6.1.0-9-amd64", False),
        ("6.1.0-40-cloud-amd64", "6.12.48+deb13-cloud-amd64", True),
        ("6.12.74+deb13-arm64", "6.12.74+deb13+1-arm64", True),
        ("6.12.43+deb13-amd64", "6.12.48+deb13-cloud-amd64", False),
        ("6.8.0-45-generic", "6.8.0-100-generic", True),
        ("6.6.31+rpt-rpi-v8", "6.6.51+rpt-rpi-2712", False),
        ("6.1.0-9-amd64", "6.1.0-10-amd64.dpkg-new", False),
        ("6.1.0", "rescue", False),
    ],
)
def test_only_a_newer_kernel_of_the_same_flavour_counts(tmp_path: Path, running, installed, expected):
    for release in (running, installed):
        (tmp_path / f"vmlinuz-{release}").touch()
    assert kernels.has_update(tmp_path, running, booted_at=time.time() + 60) == expected


def test_the_running_kernel_counts_if_it_was_replaced_since_the_boot(tmp_path: Path):
    (tmp_path / "vmlinuz-6.1.0-10-amd64").touch()
    assert kernels.has_update(tmp_path, "6.1.0-10-amd64", booted_at=time.time() - 60)


def test_a_new_kernel_asks_for_a_reboot_without_the_marker_file(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(power, "BOOT_DIRECTORY", tmp_path / "boot")
    monkeypatch.setattr(power, "REBOOT_MARKER", tmp_path / "reboot-required")
    monkeypatch.setattr(platform, "release", lambda: "6.1.0-9-amd64")
    machine = power.SystemdPower(NodeConfig(node_id="n", cluster_id="c", role="worker"))
    assert not machine.is_reboot_required()
    (tmp_path / "boot").mkdir()
    (tmp_path / "boot/vmlinuz-6.1.0-10-amd64").touch()
    assert machine.is_reboot_required()
