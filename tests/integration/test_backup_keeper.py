"""Automatic backups of a real store report their problems as the node's findings."""

import asyncio
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from manager.data.state_backups import destination, files
from manager.data.state_backups.keeper import BackupKeeper, Destination
from manager.keys.sealer import Sealer, new_key
from manager.store import Put
from node_agent.health.report import HealthMonitor
from pyswarm.errors import Invalid
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig
from pyswarm.objects import ChunkSummary, Cluster, ImageBackup, Secret, StoredBundle, StoredChunk
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups.image_rules import state_tag
from pyswarm.rules.backups.retention import REQUESTED_TAG
from pyswarm.specs import BackupSpec, ClusterSpec, ContainerSpec, SecretSpec
from tests.etcd_rig import Member, new_root
from tests.unit import rounds

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


async def test_omitted_files_and_a_failing_destination_are_reported(tmp_path: Path) -> None:
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=f"{tmp_path}/state", run_dir=f"{tmp_path}/run")
    (config.state / "manager").mkdir(parents=True)
    (tmp_path / "file").touch()
    sealer, member = Sealer(new_key()), Member(tmp_path, new_root())
    bundle = StoredBundle(
        id="b", chunks=(ChunkSummary(id="small", stored=1), ChunkSummary(id="huge", stored=3 << 30))
    )
    chunks = [StoredChunk(id=bundle.chunk_key(chunk.id), data=sealer.seal(b"x")) for chunk in bundle.chunks]
    secret = Secret(id="s", spec=SecretSpec(name="restic", data=sealer.seal(b"RESTIC_PASSWORD=1")))

    def checks() -> set[str]:
        return {finding.check for finding in HealthMonitor(lambda: config, SystemClock()).findings()}

    await member.start()
    store = member.store()
    try:
        await store.commit([Put(obj) for obj in (Cluster(id="c"), secret, bundle, *chunks)])
        keeper = BackupKeeper(config, store, sealer, SystemClock())
        async with (
            store.campaign(config.api_address, 60),
            run_concurrently(keeper.keep_sending()),
            asyncio.timeout(60),
        ):
            for to in (f"{tmp_path}/file/repository", ""):
                keeper.follow(Cluster(id="c", spec=ClusterSpec(backup=BackupSpec(to=to, secret="restic"))))
                while ("backup-destination" in checks()) != bool(to):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
    finally:
        await store.close()
        await member.stop()
    assert "state-backup" in checks() and not (config.run / SEAL_KEY).exists()
    saved = files.load(files.listed(config.state / files.DIRECTORY)[0].path, sealer).objects
    assert [c.stored for obj in saved if isinstance(obj, StoredBundle) for c in obj.chunks] == [1, 0]


async def test_a_snapshot_names_the_images_that_it_needs_and_counts_without_pruning(
    tmp_path: Path, monkeypatch
) -> None:
    prune = AsyncMock(side_effect=Invalid("refused"))
    monkeypatch.setattr(destination, "prune", prune)
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=f"{tmp_path}/state", run_dir=f"{tmp_path}/run")
    (config.state / "manager").mkdir(parents=True)
    (config.run / "manager").mkdir(parents=True)
    sealer, member = Sealer(new_key()), Member(tmp_path, new_root())
    secret = Secret(id="s", spec=SecretSpec(name="restic", data=sealer.seal(b"RESTIC_PASSWORD=1")))
    cluster = Cluster(id="c", image_backups=(ImageBackup(reference="pulled:1", in_registry=True),))
    services = [
        rounds.service(name, container=ContainerSpec(image=f"{name}:1")) for name in ("built", "pulled")
    ]
    spec = BackupSpec(to=f"{tmp_path}/repository", secret="restic")
    await member.start()
    store = member.store()
    try:
        await store.commit([Put(obj) for obj in (cluster, secret, *services)])
        keeper = BackupKeeper(config, store, sealer, SystemClock())
        keeper.follow(replace(cluster, spec=ClusterSpec(backup=spec)))
        for keeps_all, attempts in ((True, 0), (False, 1), (False, 1)):
            await keeper.send(Destination(spec, "c", is_new=True, keeps_all=keeps_all), requested=keeps_all)
            assert prune.call_count == attempts
        assert (keeper.status().error, keeper.status().prune_error) == ("", "refused")
    finally:
        await store.close()
        await member.stop()
    repository = Repository(to=spec.to, secret="RESTIC_PASSWORD=1", series="c")
    assert await destination.retained_tags(repository) == {"c", REQUESTED_TAG, state_tag("built:1")}
