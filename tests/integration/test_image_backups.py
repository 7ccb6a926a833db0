"""Backups of images: a leader in memory, with real image stores and real restic."""

import base64
import json
import os
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from manager.data.state_backups import destination
from manager.data.transfers.locks import Locks
from manager.images import backups
from node_admin.backups import images as cli_images
from pyswarm.api import Empty
from pyswarm.api.node_commands import BuildImage, LoadImages, PushImage
from pyswarm.errors import PyswarmError
from pyswarm.objects import Cluster, Secret
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import node_client
from pyswarm.restic import image_snapshots
from pyswarm.restic.repository import Repository, read_snapshot, run_restic
from pyswarm.rules.backups.image_rules import expired_snapshots, pending_images, state_tag, state_tags
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
from pyswarm.specs import BackupSpec, ClusterSpec, ContainerSpec, DataBackupSpec, SecretSpec, TaskSpec
from pyswarm.transport.rpc import Peer
from tests.integration.image_lab import another, build_from_client, link_to
from tests.unit import rounds
from tests.unit.leader import SEAL, leading, unseal

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]

SECRET = "RESTIC_PASSWORD=1"
NODE = rounds.node("n1")


def service(name, image):
    return rounds.service(name, container=ContainerSpec(image=image, pull_policy="never"))


def client_of(store, lab, services=(), cluster=None):
    """A client of a cluster with one node."""
    client = link_to(store, lab.paths)
    client.nodes, client.services = AsyncMock(return_value=[NODE]), AsyncMock(return_value=services)
    client.cluster = AsyncMock(return_value=cluster)
    return client


async def build(lab, store, tag, version):
    (lab.context / "version").write_text(version)
    text = "FROM scratch\nCOPY busybox /\nCOPY version /\n"
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(tag,))
    await build_from_client(lab, store, request)
    return f"{tag}@{await store.transfer.lookups.resolve(tag)}"


async def from_docker(lab, source, reference, target, name):
    """Load an image from an archive like Docker's, which has no original manifests. Returns its pinned name."""
    archive, library = lab.directory / "docker.tar", source.store.library
    await library.buildah.run("push", library.get(reference).id, f"docker-archive:{archive}:{name}")
    data = cli_images.chunks(iter([archive.read_bytes()]))
    await node_client.ask(client_of(target, lab), LoadImages(), data=data)
    return f"{name}@{await target.transfer.lookups.resolve(name)}"


@asynccontextmanager
async def backing_up(lab, store, to: Path, *services, locks=None):
    async def ask(node_id, request, seconds):
        try:
            return await node_client.ask(client_of(store, lab), request)
        except PyswarmError as error:
            return error

    spec = ClusterSpec(
        backup=BackupSpec(to=str(to), secret="restic"),
        data_backup=DataBackupSpec(every=60, keep={"last": "1"}),
    )
    secret = Secret(id="s", spec=SecretSpec(name="restic", data=SEAL + SECRET.encode()))
    async with leading(objects=(NODE, secret, *services), seconds=240) as leader:
        await leader.put(replace(leader.controller.state.view.cluster, spec=spec))
        yield leader, backups.ImageBackups(leader.controller, ask, SystemClock(), locks or Locks(), unseal)


async def data_repository(to: Path) -> Repository:
    repository = Repository(to=data_location(str(to)), secret=data_secret(SECRET))
    await run_restic(repository, to.parent, to.parent, "init")
    return repository


def failed_images(cluster):
    return [backup for backup in cluster.image_backups if backup.reason is not None]


def size(repository):
    return sum(path.stat().st_size for path in Path(repository.to).rglob("*") if path.is_file())


