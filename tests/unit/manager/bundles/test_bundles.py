"""Bundles on their way from a client, through the leader, into an agent's cache."""

import json
import os
import random
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from deployer.binds.bundles import pack, upload
from engine_api.structs import service_spec, service_spec_json
from manager.bundles import storage
from manager.bundles.fetching import read_bundle
from manager.releases.history import trim_histories
from node_agent.bundles.cache import BundleCache
from pyswarm.api import (
    CreateRequest,
    DeployRequest,
    FetchBundleRequest,
    RemoveStackRequest,
    SpecBox,
    UploadBundleRequest,
)
from pyswarm.docker.gotemplate import to_json
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
from pyswarm.objects import Grant, Service, StoredBundle, TaskState, User
from pyswarm.rules import validate
from pyswarm.rules.bundles import names as limits
from pyswarm.specs import STACK_LABEL, ContainerSpec, Mount, ServiceSpec, TaskSpec
from pyswarm.transport.rpc import Peer
from tests.agent_fakes import offline_bundles
from tests.unit.leader import SEAL, Leader, leading, task, unseal

ADMIN = Peer("admin")


def mounting(id: str, stack: str = "shop", **changes) -> ServiceSpec:
    mount = Mount(
        type="bundle",
        bundle=id,
        target="/site",
        read_only=True,
        volume_subpath="content",
        project_path="./site",
    )
    container = ContainerSpec(image="web", mounts=(replace(mount, **changes),))
    return ServiceSpec(name=f"{stack}_web", labels={STACK_LABEL: stack}, task=TaskSpec(container=container))


def noise(size: int, seed: int = 0) -> bytes:
    return random.Random(seed).randbytes(size)


@dataclass
class Rig:
    """Calls the leader as a client, and as the agent of node n1."""

    leader: Leader
    peer: Peer = ADMIN
    sent: int = 0
    fetched: int = 0

    async def upload_bundle(self, request):
        return await self.leader.control.upload_bundle(request, self.peer)

    async def ship(self, tree, stack="shop") -> str:
        (bundle,) = (await pack(self, stack, {"./site": tree})).values()
        self.sent = await upload(self, stack, [bundle])
        return bundle.id

    async def deploy(self, spec, **options):
        request = DeployRequest(
            stack=spec.labels[STACK_LABEL], services=(spec,), resolve_image="never", **options
        )
        await self.leader.control.deploy(request, self.peer)

    async def assign(self, id, state=TaskState.RUNNING):
        await self.leader.put(replace(task("t1", "n1", state), spec=mounting(id).task))

    async def fetch(self, id, chunks=()):
        self.fetched += len(chunks)
        return await read_bundle(
            self.leader.controller, unseal, FetchBundleRequest(bundle=id, chunks=tuple(chunks)), "n1"
        )

    async def collect(self) -> set[str]:
        await self.leader.parts.bundles.collect()
        return {bundle.id for bundle in (await self.leader.store.list("bundle")).objects}

    async def keep_revisions(self, count):
        cluster = self.leader.controller.state.view.cluster
        await self.leader.put(replace(cluster, spec=replace(cluster.spec, stack_history_limit=count)))
        await self.leader.controller.submit(trim_histories)


@pytest.fixture
async def rig(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "digests"))
    async with leading() as leader:
        yield Rig(leader)


async def test_files_arrive_with_their_names_modes_and_links(rig: Rig, tmp_path: Path) -> None:
    script, link, latin1 = tmp_path / "script", tmp_path / "link", os.fsdecode(b"caf\xe9")
    script.write_bytes(noise(1_200_000))
    script.chmod(0o4750)
    link.symlink_to("./missing/")
    tree = {"content/bin/run": script, "content/link": link, f"content/{latin1}": b"", "content/empty": None}
    await rig.assign(id := await rig.ship(tree))
    content = (await BundleCache(tmp_path / "node", rig.fetch).get("t1", id)).root / "content"
    assert {path.name for path in content.iterdir()} == {"bin", "link", latin1, "empty"}
    assert (content / "bin/run").read_bytes() == script.read_bytes()
    assert (content / "bin/run").stat().st_mode & 0o7777 == 0o750
    assert (content / "link").readlink() == link.readlink()
    assert {chunk.data[: len(SEAL)] for chunk in (await rig.leader.store.list("chunk")).objects} == {SEAL}
    os.utime(script, (1, 1))
    assert (await rig.ship(tree), rig.sent) == (id, 0)


async def test_the_error_for_an_unreadable_file_names_the_remedy(
    rig: Rig, tmp_path: Path, monkeypatch
) -> None:
    def deny(path: str, status: os.stat_result) -> str:
        raise PermissionError(13, "Permission denied", path)  # root can read any real file

    monkeypatch.setattr("deployer.binds.bundles._hash_blocks", deny)
    (key := tmp_path / "db.key").write_text("key")
    with pytest.raises(Invalid, match=r"db\.key: Permission denied\. Deploy as a user who can read it"):
        await rig.ship({"content": key})


