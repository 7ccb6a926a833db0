"""Two clusters, their rehearsals, copies and recoveries share a destination, in a seeded random order. A backup never
deletes another cluster's snapshot, and never becomes another cluster's `latest`."""

import json
import random
import time
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from manager.data.replicas.replication import next_backup
from manager.data.state_backups import destination
from manager.mounts.backup_series import (
    after_restore,
    as_copy,
    request_state_backup,
    series_of,
    take_over_volume,
)
from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.objects import Cluster, Volume, VolumeMove
from pyswarm.restic.repository import Repository, run_restic
from pyswarm.rules.backups.series import is_copy, own_ids
from pyswarm.rules.volumes.backup_rules import choose_backup
from pyswarm.specs import VolumeSpec
from tests.golden.stage import Stage


class Model:
    """A destination in memory that keeps the last snapshot of the series that a prune selects."""

    def __init__(self) -> None:
        self.kept: dict[str, tuple[str, str]] = {}
        self.count = 0

    async def back_up(self, **series: str) -> set[str]:
        """Back up and prune the state and the volume, and return the ids of all snapshots."""
        for kind, id in series.items():
            pruned = [(kind, own) for own in own_ids(id)]
            self.kept = {key: value for key, value in self.kept.items() if value not in pruned}
            self.kept[f"{self.count:04}{kind}"] = kind, id
        self.count += 1
        return set(self.kept)

    async def volume_backups(self):
        return [
            {"id": id, "time": int(id[:4]), "series": series, "provisional": False}
            for id, (kind, series) in self.kept.items()
            if kind == "volume"
        ]


class Restic:
    def __init__(self, root: Path) -> None:
        self.data, self.key, self.agent = root / "data", root / SEAL_KEY.name, VolumeBackups(root / "volumes")
        self.repository = Repository(to=f"{root}/share", secret="RESTIC_PASSWORD=1", volume="data")
        self.data.mkdir()
        self.key.touch()

    async def back_up(self, state: str, volume: str) -> set[str]:
        await destination.send(replace(self.repository, series=state), self.data, self.key, create=True)
        await destination.prune(replace(self.repository, series=state), {"last": "1"}, time.time())
        repository = replace(self.repository, series=volume)
        job = BackupJob(repository=repository, data=self.data, keep={"last": "1"}, expects_repository=True)
        await self.agent.save([job], nullcontext)
        assert not (await self.agent.prune([job]))["errors"]
        listed = await run_restic(repository, self.key.parent, self.data, "snapshots", "--json")
        return {snapshot["id"] for snapshot in json.loads(listed)}

    async def volume_backups(self):
        return await self.agent.list(self.repository)


class Site:
    """A cluster with one volume."""

    def __init__(self, cluster: Cluster, volume: Volume) -> None:
        self.stage, self.written = Stage(), set()
        self.stage._put(replace(self.stage.view.cluster, backup_series=cluster.backup_series or cluster.id))
        self.stage._put(Volume(id=volume.id, spec=volume.spec, backups=volume.backups))

    @property
    def cluster(self) -> Cluster:
        return self.stage.view.cluster

    @property
    def volume(self) -> Volume:
        return self.stage.view.by_name(Volume, "data")

    def restore(self, backup, writer: str) -> None:
        move = VolumeMove(to="n1", group=self.volume.id, snapshot=backup["id"], series=backup["series"])
        self.stage._put(replace(self.volume, backups=after_restore(self.volume, move.operation, writer)))

    def take_over(self) -> None:
        if is_copy(self.cluster.backup_series):
            self.stage._change(
                lambda tx: request_state_backup(tx, tx.view.cluster, take_over=True, new_repository=False)
            )
        elif is_copy(series_of(self.volume)):
            self.stage._put(take_over_volume(self.volume))


def new_site(name: str) -> Site:
    return Site(Cluster(id=f"cluster{name}"), Volume(id=f"volume{name}", spec=VolumeSpec(name="data")))


async def play(seed: int, steps: int, place) -> None:
    chance, sites, states, snapshots = random.Random(seed), [new_site("A"), new_site("B")], [], set()

    async def back_up(site: Site) -> None:
        nonlocal snapshots
        status = next_backup(site.volume, 0.0)
        site.stage._put(replace(site.volume, backups=status))
        states.append((site.cluster, site.volume))
        after = await place.back_up(state=site.cluster.backup_series, volume=status.series)
        assert snapshots - after <= site.written, f"seed {seed}: {status.series} deleted another's snapshot"
        site.written |= after - snapshots
        snapshots, listed = after, await place.volume_backups()
        for other in sites:
            own = [b for b in listed if b["id"] in other.written and series_of(other.volume) in ids(b)]
            if own:
                assert choose_backup(listed, "latest", series_of(other.volume)) == own[-1], f"seed {seed}"

    def ids(backup) -> tuple[str, str]:
        return backup["series"], "+".join(backup["series"].rsplit("/", 1))

    for site in sites:
        await back_up(site)
    actions = ["back up", "rehearse", "recover", "copy", "restore", "take over"] * steps
    for step, action in enumerate(chance.sample(actions[:steps], steps)):
        site, writer = chance.choice(sites), f"w{step}"
        if action in ("rehearse", "recover"):  # the original keeps running, or comes back
            sites.append(site := Site(*(as_copy(record, writer) for record in chance.choice(states))))
        elif action == "copy":
            sites.append(site := new_site(writer))
        if action not in ("back up", "take over"):
            site.restore(chance.choice(await place.volume_backups()), f"r{step}")
        if action in ("recover", "take over"):
            site.take_over()
        await back_up(site)


async def test_no_series_loses_a_snapshot_to_another() -> None:
    for seed in range(40):
        await play(seed, 18, Model())


@pytest.mark.extended
@pytest.mark.root
@pytest.mark.needs("restic")
async def test_no_series_loses_a_snapshot_to_another_in_restic(tmp_path: Path) -> None:
    await play(1, 6, Restic(tmp_path))
