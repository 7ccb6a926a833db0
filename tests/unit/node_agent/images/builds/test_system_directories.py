"""An image's `/etc` and `/run` are found in its unpacked layers."""

from __future__ import annotations

from pathlib import Path

from node_agent.images.builds.dockerfile.system_directories import missing


def test_any_layer_can_provide_a_directory_or_a_link(tmp_path: Path) -> None:
    lower, upper = tmp_path / "lower", tmp_path / "upper"
    (lower / "etc").mkdir(parents=True)
    upper.mkdir()
    assert missing([]) == ["/etc", "/run"]
    assert missing([lower, upper]) == ["/run"]
    (upper / "run").symlink_to("/dev/null")
    assert missing([lower, upper]) == []