async def test_an_added_file_moves_one_chunk(rig: Rig, tmp_path: Path) -> None:
    tree = {f"content/{number}": noise(30_000, number) for number in range(200)}
    node = BundleCache(tmp_path / "node", rig.fetch)
    for version in (tree, tree | {"content/0a": b"new"}):
        rig.fetched = 0
        await rig.assign(id := await rig.ship(version))
        await node.get("t1", id)
    assert rig.fetched == 1
    assert 0 < rig.sent < 1_100_000


async def test_the_cache_survives_a_power_cut_and_drops_unused_bundles(
    rig: Rig, tmp_path: Path, monkeypatch
) -> None:
    await rig.assign(id := await rig.ship({"content": b"page"}))
    unpacked = await BundleCache(tmp_path / "node", rig.fetch).get("t1", id)
    (unpacked.root / "content").write_bytes(b"")
    monkeypatch.setenv("PYSWARM_BOOT_ID", "next")
    offline = offline_bundles(tmp_path / "node")
    await offline.collect({id})
    unpacked = await offline.get("t1", id)
    await offline.collect(())
    assert (unpacked.root / "content").read_bytes() == b"page"
    await offline.collect(())
    assert not list(tmp_path.glob("node/*/*"))


async def test_only_a_stacks_operator_uploads_and_mounts(rig: Rig) -> None:
    grants = (Grant(role="operator", stack="shop"), Grant(role="viewer"))
    cluster = rig.leader.controller.state.view.cluster
    await rig.leader.put(replace(cluster, users=(User(id="u", name="ann", grants=grants),)))
    foreign = await rig.ship({"content": b"page"}, "bank")
    rig.peer = Peer("user", "u")
    await rig.deploy(mounting(await rig.ship({"content": b"page"})))
    assert rig.sent, "stacks must not share chunks"
    with pytest.raises(PermissionDenied):
        await rig.ship({"content": b"page"}, "bank")
    with pytest.raises(Invalid, match="stack shop has no bundle"):
        await rig.deploy(mounting(foreign))


async def test_an_agent_reads_only_the_bundles_of_its_tasks_and_their_successors(rig: Rig) -> None:
    id = await rig.ship({"content": b"page"})
    await rig.leader.put(replace(task("next", ""), spec=mounting(id).task))
    with pytest.raises(PermissionDenied):
        await rig.fetch(id)
    await rig.leader.put(replace(task("old", "n1"), preflight_for="next"))
    assert (await rig.fetch(id)).manifest
    with pytest.raises(Invalid, match="manifest"):
        await rig.fetch(id, ["0" * 64])


@pytest.mark.parametrize("started", [False, True])
async def test_only_a_dry_run_accepts_a_bundle_before_its_upload_ends(rig: Rig, started: bool) -> None:
    (bundle,) = (await pack(rig, "shop", {"./site": {"content": b"page"}})).values()
    assert not await rig.collect()
    if started:
        await rig.upload_bundle(UploadBundleRequest(stack="shop", manifest=tuple(bundle.chunks)))
    spec = mounting(bundle.id)
    await rig.deploy(spec, dry_run=True)
    for refused in (spec, replace(spec, pre_deploy=("migrate",))):
        with pytest.raises(Invalid, match="has no bundle"):
            await rig.deploy(refused)
    with pytest.raises(Invalid, match="has no bundle"):
        await rig.leader.control.create(
            CreateRequest(spec=SpecBox(service=spec), resolve_image="never"), ADMIN
        )
    assert not (await rig.leader.store.list("service")).objects


async def test_bundles_stay_as_long_as_something_needs_them(rig: Rig, tmp_path: Path) -> None:
    await rig.keep_revisions(3)
    ids = [await rig.ship({"content/a": noise(400_000), "content/b": bytes(n)}) for n in range(7)]
    for id in ids[:6]:
        await rig.deploy(mounting(id))
    await rig.assign(ids[0])
    await rig.leader.put(Service(id="other", spec=ServiceSpec(name="other"), previous_spec=mounting(ids[1])))
    assert await rig.collect() == set(ids) - {ids[2]}
    await rig.assign(ids[0], TaskState.SHUTDOWN)
    await rig.leader.put(
        replace(rig.leader.controller.state.view.get(StoredBundle, ids[6]), reserved_until=1.0)
    )
    assert await rig.collect() == {ids[1], *ids[3:6]}
    assert len((await rig.leader.store.list("chunk")).objects) == 1 + 4
    await rig.assign(ids[3])
    assert len((await BundleCache(tmp_path / "node", rig.fetch).get("t1", ids[3])).entries) == 3


async def test_large_uploads_are_pushed_out_of_the_raft_log(rig: Rig, monkeypatch) -> None:
    monkeypatch.setattr(storage, "PAD_AFTER", 15_000)
    for seed, padding in enumerate((0, 6_000, 6_000)):
        await rig.ship({"content": noise(10_000, seed)})
        await rig.leader.parts.bundles.release_log()
        assert rig.leader.store.server.padding == padding


