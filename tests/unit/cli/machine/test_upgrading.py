"""The order of node upgrades, the choice of packages, and the conditions that stop an upgrade."""

import dataclasses
import io
from pathlib import Path
from types import SimpleNamespace

import pytest

from cli.output.status_line import StatusLine
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import ManagerStatus, Node, NodeDescription, NodeState, NodeStatus
from pyswarm.operations.upgrades.packages import resolve
from pyswarm.operations.upgrades.rolling import downgrade_warning, health_problem, upgrade_order
from pyswarm.self_update.packages import choose, version_of


def node(name: str, manager: str = "", state: NodeState = NodeState.READY) -> Node:
    """Return a node. `manager` is "" for a worker, or else `leader`, `reachable` or `unreachable`."""
    status = ManagerStatus(
        leader=manager == "leader",
        reachability="unreachable" if manager == "unreachable" else "reachable",
    )
    return Node(
        id=name,
        description=NodeDescription(hostname=name),
        status=NodeStatus(state=state),
        manager_status=status if manager else None,
    )


def test_managers_come_first_and_the_leader_last() -> None:
    nodes = [node("w2"), node("m1", "leader"), node("w1"), node("m3", "reachable"), node("m2", "reachable")]
    assert [each.hostname_or_id for each in upgrade_order(nodes)] == ["m2", "m3", "w1", "w2", "m1"]


def test_no_node_is_upgraded_while_the_cluster_is_unhealthy() -> None:
    healthy = [node("m1", "leader"), node("w1")]
    assert health_problem(healthy[1], healthy) == ""
    assert "m2" in health_problem(healthy[1], [*healthy, node("m2", "unreachable")])
    assert "down" in health_problem(node("w1", state=NodeState.DOWN), healthy)


WHEEL = "a/pyswarm-1.2-py3-none-any.whl"
DEBIAN_12, DEBIAN_13 = "pyswarm_1.2+debian12_amd64.deb", "pyswarm_1.2+debian13_amd64.deb"


@pytest.mark.parametrize(
    ("system", "files", "chosen"),
    [
        ("debian12_amd64", [WHEEL], WHEEL),
        ("", ["h2-1-py3-none-any.whl", DEBIAN_12, WHEEL], WHEEL),
        ("debian12_amd64", [WHEEL, DEBIAN_13, DEBIAN_12], DEBIAN_12),
        ("debian12_arm64", [DEBIAN_12, WHEEL], WHEEL),
    ],
)
def test_a_node_gets_the_package_that_fits_it(system, files, chosen):
    assert choose(map(Path, files), system) == Path(chosen)


def test_a_package_for_another_system_is_refused():
    with pytest.raises(Invalid, match=r"matches the node's system \(debian12_arm64\)"):
        choose([Path(DEBIAN_12)], "debian12_arm64")


def test_the_version_is_read_from_a_package_name() -> None:
    assert version_of("pyswarm_0.3.0+debian12_amd64.deb") == "0.3.0"
    assert version_of("pyswarm-0.3.0rc1-py3-none-any.whl") == "0.3.0rc1"
    assert version_of("other-0.3.0-py3-none-any.whl") == ""


def test_a_file_that_is_not_a_package_is_refused(tmp_path: object) -> None:
    place = Path(str(tmp_path))
    for name in ("pyswarm-1.0-py3-none-any.whl", "pyswarm-2.0-py3-none-any.whl", "notes.txt"):
        (place / name).touch()
    files = [str(place / name) for name in sorted(each.name for each in place.iterdir())]
    with pytest.raises(NotFound, match="no such file"):
        resolve(["missing.deb"], place)
    with pytest.raises(Invalid, match=r"versions 1\.0, 2\.0"):
        resolve(files[1:], place)
    with pytest.raises(Invalid, match="not pyswarm packages"):
        resolve(files[:1], place)
    assert dataclasses.asdict(resolve(files[1:2], place))["version"] == "1.0"


def test_a_downgrade_causes_a_warning() -> None:
    nodes = [Node(id="n", description=NodeDescription(hostname="m1", engine_version="0.10.0"))]
    assert "0.9.1 is a downgrade for m1 (0.10.0)" in downgrade_warning(nodes, "0.9.1")
    assert [downgrade_warning(nodes, version) for version in ("0.10.0", "1.0rc1")] == ["", ""]


@pytest.mark.parametrize(
    ("terminal", "expected"),
    [
        (False, "[0:00] w1: installing\n[1:05] w1: checking\n"),
        (True, "\r\x1b[K[0:00] w1: installing\r\x1b[K[1:05] w1: checking\r\x1b[K"),
    ],
)
def test_each_step_is_shown_once_with_the_elapsed_time(terminal: bool, expected: str) -> None:
    out, clock = io.StringIO(), SimpleNamespace(monotonic=lambda: 100.0)
    out.isatty = lambda: terminal
    status = StatusLine(out, clock)
    status.show("w1: installing")
    clock.monotonic = lambda: 165.0
    status.show("w1: installing")
    status.show("w1: checking")
    status.clear()
    assert out.getvalue() == expected
