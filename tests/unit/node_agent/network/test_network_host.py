"""The agent's changes to the host's network settings, for different initial states."""

from pathlib import Path

import pytest

from node_agent.network import host

BRIDGE_FILTER = """#!/bin/sh
mkdir {0} && for name in iptables ip6tables arptables; do echo 1 > {0}/bridge-nf-call-$name; done
"""


def _filtered(bridge: Path) -> list[str]:
    return [path.read_text().strip() for path in sorted(bridge.iterdir())]


def test_loading_the_bridge_filter_does_not_affect_the_hosts_bridges(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bridge = tmp_path / "bridge"
    modprobe = tmp_path / "modprobe"
    modprobe.write_text(BRIDGE_FILTER.format(bridge))
    modprobe.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    host.load_bridge_filter(bridge)
    assert _filtered(bridge) == ["0", "0", "0"], "guests on a bridge keep their network"
    (bridge / "bridge-nf-call-iptables").write_text("1")
    host.load_bridge_filter(bridge)
    assert _filtered(bridge) == ["0", "0", "1"], "settings are kept if the module was already loaded"


def test_neighbour_limits_are_only_raised(tmp_path: Path) -> None:
    default = tmp_path / "ipv4" / "neigh" / "default"
    default.mkdir(parents=True)
    for name, value in (("gc_thresh1", 128), ("gc_thresh2", 512), ("gc_thresh3", 131072)):
        (default / name).write_text(f"{value}\n")
    host.raise_neighbour_limits(tmp_path)
    now = [int((default / f"gc_thresh{number}").read_text()) for number in (1, 2, 3)]
    assert now == [8192, 49152, 131072]