async def test_a_backup_file_holds_every_image_that_no_registry_has(lab, images, registry):
    built = await build(lab, images, "app:1", "1")
    published = f"{registry.address}/base:1"
    await images.store.library.tag(built, published)
    digest = (await node_client.ask(client_of(images, lab), PushImage(reference=published)))["digest"]
    other = await build(lab, images, "app:2", "2")
    async with another(lab, 2, None) as second, another(lab, 3, second.transfer.copies.export) as third:
        migrated = await from_docker(lab, images, other, second, "legacy:1")
        await third.for_tasks.ensure(migrated, "build", "")
        gone = f"{registry.address}/gone:1"
        pulled = rounds.service("b", container=ContainerSpec(image=f"{published}@{digest}"))
        services = [service("a", migrated), pulled]
        services.append(rounds.service("c", container=ContainerSpec(image=gone)))
        writer = SimpleNamespace(write=len, end=lambda: None)
        for store in (second, third):
            await store.for_tasks.ensure(f"{published}@{digest}", "", "")
            saved, (failure,) = await cli_images.save(client_of(store, lab), writer, services)
            assert saved == [migrated]
            assert f"image {gone} of service c is not in the backup" in failure


async def test_an_image_is_saved_once_its_registry_no_longer_supplies_it(
    lab, images, locked_registry, tmp_path
):
    def login(password):
        return base64.urlsafe_b64encode(
            json.dumps({"username": "alice", "password": password}).encode()
        ).decode()

    def running(password):
        task = TaskSpec(container=ContainerSpec(image=pinned), registry_auth=login(password))
        return replace(web, spec=replace(web.spec, task=task))

    async def check(password):
        await leader.put(running(password))
        assert await worker.back_up()
        (record,) = leader.controller.state.view.cluster.image_backups
        return "in a registry" if record.in_registry else "saved" if record.snapshot else record.reason

    name, web = f"{locked_registry.address}/app:1", service("web", "")
    await images.store.library.tag(await build(lab, images, "app:1", "1"), name)
    pushed = await node_client.ask(
        client_of(images, lab), PushImage(reference=name, auth=login("wonderland"))
    )
    pinned, to = f"{name}@{pushed['digest']}", tmp_path / "offsite"
    await data_repository(to)
    async with another(lab, 2, None) as node, backing_up(lab, node, to) as (leader, worker):
        await node.for_tasks.ensure(pinned, "", login("wonderland"))
        assert await check("wonderland") == "in a registry"
        assert await check("expired") == "saved"
        assert await check("wonderland") == "in a registry"
        (repositories,) = tmp_path.glob("**/v2/repositories")
        shutil.rmtree(repositories)
        assert await check("wonderland") == "saved"
        pieces = []
        writer = SimpleNamespace(write=pieces.append, end=lambda: None)
        assert await cli_images.save(client_of(node, lab), writer, [running("wonderland")]) == ([pinned], [])
    async with another(lab, 4, None) as empty:
        await cli_images.load(client_of(empty, lab), iter(pieces))
        await empty.for_tasks.ensure(pinned, "", "")
    async with another(lab, 3, None) as empty:
        services, state = [running("wonderland")], Repository(to=str(to), secret=SECRET)
        client = client_of(empty, lab, services, Cluster(id="c1"))
        assert (await cli_images.fetch(client, state, services, lambda event: None)).loaded == [pinned]
        assert empty.store.library.get(pinned)