async def test_a_full_store_refuses_uploads_until_fewer_revisions_are_kept(rig: Rig, monkeypatch) -> None:
    monkeypatch.setattr(storage, "CAPACITY", 45_000)
    monkeypatch.setattr(storage, "COMPACT_AFTER", 1)
    for seed in range(4):
        await rig.deploy(mounting(await rig.ship({"content": noise(10_000, seed)})))
    with pytest.raises(Conflict, match="--stack-history-limit"):
        await rig.ship({"content": noise(10_000, 4)})
    await rig.keep_revisions(2)
    before = rig.leader.store.server.revision
    await rig.ship({"content": noise(10_000, 4)})
    assert rig.leader.store.server.oldest > before


@pytest.mark.parametrize(("limit", "value"), [("MAX_FILES", 3), ("MAX_SIZE", 5000), ("MAX_STORED", 5000)])
async def test_client_and_manager_enforce_the_limits(rig: Rig, monkeypatch, limit: str, value: int) -> None:
    trees = {"./big": {f"content/{n}": noise(2000, n) for n in range(3)}, "./small": {"content": b""}}
    packed = await pack(rig, "shop", trees)
    monkeypatch.setattr(limits, limit, value)
    with pytest.raises(Invalid, match=r"--bind \./big=data"):
        await pack(rig, "shop", trees)
    with pytest.raises(Invalid, match="ships more than"):
        await upload(rig, "shop", list(packed.values()))
    assert not (await rig.leader.store.list("chunk")).objects


@pytest.mark.parametrize(
    "changes",
    [
        {"bundle": ""},
        {"bundle": "../x"},
        {"read_only": False},
        {"type": "tmpfs"},
        {"volume_subpath": "../x"},
        {"on_conflict": "x"},
    ],
)
def test_invalid_mounts_are_refused(changes) -> None:
    with pytest.raises(Invalid, match="mounts"):
        validate.service(mounting("0" * 64, **changes))


@pytest.mark.parametrize("changes", [{}, {"type": "volume", "source": "shop_site", "on_conflict": "keep"}])
def test_docker_service_update_keeps_the_mounts(changes) -> None:
    spec = mounting("0" * 64, **changes)
    updated = service_spec(json.loads(to_json(service_spec_json(spec))), spec)
    assert updated.task.container.mounts == spec.task.container.mounts


async def fill(rig: Rig, stacks, *, deploy=False) -> str:
    """Ship different files to each of `stacks` until that is refused, and return the refusal."""
    with pytest.raises(Conflict) as refusal:
        for seed, stack in enumerate(stacks):
            id = await rig.ship({"content": noise(10_000, seed)}, stack)
            if deploy:
                await rig.deploy(mounting(id, stack))
    return str(refusal.value)


async def test_undeployed_uploads_leave_room_for_others_until_stack_rm_frees_them(
    rig: Rig, monkeypatch
) -> None:
    monkeypatch.setattr(storage, "CAPACITY", 100_000)
    assert "stack shop has uploaded" in await fill(rig, ["shop"] * 20)
    blog = await rig.ship({"content": noise(40_000)}, "blog")
    await rig.leader.control.remove_stack(RemoveStackRequest(stack="shop"), ADMIN)
    assert await rig.collect() == {blog}
    with pytest.raises(NotFound):
        await rig.leader.control.remove_stack(RemoveStackRequest(stack="shop"), ADMIN)


@pytest.mark.parametrize("deploy", [False, True])
async def test_an_operator_gains_no_room_by_inventing_stacks(rig: Rig, monkeypatch, deploy: bool) -> None:
    monkeypatch.setattr(storage, "CAPACITY", 200_000)
    cluster = rig.leader.controller.state.view.cluster
    users = tuple(User(id=name, name=name, grants=(Grant(role="operator"),)) for name in ("ann", "bob"))
    await rig.leader.put(replace(cluster, users=users))
    rig.peer = Peer("user", "ann")
    assert "user ann" in await fill(rig, [f"s{number}" for number in range(30)], deploy=deploy)
    rig.peer = Peer("user", "bob")
    await rig.ship({"content": noise(12_000)}, "blog")


async def test_one_stack_keeps_a_full_history_of_the_largest_bundles(rig: Rig, monkeypatch) -> None:
    monkeypatch.setattr(storage, "CAPACITY", storage.CAPACITY // 2000)
    largest = limits.MAX_STORED // 2000 - 500
    for seed in range(13):
        await rig.deploy(mounting(await rig.ship({"content": noise(largest, seed)})))
    assert len(rig.leader.controller.state.view.revisions("shop")) == 10
    monkeypatch.setattr(storage, "CAPACITY", largest)
    await rig.ship({"content": noise(largest, 12)})  # it adds nothing, so the full store accepts it
