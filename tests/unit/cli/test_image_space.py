"""`system df` and the prunes say what keeps images on the nodes, and which command releases them."""

from unittest.mock import AsyncMock, Mock

import pytest

from manager.core.state import State
from manager.images import holds
from manager.images.plan import list_holds
from pyswarm.api.node_commands import DiskUse, PruneImages, read
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, RestorePoint, StackDefinition, StackRevision
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.backups.image_rules import ImageSnapshot
from tests.unit.stack_releases import pinned, service, write

KEPT = [
    {"cause": "history", "stack": "", "images": ["0123456789ab"], "size": 2000},
    {"cause": "restore_point", "stack": "shop", "images": ["shop-web:latest"], "size": 3000},
    {"cause": "base", "stack": "", "images": ["bb:latest"], "size": 0},
]


def test_old_revisions_are_told_from_what_services_need(swarm, project):
    for version in (1, 2, 3):
        write(project, {"web": service(version)}, name="shop")
        swarm("deploy")
    held = {hold["cause"]: hold["images"] for hold in swarm.objects(list_holds)}
    assert held == {"service": [pinned(2), pinned(3)], "history": [pinned(1)]}
    swarm("swarm", "update", "--stack-history-limit", "2")
    assert [hold["cause"] for hold in swarm.objects(list_holds)] == ["service"]


@pytest.mark.parametrize(
    ("kind", "cause", "stack"), [("backup", "backup", ""), ("checkpoint", "restore_point", "shop")]
)
@pytest.mark.parametrize("destination", ["has it", "lacks it", "is down"])
async def test_a_removed_stacks_image_stays_unless_the_destination_has_it(
    monkeypatch, kind, cause, stack, destination
):
    definition = StackDefinition(id="d", revision=StackRevision(id="r", stack="shop", images=(pinned(1),)))
    state = State(RandomIds())
    state.load(
        [Cluster(id="c"), definition, RestorePoint(id="p", stack="shop", kind=kind, definition="d")], 1
    )
    controller = Mock(read=AsyncMock(side_effect=lambda reader: reader(state.view)))
    saved = ImageSnapshot(id="s", time=1, series="c", reference=pinned(1), image_id="i")
    answer = {"has it": [saved], "lacks it": [], "is down": Unavailable("down")}[destination]
    monkeypatch.setattr(holds, "data_repository", Mock())
    monkeypatch.setattr(holds.image_snapshots, "listed", listed := AsyncMock(side_effect=[answer]))
    leader = holds.ImageHolds()
    prune = read(PruneImages, (await leader.add_to(PruneImages(all=True).command(), controller, bytes)).args)
    df = read(DiskUse, (await leader.add_to(DiskUse().command(), controller, bytes)).args)
    expected = () if destination == "has it" else ({"cause": cause, "stack": stack, "images": [pinned(1)]},)
    assert (prune.holds, df.holds, bool(prune.keep)) == (expected, expected, bool(expected))
    assert listed.await_count == 1, "not once for each node"


@pytest.mark.parametrize("command", ["system df", "system prune -af", "image prune -af"])
def test_kept_images_come_with_the_command_that_releases_them(swarm, command):
    swarm.played.answers |= {
        "system.df": {"images": {"total": 4, "active": 0, "size": 6000, "reclaimable": 1000, "kept": KEPT}},
        "image.prune": {"deleted": [], "reclaimed": 0, "kept": KEPT},
    }
    result = swarm(*command.split())
    *_, history, point, base = result.stderr.splitlines()
    assert "--stack-history-limit" in history and "bb:latest" in base and "`pyswarm" not in result.stdout
    assert "shop-web:latest" in point and "`pyswarm volume purge --stack shop`" in point
    assert ("to free 1kB, run `pyswarm system prune -a`" in result.stderr) == (command == "system df")
