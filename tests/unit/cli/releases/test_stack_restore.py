"""What a restore does to a stack's code, settings and volumes. Its data comes from a checkpoint."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace

import pytest

from manager.mounts.volume_generations import kept_volume
from pyswarm.objects import GitSettings, GitSource, Volume
from pyswarm.rules.volumes.generations import generation_of
from tests.unit.cli.releases.test_checkpoints import mark_stored, run
from tests.unit.cli.releases.test_kept_protection import running_with_domains
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import history, pinned, service, specs, write

ROLLBACK = "stack rollback --with-data shop"


def write_shop(project, version, files="uploads", **route):
    domains = [{"host": "a.test", "port": 80, **route}]
    web = service(version, volumes=[f"{files}:/uploads"], **{"x-pyswarm": {"domains": domains}})
    write(project, {"db": postgres(16), "web": web}, name="shop", volumes={"data": {}, files: {}})


@pytest.fixture
def shop(tmp_path, project):
    with running_with_domains(tmp_path / "run") as swarm:
        swarm.played.answers |= {"volume.checkpoint": {}, "volume.seed": {}, "volume.copies": []}
        write_shop(project, 1)
        run(swarm, "deploy -d")
        swarm.wait_for(lambda view: view.revisions("shop")[-1].state == "succeeded" or None)
        report_content(swarm, "shop_db", DATA, POSTGRES_16)
        mark_stored(swarm)
        yield swarm


def release(shop, project, **changes):
    write_shop(project, 2, **changes)
    run(shop, "deploy -d --yes")
    shop.wait_for(lambda view: view.revisions("shop")[-1].state == "succeeded" or None)


def swap(tx):
    """Play the nodes that swap the data and keep the old."""
    for volume in list(tx.view.refilled_volumes()):
        if volume.move.phase == "finishing":
            id = tx.view.new_id()
            kept = kept_volume(id, volume, f"{volume.spec.name}.kept-{id}", volume.node_id)
            tx.put(replace(kept, kept_moment=volume.move.since))
            tx.put(replace(volume, move=replace(volume.move, phase="finished")))


def restore(shop, command=ROLLBACK, accept="writes-lost") -> str:
    with ThreadPoolExecutor() as pool:
        running = pool.submit(run, shop, f"{command} --accept {accept}")
        while wait([running], 0.02).not_done:
            shop._call(swap)
        return running.result()


def list_restored(shop) -> list[str]:
    volumes = shop.objects(lambda view: list(view.all(Volume)))
    return sorted(volume.spec.name for volume in volumes if generation_of(volume).source)


def read_image(shop) -> str:
    return specs(shop)["shop_web"].task.container.image


def test_code_and_data_go_back_and_forth_together(shop, project):
    release(shop, project)
    assert "shop_data loses the writes after" in run(shop, f"{ROLLBACK} --dry-run")
    assert "--accept writes-lost" in run(shop, ROLLBACK, 1)
    assert (read_image(shop), list_restored(shop), len(history(shop))) == (pinned(2), [], 2)

    assert "`pyswarm stack restore shop --undo`" in restore(shop)
    assert (read_image(shop), list_restored(shop)) == (pinned(1), ["shop_data", "shop_uploads"])
    assert history(shop)[-1].services == ("shop_db", "shop_web"), "it stopped both, so it answers for both"
    restore(shop, "stack restore shop --undo")
    assert read_image(shop) == pinned(2)
    assert [revision.restores for revision in history(shop)] == [0, 0, 1, 2]


def test_a_later_guard_stays_and_git_pauses(shop, project):
    release(shop, project, allow="192.0.2.1")
    shop._call(lambda tx: tx.put(GitSource(id="shop", settings=GitSettings(follow=True))))
    restore(shop)
    assert read_image(shop) == pinned(1) and specs(shop)["shop_web"].domains[0].allow
    assert shop.objects(lambda view: view.stack("shop").repository.paused)


def test_a_renamed_volume_returns_and_its_successor_stays(shop, project):
    release(shop, project, files="media")
    assert "shop_media stays as it is" in restore(shop)
    assert list_restored(shop) == ["shop_data", "shop_uploads"]
    assert [mount.source for mount in specs(shop)["shop_web"].task.container.mounts] == ["shop_uploads"]


def test_another_writer_of_a_volume_is_a_risk_and_runs_again(shop, project):
    release(shop, project)
    run(shop, f"service create --yes --name resizer --mount src=shop_uploads,dst=/u {pinned(1)}")
    assert "also takes back what resizer wrote" in run(shop, f"{ROLLBACK} --accept writes-lost", 1)
    restore(shop, accept="writes-lost,other-data-restored")
    shop.wait_for(lambda _: sum(task.service_name == "resizer" for task in shop.started) == 2 or None)