async def test_images_are_uploaded_once_and_restored_under_their_names(lab, images, tmp_path):
    (lab.context / "busybox").write_bytes(os.urandom(300_000))
    old, new = [await build(lab, images, "app:1", version) for version in "12"]
    await build(lab, images, "unpinned:1", "3")
    web = replace(service("web", new), previous_spec=service("web", old).spec)
    await images.store.library.tag(new, "twin:1")
    twin = new.replace("app:", "twin:")
    services = [web, service("job", "unpinned:1"), service("lost", "lost:1"), service("worker", twin)]
    async with backing_up(lab, images, tmp_path / "offsite", *services) as (leader, worker):
        view = leader.controller.state.view
        assert not await worker.back_up()
        assert len(failed_images(view.cluster)) == 5 and not (tmp_path / "offsite").exists()
        repository = await data_repository(tmp_path / "offsite")
        await worker.back_up()
        assert [each.reference for each in failed_images(view.cluster)] == ["lost:1"]
        assert not pending_images(view.cluster, services)
        assert 300_000 < size(repository) < 400_000, "the shared layer is stored once"
        before = size(repository), view.cluster
        await worker.back_up()
        assert (size(repository), view.cluster) == before
        await build(lab, images, "unpinned:1", "4")
        await worker.back_up()
        snapshots = await image_snapshots.listed(repository)
        assert len(snapshots) == 5 and [s.reference for s in snapshots if s.is_alias] == [twin]
    async with another(lab, 2, None) as empty:
        restored = await cli_images.fetch(
            client_of(empty, lab, services, Cluster(id="c1", backup_series="c1/x")),
            Repository(to=str(tmp_path / "offsite"), secret=SECRET),
            services,
            lambda event: None,
        )
        assert (restored.loaded, list(restored.lost)) == (["unpinned:1", new, twin, old], ["lost:1"])
        for name in (old, new, "app:1", "twin:1", "unpinned:1"):
            assert empty.store.library.get(name).id == images.store.library.get(name).id
        assert f"app:1@{await empty.transfer.lookups.resolve('app:1')}" == new


@pytest.mark.extended
async def test_an_image_is_stored_once_and_outlasts_its_first_name(lab, images, tmp_path):
    first = await build(lab, images, "app:1", "1")
    for name in ("staging:1", "plain:1"):
        await images.store.library.tag(first, name)
    later = [service("staging", first.replace("app:", "staging:")), service("plain", "plain:1")]
    repository = await data_repository(tmp_path / "offsite")
    async with backing_up(lab, images, tmp_path / "offsite", service("web", first)) as (leader, worker):
        await worker.back_up()
        await leader.put(*later)
        assert await worker.back_up()
        recorded = leader.controller.state.view.cluster.image_backups
    assert len({backup.reference for backup in recorded}) == 3
    assert len({backup.snapshot for backup in recorded}) == 1

    snapshots = await image_snapshots.listed(repository)
    assert [snapshot.is_alias for snapshot in snapshots] == [False, True, True]
    assert expired_snapshots(snapshots, "c1", state_tags(Cluster(id="c1"), later)) == []
    assert expired_snapshots(snapshots, "c1", [state_tag(first)]) == [alias.id for alias in snapshots[1:]]
    async with another(lab, 2, None) as empty:
        client = client_of(empty, lab, later, Cluster(id="c1"))
        state = Repository(to=str(tmp_path / "offsite"), secret=SECRET)
        assert not (await cli_images.fetch(client, state, later, lambda event: None)).lost
        for name in (first.replace("app:", "staging:"), "staging:1", "plain:1"):
            assert empty.store.library.get(name).id == images.store.library.get(first).id


async def test_the_backups_of_0_8_0_are_kept_and_restored(lab, images, tmp_path, monkeypatch):
    """That release uploaded an image under each of its names."""
    first = await build(lab, images, "app:1", "1")
    await images.store.library.tag(first, "plain:1")
    services = [service("web", first), service("plain", "plain:1")]
    repository = await data_repository(tmp_path / "offsite")
    async with backing_up(lab, images, tmp_path / "offsite", *services) as (_, worker):
        with monkeypatch.context() as patch:
            patch.setattr(backups, "find_content", lambda *arguments: None)
            assert await worker.back_up()
        assert await worker.back_up()

    snapshots = await image_snapshots.listed(repository)
    assert [snapshot.is_alias for snapshot in snapshots] == [False, False]
    assert expired_snapshots(snapshots, "c1", state_tags(Cluster(id="c1"), services)) == []
    async with another(lab, 2, None) as empty:
        client = client_of(empty, lab, services, Cluster(id="c1"))
        state = Repository(to=str(tmp_path / "offsite"), secret=SECRET)
        assert not (await cli_images.fetch(client, state, services, lambda event: None)).lost
        for name in (first, "plain:1"):
            assert empty.store.library.get(name).id == images.store.library.get(first).id


