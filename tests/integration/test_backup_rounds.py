"""Many volumes in one round of backups, with a manager in this process and agents that run the real restic."""

import asyncio
import os
import shutil
from collections import Counter
from dataclasses import replace

import pytest

from manager.data.transfers.transfer import list_request
from pyswarm.objects import Volume
from pyswarm.specs import STACK_LABEL, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure
from tests.e2e.cluster import until
from tests.integration.backup_cluster import cluster

pytestmark = [pytest.mark.root, pytest.mark.needs("restic"), pytest.mark.timeout(300)]


@pytest.fixture
def starts(tmp_path, monkeypatch):
    """Return a function that counts restic's commands for volumes since its last call. A file `fail-backup` or
    `fail-forget` makes that command fail, the first only for the volume b."""
    log, wrapper = tmp_path / "starts", tmp_path / "bin" / "restic"
    wrapper.parent.mkdir()
    wrapper.write_text(
        f"""#!/bin/sh
for word; do case $word in -*) ;; *) break;; esac; done
case $RESTIC_CACHE_DIR$word in {tmp_path}/restic*|/unlock) echo $word >> {log};; esac
case "$word $*" in backup*'--tag=b '*|forget*)
    if [ -e {tmp_path}/fail-$word ]; then echo no $word >&2; exit 1; fi;;
esac
exec {shutil.which("restic")} "$@"
"""
    )
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{wrapper.parent}:{os.environ['PATH']}")

    def count() -> Counter[str]:
        words = log.read_text().split()
        log.write_text("")
        return Counter(words)

    return count


class Site:
    """Three stacks with a volume each, whose first backups are done."""

    def __init__(self, swarm, agent) -> None:
        self.swarm, self.agent = swarm, agent

    def volumes(self) -> list[Volume]:
        return self.swarm.objects(lambda view: sorted(view.volumes(), key=lambda volume: volume.id))

    def await_round(self) -> None:
        until(lambda: all(volume.backups.tried > 1 for volume in self.volumes()), "the round is over", 120)

    def run_scheduled_round(self) -> list[Code | None]:
        def make_due(tx) -> None:
            for volume in list(tx.view.volumes()):
                tx.put(replace(volume, backups=replace(volume.backups, tried=1.0)))

        self.swarm._call(make_due)
        self.await_round()
        return [(failure := backup_failure(volume.backups)) and failure.code for volume in self.volumes()]

    def count_backups(self) -> list[int]:
        requests = self.swarm.objects(lambda view: [list_request(view, v, bytes) for v in view.volumes()])
        return [len(asyncio.run(self.agent.commands._list_backups(each, None))) for each in requests]


@pytest.fixture
def site(tmp_path, starts):
    specs = [VolumeSpec(name=name, labels={STACK_LABEL: name}) for name in "abc"]
    with cluster(tmp_path, *(Volume(id=s.name, spec=s, node_id="w1") for s in specs)) as (swarm, agent):
        secret = str(tmp_path / "restic.env")
        swarm("backup", "--to", str(tmp_path / "share"), "--secret-file", secret, "--keep", "last=1")
        site = Site(swarm, agent)
        site.await_round()
        yield site


def test_restic_starts_once_for_each_volume_and_a_few_times_for_the_round(site, starts) -> None:
    assert starts() == {"unlock": 1, "check": 1, "snapshots": 2, "backup": 3}
    assert site.run_scheduled_round() == [None] * 3
    assert starts() == {"unlock": 1, "check": 1, "snapshots": 1, "backup": 3, "forget": 1}
    assert site.swarm("backup", "--now").stdout.startswith("Backed up a.\nBacked up b.\nBacked up c.\n")
    assert starts() == {"unlock": 1, "check": 1, "snapshots": 1, "backup": 3}
    assert "volume.backups" not in dict(site.swarm.played.asked)


@pytest.mark.extended
def test_a_failure_in_a_round_is_reported_for_the_volumes_that_it_concerns(site, tmp_path) -> None:
    for command in "backup", "forget":
        (tmp_path / f"fail-{command}").touch()
    assert site.run_scheduled_round() == [Code.PRUNE_FAILED, Code.BACKUP_FAILED, Code.PRUNE_FAILED]
    (tmp_path / "fail-forget").unlink()
    assert site.run_scheduled_round() == [None, Code.BACKUP_FAILED, None]
    assert site.count_backups() == [1, 1, 1]
    result = site.swarm("backup", "--now", code=1)
    assert result.stdout.startswith("Backed up a.\nBacked up c.\n")
    assert result.stderr.endswith("incomplete:\n  volume b was not backed up: restic: no backup\n")
