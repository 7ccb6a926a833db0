"""A stack's removal leaves a restore point, from which the stack comes back."""

import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from manager.data.restore_points.remover import VolumeRemover, _record_done
from manager.images.plan import collect_request, needed_images
from manager.mounts.removed_volumes import awaits_removal
from node_agent.interfaces import Paths
from node_agent.task_storage.storage import Storage
from node_agent.volumes.store import LocalVolume
from pyswarm.api.node_commands import GiveUpVolume
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.objects import DefinitionFile, GitSettings, GitSource, StackVariables, Volume
from pyswarm.rules.volumes.kept_data import without_kept
from tests.unit.restore_points import list_restored, read_image, release, restore, run
from tests.unit.stack_releases import history, pinned, service, specs, write


@pytest.fixture
def shop(restorable_shop):
    return restorable_shop


def deploy_blog(swarm, project, version):
    (project / "key").write_text(f"key {version}")
    web = service(version, secrets=["key"], environment=["COLOUR"])
    write(project, {"web": web, "worker": service(1)}, name="blog", secrets={"key": {"file": "key"}})
    run(swarm, "deploy")


@pytest.fixture
def blog(swarm, project):
    """A stack without volumes."""
    run(swarm, "stack env set blog COLOUR=red")
    run(swarm, "stack key blog")
    deploy_blog(swarm, project, 1)
    deploy_blog(swarm, project, 2)
    return swarm


def test_a_stack_comes_back_on_its_intact_volumes(shop, project):
    release(shop, project)
    shop._call(lambda tx: tx.put(GitSource(id="shop", settings=GitSettings(follow=True))))
    assert "run pyswarm stack restore shop" in run(shop, "stack rm shop")
    assert not history(shop)
    removal, checkpoint = shop(
        "stack", "backups", "shop", "--format", "{{.Kind}} {{.Expires}}"
    ).stdout.splitlines()
    assert re.match(r"removed \d{4}-", removal) and re.match(r"checkpoint \d{4}-", checkpoint)

    assert "shop_data stays as it is" in run(shop, "stack restore shop")
    assert (read_image(shop), list_restored(shop)) == (pinned(2), [])
    assert not shop.objects(lambda view: view.stack("shop").repository.paused)
    restore(shop)  # its checkpoint is its own again
    assert read_image(shop) == pinned(1)


@pytest.mark.parametrize("removals", [[""], ["-v"], ["", "-v"]], ids=str)
def test_history_settings_and_scale_come_back(blog, removals):
    run(blog, "service scale blog_worker=0")
    before, key = specs(blog), run(blog, "stack key blog")
    for option in removals:
        run(blog, f"stack rm {option} blog")
    assert pinned(1) in blog.objects(needed_images)
    run(blog, "stack restore blog")
    assert specs(blog)["blog_web"].task.container == before["blog_web"].task.container
    assert specs(blog)["blog_worker"].mode.replicas == 0
    assert run(blog, "stack key blog") == key and "COLOUR" in run(blog, "stack env ls blog")
    assert [revision.number for revision in history(blog, "blog")] == [1, 2, 3]
    run(blog, "stack rollback blog")
    assert specs(blog)["blog_web"].task.container.image == pinned(1)


@pytest.mark.parametrize("trigger", ["deploy", "service"])
def test_a_removal_piece_by_piece_is_undone_as_a_whole(blog, trigger):
    """Docker's client removes the services, then the secrets, and then the networks."""
    for revision in history(blog, "blog"):
        blog.note(revision, trigger=trigger)
    run(blog, "service update --env-add A=1 blog_worker")
    used = specs(blog)["blog_web"].task.container.secrets[0].source_name
    for piece in (
        "service rm blog_web",
        "service rm blog_worker",
        f"secret rm {used}",
        "network rm blog_default",
    ):
        run(blog, piece)
    run(blog, "stack restore blog")
    assert specs(blog)["blog_web"].task.container.secrets and specs(blog)[
        "blog_worker"
    ].task.container.env == ("A=1",)
    assert history(blog, "blog")[0].number == 1


def test_a_restore_does_not_guess_between_a_removed_stack_and_its_successor(blog, project):
    run(blog, "stack rm -v blog")
    write(project, {"web": service(3)}, name="blog")
    run(blog, "deploy")
    assert [revision.number for revision in history(blog, "blog")] == [1]
    refusal = run(blog, "stack restore blog", 1)
    assert "the present stack has no backup" in refusal
    command = ["stack", "restore", "blog", *shlex.split(re.search("--at '.*?'", refusal)[0])]
    assert "variables-inherited" in blog(*command, code=4).stderr
    blog(*command, "--accept", "variables-inherited")
    assert specs(blog)["blog_web"].task.container.image == pinned(2)


def test_the_restore_point_expires(blog):
    run(blog, "stack rm blog")
    (point,) = blog.objects(lambda view: view.stack("blog").restore_points)
    assert point.expires_at == pytest.approx(time.time() + 7 * 86_400, abs=60)
    blog._call(lambda tx: tx.put(replace(point, expires_at=tx.now + 0.05)))
    blog.wait_for(lambda view: not list(view.all(DefinitionFile)) or None)
    assert not blog.objects(needed_images) and "has no backup" in run(blog, "stack restore blog", 6)


