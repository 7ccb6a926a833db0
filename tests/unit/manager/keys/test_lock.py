"""Autolock: a manager's key files with and without it, and turning it off again."""

from dataclasses import replace
from pathlib import Path

import pytest

from manager.keys import lock
from manager.keys.ca import Authority
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer, new_key
from manager.keys.sealer import new_key as new_seal_key
from pyswarm.errors import Fatal, Invalid, Locked, PermissionDenied
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import NodeConfig, write_private
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki


@pytest.fixture
def config(tmp_path: Path) -> NodeConfig:
    """A manager's directories, with its keys in plain text."""
    made = NodeConfig(
        node_id="m1",
        cluster_id="c1",
        role="manager",
        state_dir=str(tmp_path / "state"),
        run_dir=str(tmp_path / "run"),
    )
    for directory in (made.certs, made.state / "manager", made.run):
        directory.mkdir(parents=True)
    write_private(made.certs / "node.key", pki.new_key())
    Sealer.create(made.state / nodeconfig.SEAL_KEY)
    return made


def vault(config: NodeConfig) -> Vault:
    """Return the key vault as a newly started manager sees it."""
    return Vault(config.state, config.run)


def on_disk(config: NodeConfig) -> bytes:
    """Return the content of all files in the state directory, without following links."""
    return b"".join(p.read_bytes() for p in config.state.rglob("*") if p.is_file() and not p.is_symlink())


def test_locked_keys_are_not_on_disk_in_plain_text(config: NodeConfig) -> None:
    node_key = config.cert("node.key")
    opened, key = vault(config), lock.as_text(new_key())
    sealer = opened.load()
    assert opened.follow(sealer, key)
    assert not opened.follow(sealer, key), "the second call has nothing to do"
    held = on_disk(config)
    assert b"PRIVATE KEY" not in held
    assert all(k.hex().encode() not in held and k not in held for k in sealer.keys)
    assert vault(config).locked
    assert config.cert("node.key") == node_key, "the agent can still read the key from the tmpfs"
    with pytest.raises(Fatal, match="encryption key"):
        vault(config).load()


def test_only_the_unlock_key_opens_the_vault(config: NodeConfig) -> None:
    node_key, first = config.cert("node.key"), vault(config)
    sealer, key = first.load(), lock.as_text(new_key())
    first.follow(sealer, key)
    (config.run / "node.key").unlink()  # as a reboot does
    with pytest.raises(Locked, match="pyswarm unlock"):
        config.cert("node.key")
    for wrong, error in (
        (lock.as_text(new_key()), PermissionDenied),
        (key[:-1], Invalid),
        ("SWMKEY-1-", Invalid),
        (key.removeprefix("SWMKEY-1-"), Invalid),
        ("", Invalid),
    ):
        with pytest.raises(error) as refused:
            vault(config).open(wrong)
        assert wrong[9:] == "" or wrong[9:] not in str(refused.value)
    again = vault(config)
    assert again.open(f" {key}\n").keys == sealer.keys
    assert config.cert("node.key") == node_key
    assert not again.follow(sealer, key)


def test_rotated_key_replaces_the_old_one(config: NodeConfig) -> None:
    opened = vault(config)
    sealer, old, new = opened.load(), lock.as_text(new_key()), lock.as_text(new_key())
    opened.follow(sealer, old)
    assert opened.follow(sealer, new)
    with pytest.raises(PermissionDenied, match="use the previous key"):
        vault(config).open(old)
    assert vault(config).open(new).keys == sealer.keys


def test_disabling_autolock_stores_the_keys_in_plain_text_again(config: NodeConfig) -> None:
    node_key, opened = config.cert("node.key"), vault(config)
    sealer = opened.load()
    assert not opened.follow(sealer, "")
    opened.follow(sealer, lock.as_text(new_key()))
    assert opened.follow(sealer, "")
    assert not vault(config).locked
    assert vault(config).load().keys == sealer.keys
    key = config.certs / "node.key"
    assert not key.is_symlink() and key.read_bytes() == node_key and key.stat().st_mode & 0o777 == 0o600
    assert not (config.run / "node.key").exists()
    assert not (config.state / nodeconfig.LOCKED_KEYS).exists()


def test_interrupted_locking_is_completed_at_the_next_start(config: NodeConfig) -> None:
    """The manager is killed after it wrote the locked file, but before it removed the plain-text one."""
    opened, key = vault(config), lock.as_text(new_key())
    sealer = opened.load()
    opened.follow(sealer, key)
    sealer.save(config.state / nodeconfig.SEAL_KEY)
    started = vault(config)
    assert not started.locked
    assert started.load().keys == sealer.keys
    assert started.follow(sealer, key)
    assert vault(config).locked


def test_a_damaged_key_file_is_refused_like_a_wrong_key(config: NodeConfig) -> None:
    opened, key = vault(config), lock.as_text(new_key())
    opened.follow(opened.load(), key)
    path = config.state / nodeconfig.LOCKED_KEYS
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(PermissionDenied):
        vault(config).open(key)


def test_the_unlock_key_is_stored_encrypted_and_only_while_autolock_is_on() -> None:
    authority = Authority(Sealer(new_seal_key()), SystemClock())
    open_cluster = authority.locked(authority.create_cluster("c1", ClusterSpec()))
    assert authority.unlock_key(open_cluster) == ""
    first = authority.locked(replace(open_cluster, spec=ClusterSpec(autolock=True)))
    key = authority.unlock_key(first)
    assert lock.parse(key) not in first.unlock_key
    assert authority.locked(first) == first
    assert authority.unlock_key(authority.locked(first, rotate=True)) not in ("", key)
    assert authority.locked(replace(first, spec=ClusterSpec())).unlock_key == b""
