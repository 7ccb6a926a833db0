"""Which disks can hold containers' layers: real file systems, mounted for the test."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from node_admin.disk import check_layers
from pyswarm.errors import Fatal

pytestmark = pytest.mark.root


@pytest.fixture
def overlay(tmp_path: Path) -> Iterator[Path]:
    """A directory on an overlay, as inside a container."""
    for name in ("lower", "upper", "work", "merged"):
        (tmp_path / name).mkdir()
    options = f"lowerdir={tmp_path}/lower,upperdir={tmp_path}/upper,workdir={tmp_path}/work"
    merged = tmp_path / "merged"
    subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", merged], check=True)
    yield merged
    subprocess.run(["umount", merged], check=True)


def test_checking_a_suitable_disk_leaves_it_unchanged(tmp_path: Path) -> None:
    check_layers(tmp_path / "not" / "yet" / "there")
    assert list(tmp_path.iterdir()) == []
    assert str(tmp_path) not in Path("/proc/self/mounts").read_text()


def test_an_overlay_on_an_overlay_is_refused_before_anything_is_created(overlay: Path) -> None:
    with pytest.raises(Fatal, match=r"it is on overlayfs.*--state-dir"):
        check_layers(overlay / "state")
    assert list(overlay.iterdir()) == []