def test_a_volume_that_is_gone_is_named(shop, monkeypatch):
    run(shop, "stack rm shop")
    shop._call(lambda tx: tx.delete(tx.view.by_name(Volume, "shop_data")))
    assert "the data that shop_data had at the removal is gone" in run(shop, "stack restore shop", 4)
    with monkeypatch.context() as patch:  # as if it had gone after the plan
        patch.setattr(Client, "check_risks", AsyncMock(return_value=()))
        assert "volume-starts-empty" in run(shop, "stack restore shop", 4)
    run(shop, "stack restore shop --accept volume-starts-empty")


def list_volumes(swarm) -> list[str]:
    return swarm.objects(lambda view: sorted(volume.spec.name for volume in without_kept(view.volumes())))


@pytest.mark.parametrize(
    "removals", [["stack rm -v shop"], ["stack rm shop", "volume rm shop_data shop_uploads"]], ids=len
)
def test_removed_volumes_come_back_from_their_restore_points(shop, removals):
    homes = shop.objects(lambda view: {volume.spec.name: volume.node_id for volume in view.volumes()})
    for command in removals:
        run(shop, command)
    assert not list_volumes(shop)
    for node in shop.objects(lambda view: list(view.nodes())):
        shop.note(node, removed_volumes=())  # it has renamed the data
    assert "shop_data comes back as it was removed" in restore(shop, "stack restore shop")
    assert list_restored(shop) == ["shop_data", "shop_uploads"]
    assert homes == shop.objects(lambda view: {name: view.by_name(Volume, name).node_id for name in homes})

    assert run(shop, "stack rm shop").count("To undo") == 1
    run(shop, "stack restore shop")  # its history now has a restore too


def test_a_volume_that_comes_back_continues_its_backups(shop):
    data = shop.objects(lambda view: view.by_name(Volume, "shop_data"))
    run(shop, "stack rm -v shop")
    for node in shop.objects(lambda view: list(view.nodes())):
        shop.note(node, removed_volumes=())
    restore(shop, "stack restore shop")
    assert shop.objects(lambda view: view.by_name(Volume, "shop_data")).backups.series == data.id


@pytest.mark.parametrize("is_renamed", [False, True])
def test_each_node_gets_its_own_data_back(swarm, project, monkeypatch, tmp_path, is_renamed):
    monkeypatch.setattr(VolumeRemover, "_ask", AsyncMock(side_effect=Unavailable("the test plays the node")))
    agent = service(1, volumes=["own:/data"], deploy={"mode": "global"})
    write(project, {"agent": agent}, name="blog", volumes={"own": {}})
    run(swarm, "deploy")
    node = swarm.objects(lambda view: next(iter(view.nodes())))
    uses = Storage(Paths(state=tmp_path / "state", run=tmp_path / "run"), node).uses
    file = Path(uses.create(LocalVolume(name="blog_own")).mountpoint, "file")
    file.write_text("certificates")

    def work_off():
        for each in swarm.objects(lambda view: view.node(node.id)).removed_volumes:
            assert each.volume_id, "a node refuses the command without it"
            name, labels = each.kept_as.name, each.kept_as.labels
            times = {"removed_at": each.at, "sent_at": each.at}
            uses.give_up(
                GiveUpVolume(name=each.name, volume_id=each.volume_id, kept_as=name, labels=labels, **times),
                each.at,
            )
            kept = uses.kept.find(name) and {"name": name, "labels": labels, "at": each.at}
            swarm._call(partial(_record_done, node_id=node.id, done=[(each, kept)]))

    run(swarm, "stack rm -v blog")
    if is_renamed:
        work_off()
    with ThreadPoolExecutor() as pool:
        restoring = pool.submit(run, swarm, "stack restore blog")
        swarm.wait_for(lambda view: view.by_name(Volume, "blog_own"))
        assert swarm.objects(lambda view: awaits_removal(view, "blog_own", node.id))
        work_off()
        restoring.result()
    assert file.read_text() == "certificates" and not uses.kept.list()
    assert swarm.objects(lambda view: [volume.spec.name for volume in view.volumes()]) == ["blog_own"]


def test_only_the_stacks_own_volumes_are_removed(shop):
    run(shop, "volume create elsewhere")
    run(shop, "service create -d --name reader --mount src=shop_uploads,dst=/u,readonly " + pinned(1))
    assert "Kept volume shop_uploads" in run(shop, "stack rm --volumes shop")
    assert list_volumes(shop) == ["elsewhere", "shop_uploads"]


def test_a_purge_is_final_and_spares_a_running_stack(shop, project):
    release(shop, project)
    run(shop, "stack env set shop A=1")
    run(shop, "volume purge -f --stack shop")
    assert not shop.objects(lambda view: view.stack("shop").restore_points)
    assert len(history(shop)) == 2 and "A" in run(shop, "stack env ls shop").split()

    run(shop, "stack rm shop")
    run(shop, "stack rm -v shop")
    assert "Nothing found" in run(shop, "stack rm -v shop")
    assert shop.objects(collect_request).purged == ()
    run(shop, "volume purge -f --stack shop")
    shop.wait_for(lambda view: not (view.stack("shop").definitions or list(view.all(DefinitionFile))) or None)
    assert pinned(2) in shop.objects(collect_request).purged
    assert not shop.objects(lambda view: [*view.volumes(), *view.all(StackVariables)])
    assert "nothing to purge" in run(shop, "volume purge -f --stack shop", 6)
