"""A restore on a new machine names the files that its rows may lack, and outlasts a lost connection."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cli.backups.restore_output import restored_lines
from node_admin.backups import images
from node_admin.backups.recovery import VolumeRecovery
from pyswarm.errors import Outage
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import DatabaseFiles, MountContent, Volume
from pyswarm.remote import node_client
from pyswarm.restic.repository import Repository
from pyswarm.specs import VolumeSpec


def volume(stack, name, engine=None):
    contents = (MountContent(target="/data", database=engine and DatabaseFiles(engine=engine)),)
    return Volume(id=name, spec=VolumeSpec(name=name, labels=stack_labels(stack)), contents=contents)


@pytest.mark.parametrize(
    ("rows_at", "clause"),
    [
        (
            50,
            "no backup has the files that were added between 1970-01-01 00:00:10 UTC and 1970-01-01 00:00:50",
        ),
        (7, "lacks the files that were deleted between 1970-01-01 00:00:07 UTC and 1970-01-01 00:00:10"),
        (10, None),
    ],
)
def test_files_are_compared_with_their_own_stacks_rows(rows_at, clause):
    volumes = [
        volume("shop", "data", "postgres"),
        volume("shop", "queue", "redis"),
        volume("shop", "uploads"),
        volume("blog", "media"),
    ]
    recovery = VolumeRecovery(restored={"data": rows_at, "queue": 5, "uploads": 10, "media": 20})
    named = [line for line in restored_lines(recovery, volumes, now=60) if ";" in line]
    assert [line.startswith("  uploads:") and clause in line for line in named] == [True] * bool(clause)


async def test_an_images_download_is_repeated_if_the_node_reconnects(monkeypatch):
    ask = AsyncMock(side_effect=[Outage("the connection to node new was lost"), {}])
    monkeypatch.setattr(node_client, "ask", ask)
    snapshots = {"app:1": SimpleNamespace(id="12345678", image_id="app")}
    failures = await images._download(AsyncMock(), Repository(to="/backups", secret=""), snapshots, print)
    assert failures == {} and ask.await_count == 2
