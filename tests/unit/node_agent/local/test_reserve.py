"""The files of the disk reserve. tests/e2e/test_disaster.py lends them on a real full disk."""

from __future__ import annotations

from pathlib import Path

from node_agent.local.reserve import INODES, MIB, ReserveFiles


def held(directory: Path) -> tuple[int, int]:
    """Return the allocated MiB and the number of spare inodes."""
    return (directory / "space").stat().st_blocks * 512 // MIB, len(list(directory.glob("inode-*")))


def test_the_reserve_is_released_in_parts_and_taken_back(tmp_path: Path) -> None:
    files = ReserveFiles(tmp_path)
    files.top_up(3 * MIB)
    assert held(tmp_path) == (3, INODES)
    assert files.release(keep=MIB) == 3 * MIB
    assert held(tmp_path) == (1, 0)
    files.release()
    assert held(tmp_path) == (0, 0)
    files.take(3 * MIB)
    assert held(tmp_path) == (3, INODES)
