"""Listing automatic backups, and keeping one across a restore."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from cli.backups import state_table
from cli.machine import leaving
from manager.data.state_backups import files
from manager.keys.lock import Vault, as_text
from manager.keys.sealer import Sealer, new_key
from manager.store import backup
from node_admin import disk
from node_admin import state_backups as state
from pyswarm.errors import Invalid
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.objects import Cluster
from tests.unit.cli.machine.sample_config import config
from tests.unit.cli_manager import CliManager, Program

SEALER = Sealer(new_key())


def back_up(state_dir: Path, *contents: bytes) -> Path:
    """Add backups, and return the newest."""
    directory = state_dir / files.DIRECTORY
    directory.mkdir(parents=True, exist_ok=True)
    for content in contents:
        files.add(directory, content, SEALER, 1000)
    return files.listed(directory)[0].path


def test_the_list_marks_damaged_backups_if_it_has_the_key(tmp_path: Path) -> None:
    newest = back_up(tmp_path, b"old", b"new")
    newest.write_bytes(newest.read_bytes()[:-1])
    assert state_table.list_backups(tmp_path).text.split().count("unchecked") == 2
    SEALER.save(tmp_path / SEAL_KEY)
    _, first, second = state_table.list_backups(tmp_path).text.splitlines()
    assert "unreadable" in first.split() and "intact" in second.split()


def test_the_replaced_state_outlasts_rotation_and_its_own_restore(tmp_path: Path) -> None:
    old = back_up(tmp_path, b"old")
    assert state.keep_replaced(tmp_path, SEALER, old) is None
    replaced = back_up(tmp_path, b"replaced").read_bytes()
    kept = state.keep_replaced(tmp_path, SEALER, old)
    assert kept is not None
    back_up(tmp_path, *[b"restored"] * files.KEEP_LAST)
    assert state.keep_replaced(tmp_path, SEALER, kept) is None
    assert kept.read_bytes() == replaced


def test_a_client_without_ssh_is_told_where_backups_work(tmp_path: Path) -> None:
    for argument in ("--list", str(tmp_path / "file")):
        arguments = ["--state-dir", str(tmp_path), "-H", "tcp://127.0.0.1:2378", "backup", argument]
        result = CliRunner().invoke(Program("pyswarm"), arguments)
        assert result.exit_code == 1 and "-H ssh://" in result.stderr


@pytest.mark.parametrize(("own_cluster", "code"), [("selected", 0), ("other", 1)])
def test_this_machines_state_does_not_stand_in_for_another_clusters(tmp_path, own_cluster, code) -> None:
    nodeconfig.save(config(tmp_path, cluster_id=own_cluster))
    back_up(tmp_path, b"state")
    (tmp_path / "remote").mkdir()
    with CliManager(tmp_path / "remote", objects=[Cluster(id="selected")]) as manager:
        arguments = [
            "--state-dir",
            str(tmp_path),
            "-H",
            f"unix://{manager.run_dir}/pyswarm.sock",
            "backup",
            "--list",
        ]
        result = CliRunner().invoke(Program("pyswarm"), arguments)
    assert (result.exit_code, "a manager of that cluster" in result.stderr) == (code, bool(code))


@pytest.mark.parametrize("unlock_key", ["", as_text(new_key())], ids=["plain", "autolock"])
def test_the_backups_outlast_leaving_until_a_purge(tmp_path, monkeypatch, unlock_key) -> None:
    for name in ("stop", "take_down"):
        monkeypatch.setattr(leaving, name, Mock())
    node = replace(config(tmp_path, managers=()), run_dir=str(tmp_path / "agent/run"))
    (tmp_path / "photos").mkdir()
    named = {}
    for cluster in ("first", "second"):  # a new cluster in between must not displace the first one's
        nodeconfig.save(node)
        saved = backup.Backup(created_at=1, revision=1, objects=(Cluster(id=cluster),), seal_keys=())
        back_up(tmp_path, backup.pack(saved))
        for directory in (node.run, tmp_path / "certs"):
            directory.mkdir(parents=True)
        (tmp_path / "certs/node.key").write_text("key")
        SEALER.save(tmp_path / SEAL_KEY)
        Vault(node.state, node.run).follow(SEALER, unlock_key)
        (warning,) = leaving.leave(node.state, node.run, force=True)
        named[cluster] = Path(warning.split("`")[1].removeprefix("pyswarm restore "))
        assert disk.is_ours(tmp_path) and not (tmp_path / "manager").exists()
    for cluster, file in named.items():
        assert state.read(file, unlock_key).objects[0].id == cluster
    if unlock_key:
        with pytest.raises(Invalid, match="unlock key"):
            state.read(named["first"], "")
    leaving.leave(node.state, node.run, force=True, purge=True)
    assert [path.name for path in tmp_path.iterdir()] == ["photos"]
