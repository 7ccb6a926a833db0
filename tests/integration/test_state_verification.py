"""The backups of the state and of images are verified: a leader in memory, with a real store and real restic."""

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from manager.data.backups.verifier import VERIFY_PERIOD
from manager.data.state_backups import destination, files
from manager.data.state_backups.cluster_verifier import ClusterVerifier
from manager.data.state_backups.keeper import BackupKeeper
from manager.data.transfers.locks import Locks
from manager.keys.sealer import Sealer, new_key
from manager.store import Put
from pyswarm.api import Empty
from pyswarm.diagnosis.backup_protection import protection
from pyswarm.errors import Invalid
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig
from pyswarm.objects import Cluster, ImageBackup, Secret
from pyswarm.plumbing.clock import SystemClock
from pyswarm.restic import image_snapshots
from pyswarm.restic.repository import Repository, run_restic
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
from pyswarm.specs import BackupSpec, ClusterSpec, DataBackupSpec, SecretSpec
from pyswarm.transport.rpc import Peer
from tests.etcd_rig import Member, new_root
from tests.unit.leader import SEAL, leading, unseal

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]

SECRET = "RESTIC_PASSWORD=1"


def flip_bits(repository: str) -> None:
    """Damage the largest pack file, or repair it again."""
    packs = (path for path in Path(repository, "data").rglob("*") if path.is_file())
    pack = max(packs, key=lambda path: path.stat().st_size)
    data = bytearray(pack.read_bytes())
    data[len(data) // 2] ^= 0xFF
    pack.write_bytes(data)


async def test_damage_is_found_weekly_and_cleared_after_a_repair(tmp_path):
    config = NodeConfig(node_id="n", cluster_id="c1", state_dir=f"{tmp_path}/s", run_dir=f"{tmp_path}/run")
    for directory in (
        config.state / files.DIRECTORY / files.CHUNKS,
        config.run / "manager",
        tmp_path / "image",
    ):
        directory.mkdir(parents=True)
    to, sealer, member = f"{tmp_path}/offsite", Sealer(new_key()), Member(tmp_path, new_root())
    data = Repository(to=data_location(to), secret=data_secret(SECRET), series="c1")
    (tmp_path / "image/layer").write_bytes(os.urandom(100_000))
    files.chunk_path(config.state / files.DIRECTORY, "project").write_bytes(os.urandom(100_000))
    await run_restic(data, tmp_path, tmp_path, "init")
    snapshot = await image_snapshots.upload(data, tmp_path / "cache", tmp_path / "image", "app:1", "id")
    cluster = Cluster(
        id="c1",
        spec=ClusterSpec(backup=BackupSpec(to=to, secret="restic"), data_backup=DataBackupSpec(every=60)),
        new_backup_repository=True,
        image_backups=(ImageBackup(reference="app:1", snapshot=snapshot[:8], at=1.0),),
    )

    def secret(data):
        return Secret(id="s", spec=SecretSpec(name="restic", data=data))

    await member.start()
    store = member.store()
    try:
        await store.commit([Put(cluster), Put(secret(sealer.seal(SECRET.encode())))])
        keeper = BackupKeeper(config, store, sealer, SystemClock())
        keeper.follow(cluster)
        await keeper.send_now(cluster)
        async with leading(objects=[secret(SEAL + SECRET.encode())], seconds=240) as leader:
            view = leader.controller.state.view
            await leader.put(replace(cluster, meta=view.cluster.meta))

            async def verified(after=0.0):
                now = SystemClock().now()
                clock, locks = SimpleNamespace(now=lambda: now + after), Locks()
                verifier = ClusterVerifier(
                    leader.controller, clock, locks, unseal, keeper.status, keeper.verify
                )
                await verifier.verify_due()
                entries = protection(view.cluster, keeper.status(), (), (), now)
                return [(entry.status, entry.verified_at > 0) for entry in entries]

            assert await verified() == [("protected", True)] * 2
            assert not any((config.run / "manager").iterdir()), "the key is not left behind"
            for repository in (to, data.to):
                flip_bits(repository)
            assert await verified() == [("protected", True)] * 2, "nothing is due"
            assert await verified(after=VERIFY_PERIOD) == [("unreadable", True)] * 2
            for repository in (to, data.to):
                flip_bits(repository)
            await leader.control.send_state(Empty(), Peer("admin"))
            assert await verified() == [("protected", True)] * 2
    finally:
        await store.close()
        await member.stop()


async def test_a_state_that_its_key_does_not_open_fails(tmp_path):
    staging, key = tmp_path / "staging", tmp_path / SEAL_KEY.name
    files.prepare(staging)
    files.add(staging, b"state", Sealer(new_key()), 1.0)
    Sealer(new_key()).save(key)
    repository = Repository(to=f"{tmp_path}/offsite", secret=SECRET, series="c1")
    await destination.send(repository, staging, key, create=True)
    (tmp_path / "scratch").mkdir()
    with pytest.raises(Invalid, match="cannot be opened"):
        await destination.verify(repository, tmp_path / "scratch")
