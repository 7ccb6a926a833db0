"""Cluster backups without a server: the file format, corruption, and restoring."""

import zlib
from dataclasses import replace
from pathlib import Path

import pytest

from manager.store import Put, backup, backup_images
from manager.store.backup import MAGIC, Backup
from pyswarm.errors import Invalid
from pyswarm.objects import Cluster, Meta, Node, Object, Secret, Service, Task
from pyswarm.specs import SecretSpec, ServiceSpec
from tests.memory_store import MemoryStore

OBJECTS: tuple[Object, ...] = (
    Cluster(id="c"),
    Node(id="n"),
    Secret(id="x", spec=SecretSpec(name="x", data=bytes(range(256)))),
    Service(id="s", spec=ServiceSpec(name="web", labels={"a": "b"})),
    Task(id="t", service_id="s", slot=3, meta=Meta(created_at=1.5)),
)


async def test_a_backup_contains_all_objects_of_the_store() -> None:
    store = MemoryStore()
    await store.commit([Put(obj) for obj in OBJECTS])
    taken = await backup.take(store, 5.0, [b"k" * 32])
    assert taken.revision == (await store.list()).revision
    restored = backup.unpack(backup.pack(taken)).objects
    plain = [replace(o, meta=replace(o.meta, version=0)) for o in restored]
    assert plain == sorted(OBJECTS, key=lambda o: type(o).__name__.lower())


def test_a_saved_backup_loads_unchanged(tmp_path: Path) -> None:
    original = Backup(1.5, 7, OBJECTS, (b"k" * 32, b"l" * 32))
    backup.save(original, tmp_path / "b")
    assert backup.load(tmp_path / "b") == original


def test_empty_backup() -> None:
    assert backup.unpack(backup.pack(Backup(0, 0, ()))) == Backup(0, 0, ())


def test_a_damaged_backup_is_reported_with_the_cause(tmp_path: Path) -> None:
    good = backup.pack(Backup(1.5, 7, OBJECTS))
    whole = zlib.decompress(good[len(MAGIC) :])
    middle = len(good) // 2
    for bad, reason in (
        (b"hello", "not a pyswarm backup"),
        (b"", "not a pyswarm backup"),
        (good[:-5], "damaged or cut short"),
        (good[:middle] + bytes((good[middle] ^ 0x55,)) + good[middle + 1 :], "damaged"),
        (MAGIC + zlib.compress(whole[:100] + b"x" + whole[101:]), "checksum"),
    ):
        path = tmp_path / "b"
        path.write_bytes(bad)
        with pytest.raises(Invalid, match=f"{path}: .*{reason}"):
            backup.load(path)
    with pytest.raises(Invalid, match="No such file"):
        backup.load(tmp_path / "missing")


def test_an_encrypted_backup_opens_only_with_its_passphrase(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backup, "COST", 16)
    original, path = Backup(1.5, 7, OBJECTS, (b"k" * 32,)), tmp_path / "b"
    backup.save(original, path, "correct horse")
    assert backup.is_encrypted(path)
    assert backup.load(path, "correct horse") == original
    for passphrase, reason in (("", "--passphrase-file"), ("wrong", "not the passphrase")):
        with pytest.raises(Invalid, match=reason):
            backup.load(path, passphrase)
    data = path.read_bytes()
    assert data != backup.encrypted(backup.pack(original), "correct horse"), (
        "each encryption gives different bytes"
    )
    for bad in (data[:40], data[:-1], data[:60] + bytes((data[60] ^ 1,)) + data[61:]):
        path.write_bytes(bad)
        with pytest.raises(Invalid, match="not the passphrase that it was made with, or the file is damaged"):
            backup.load(path, "correct horse")


def test_a_plain_backup_needs_no_passphrase(tmp_path: Path) -> None:
    backup.save(Backup(1.5, 7, OBJECTS), tmp_path / "b")
    assert not backup.is_encrypted(tmp_path / "b")
    assert backup.load(tmp_path / "b", "unused") == Backup(1.5, 7, OBJECTS)
    with pytest.raises(Invalid, match="cannot read"):
        backup.is_encrypted(tmp_path / "other")


@pytest.mark.parametrize("passphrase", ["", "correct horse"])
def test_images_and_volumes_are_appended_after_the_state(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, passphrase: str
) -> None:
    monkeypatch.setattr(backup, "COST", 2)
    file, original = tmp_path / "b", Backup(1.5, 7, OBJECTS, (b"k" * 32,))
    backup.save(original, file, passphrase)
    assert list(backup_images.archives(file, passphrase)) == []
    with backup_images.adding(file, passphrase) as writer:
        for archive in ((b"one", b"two"), (b"three",)):
            for piece in archive:
                writer.write(piece)
            writer.end()
        for name in ("data", "empty"):
            writer.begin_volume(name)
            if name == "data":
                writer.write(b"rows")
            writer.end()
    assert backup.load(file, passphrase) == original

    def read(passphrase: str) -> list[tuple[str, bytes]]:
        found = backup_images.archives(file, passphrase)
        return [(archive.volume, b"".join(archive.pieces)) for archive in found]

    assert read(passphrase) == [("", b"onetwo"), ("", b"three"), ("data", b"rows"), ("empty", b"")]
    with pytest.raises(Invalid, match="images are damaged"):
        read("battery staple")
    if passphrase:
        whole = file.read_bytes()
        file.write_bytes(whole[:-60] + bytes((whole[-60] ^ 1,)) + whole[-59:])
        with pytest.raises(Invalid, match="images are damaged"):
            read(passphrase)
