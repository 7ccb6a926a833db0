"""A stack with a database, whose nodes play their part in checkpoints and restores."""

import asyncio
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import replace

from manager.mounts.volume_generations import kept_volume
from pyswarm.client import Client
from pyswarm.objects import Volume
from pyswarm.rules.volumes.generations import generation_of
from tests.unit.previews import running_with_domains
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import service, specs, write

VERB = "volume.checkpoint"
ROLLBACK = "stack rollback --with-data shop"


def run(swarm, command: str, code: int | None = 0) -> str:
    result = swarm(*command.split(), code=code)
    return " ".join((result.stdout + result.stderr).split())


def ask(swarm, work):
    async def call():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            return await work(client)

    return asyncio.run(asyncio.wait_for(call(), 30))


def mark_stored(swarm):
    for volume in swarm.objects(lambda view: list(view.volumes())):
        swarm.note(volume, stored_on=volume.node_id)


def intercept(shop, monkeypatch, before, *, surveys=False):
    """Await `before(arguments)` ahead of each real copy, or else of each survey."""
    play = shop.parts.streams.command

    async def command(messages, peer):
        first = await anext(messages)
        if first.verb == VERB and ("dry_run" in first.args) == surveys:
            await before(first.args)

        async def again():
            yield first

        async for reply in play(again(), peer):
            yield reply

    monkeypatch.setattr(shop.parts.images, "_command", command)


def write_shop(project, version, files="uploads", **route):
    domains = [{"host": "a.test", "port": 80, **route}]
    web = service(version, volumes=[f"{files}:/uploads"], **{"x-pyswarm": {"domains": domains}})
    write(project, {"db": postgres(16), "web": web}, name="shop", volumes={"data": {}, files: {}})


@contextmanager
def running_shop(directory, project):
    with running_with_domains(directory) as swarm:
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
    for volume in list(tx.view.volumes_being_replaced()):
        if volume.move.phase == "finishing":
            id = tx.view.new_id()
            kept = kept_volume(id, volume, f"{volume.spec.name}.kept-{id}", volume.node_id, "replaced")
            tx.put(replace(kept, kept_at=volume.move.since))
            tx.put(replace(volume, move=replace(volume.move, phase="finished")))


def restore(shop, command=ROLLBACK, accept="") -> str:
    with ThreadPoolExecutor() as pool:
        running = pool.submit(run, shop, f"{command} --accept {accept}" if accept else command)
        while wait([running], 0.02).not_done:
            shop._call(swap)
        return running.result()


def list_restored(shop) -> list[str]:
    volumes = shop.objects(lambda view: list(view.all(Volume)))
    return sorted(volume.spec.name for volume in volumes if generation_of(volume).source)


def read_image(shop) -> str:
    return specs(shop)["shop_web"].task.container.image