async def test_an_upload_leaves_the_repository_free_for_volumes(lab, images, tmp_path, monkeypatch):
    web = service("web", await build(lab, images, "app:1", "1"))
    repository, locks = await data_repository(tmp_path / "offsite"), Locks()
    upload, during = image_snapshots.upload, []

    async def observed(*arguments):
        during.append((locks[repository.to].locked(), locks.is_shared(repository.to)))
        return await upload(*arguments)

    monkeypatch.setattr(image_snapshots, "upload", observed)
    async with backing_up(lab, images, tmp_path / "offsite", web, locks=locks) as (_, worker):
        assert await worker.back_up()
    assert during == [(False, True)] and not locks.is_shared(repository.to)


async def test_a_repository_that_vanishes_before_an_upload_is_named(lab, images, tmp_path, monkeypatch):
    web = service("web", await build(lab, images, "app:1", "1"))
    monkeypatch.setattr(image_snapshots, "listed", AsyncMock(return_value=[]))
    async with backing_up(lab, images, tmp_path / "offsite", web) as (leader, worker):
        await worker.back_up()
        (failed,) = failed_images(leader.controller.state.view.cluster)
    assert "`pyswarm backup --new-repository`" in failed.reason.text


@pytest.mark.extended
async def test_a_requested_backup_uploads_lost_layers_again(lab, images, tmp_path):
    (lab.context / "busybox").write_bytes(os.urandom(300_000))
    web = service("web", await build(lab, images, "app:1", "1"))
    repository = await data_repository(tmp_path / "offsite")
    async with backing_up(lab, images, tmp_path / "offsite", web) as (leader, worker):
        await worker.back_up()
        max(tmp_path.glob("offsite/volumes/data/*/*"), key=os.path.getsize).unlink()
        await leader.control.back_up_images(Empty(), Peer("admin"))
        assert await worker.back_up()
        await read_snapshot(repository, leader.controller.state.view.cluster.image_backups[0].snapshot)


@pytest.mark.extended
async def test_an_image_is_kept_while_a_state_backup_needs_it(lab, images, tmp_path, monkeypatch):
    monkeypatch.setattr(backups, "DELAY", 0.0)
    first, second = [await build(lab, images, "app:1", version) for version in "12"]
    (tmp_path / "staging").mkdir()
    (tmp_path / "key").touch()
    repository = await data_repository(tmp_path / "offsite")
    state = Repository(to=str(tmp_path / "offsite"), secret=SECRET, series="c1")

    async def send_state(series, image):
        tags = state_tags(Cluster(id="c1"), [service("a", image)])
        to = replace(state, series=series)
        await destination.send(to, tmp_path / "staging", tmp_path / "key", create=True, tags=tags)

    async def stored():
        return {(each.series, each.reference) for each in await image_snapshots.listed(repository)}

    async with backing_up(lab, images, tmp_path / "offsite") as (leader, worker):
        view = leader.controller.state.view
        async with run_concurrently(worker.run()):
            await leader.put(service("a", first), service("b", second))
            await leader.controller.until(lambda view: len(view.cluster.image_backups) == 2)
            await image_snapshots.delete(repository, [view.cluster.image_backups[0].snapshot])
            await leader.control.back_up_images(Empty(), Peer("admin"))
            await leader.controller.until(lambda view: len(view.cluster.image_backups) == 2)
        await send_state("c1", first)
        await leader.controller.submit(lambda tx: [tx.delete(each) for each in list(tx.view.services())])
        await leader.put(replace(view.cluster, backup_series="c1/x"))
        await send_state("c1/x", "other:1")
        assert await worker.prune()
        assert await stored() == {("c1", first), ("c1", second)}, "a copy leaves the original's alone"
        await leader.put(replace(view.cluster, backup_series=""))
        pruning = view.cluster.spec
        await leader.put(replace(view.cluster, spec=replace(pruning, data_backup=DataBackupSpec(every=60))))
        assert await worker.prune() and len(await stored()) == 2, "--keep all"
        await leader.put(replace(view.cluster, spec=pruning))
        assert await worker.prune()
        assert await stored() == {("c1", first)}
