"""Commands whose connection is lost."""

import asyncio
from dataclasses import replace

import grpc
import pytest

from cli.releases import git
from deployer.deployment import deploy
from deployer.loading import load
from manager.store import Deposed
from pyswarm import errors
from pyswarm.client import Client
from pyswarm.errors import Conflict, Disconnected, Unreachable
from pyswarm.objects import Volume, VolumeMove
from pyswarm.operations.volumes.copies import arrived
from pyswarm.plumbing.clock import SystemClock
from pyswarm.remote import releases, resuming
from pyswarm.remote.wait import Wait, converged
from pyswarm.specs import VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_move_failure
from pyswarm.transport import rpc
from tests.unit.stack_releases import service, write


@pytest.mark.parametrize(
    ("code", "text"),
    [
        ("UNKNOWN", "Stream removed"),
        ("INTERNAL", "Internal error from Core"),
        ("UNAVAILABLE", "Socket closed"),
    ],
)
def test_a_lost_connection_has_one_wording(code, text):
    error = rpc.to_error(grpc.aio.AioRpcError(grpc.StatusCode[code], None, None, text))
    assert (type(error), str(error)) == (Disconnected, "the connection to the manager was lost")


def test_no_status_shows_the_text_of_grpc():
    for code in grpc.StatusCode:
        assert "chttp2" not in str(rpc.to_error(grpc.aio.AioRpcError(code, None, None, "chttp2 error")))


async def test_the_wait_for_a_volume_continues(swarm, monkeypatch):
    async def lose_once(*_):
        monkeypatch.setattr(client, "get", get)
        raise Disconnected

    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        volume, get, steps = await client.create(VolumeSpec(name="data")), client.get, []
        monkeypatch.setattr(client, "get", lose_once)
        await arrived(
            client,
            replace(volume, move=VolumeMove(group="v", to=volume.node_id, phase="copying")),
            steps.append,
        )
    assert steps == ["copying", "the connection to the manager was lost: waiting up to 120 s to continue"]


async def test_a_move_that_lost_its_node_says_what_to_repeat(swarm, monkeypatch):
    volume = Volume(id="v", spec=VolumeSpec(name="data"))

    async def get_failed(*_):
        return with_move_failure(volume, reason(Code.MOVE_NODE_UNREACHABLE, node="w2"))

    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        monkeypatch.setattr(client, "get", get_failed)
        with pytest.raises(Conflict, match="w2 is unreachable: run the command again when"):
            await arrived(client, replace(volume, move=VolumeMove(group="v", to="w2")))


async def test_a_manager_that_never_answered_is_not_waited_for(project):
    write(project, {"web": service()})
    async with Client("unix:missing.sock") as client:
        with pytest.raises(Unreachable, match=r"^failed to connect to the manager: No such file$"):
            await deploy(client, load(project, project_name="shop"))


async def test_a_deploy_continues_whichever_request_is_lost(swarm, project, monkeypatch):
    unary, lost = rpc.Stub.unary, set()

    async def lose_first(stub, method, request, **options):
        if (key := (str(method), getattr(request, "dry_run", None))) not in lost:
            lost.add(key)
            raise Disconnected
        return await unary(stub, method, request, **options)

    write(project, {"web": service()})
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        monkeypatch.setattr(client._stub, "unary", lose_first.__get__(client._stub))
        await deploy(client, load(project, project_name="shop"))
        assert [revision.state for revision in await client.revisions("shop")] == ["succeeded"]


async def test_an_accepted_deploy_is_not_submitted_again(swarm, project, monkeypatch):
    submit, accepted = Client.deploy, []

    async def lose_answer(client, request):
        response = await submit(client, request)
        if request.dry_run:
            return response
        accepted.append(request)
        raise Disconnected

    write(project, {"web": service()})
    monkeypatch.setattr(Client, "deploy", lose_answer)
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        with pytest.raises(Disconnected, match="The managers continue the deploy"):
            await deploy(client, load(project, project_name="shop"))
    assert len(accepted) == 1


@pytest.mark.parametrize(
    ("error", "attempts"),
    [(Deposed("deposed"), 3), (Disconnected(), 3), (errors.Unavailable("cannot reach registry"), 1)],
)
async def test_only_an_outage_behind_the_manager_is_retried_and_not_forever(
    swarm, monkeypatch, error, attempts
):
    async def fail():
        raise errors.named(errors.class_name(error), str(error), errors.kind_name(error))

    monkeypatch.setattr(resuming, "MAX_RESTARTS", 2)
    warnings = []
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        with pytest.raises(errors.Unavailable):
            await resuming.outlast_outages(client, fail, warnings.append)
    assert len(warnings) == attempts - 1


class SilentManager:
    """Lets each call time out, as behind a cut link."""

    TIMEOUT = 30

    async def time_out(self, *_):
        await asyncio.sleep(self.TIMEOUT)
        raise Unreachable("no answer")

    revisions = git_source = time_out

    async def events(self, filters, snapshot):
        yield await self.time_out()


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    "wait_with",
    [
        lambda client: releases.outcome(client, "shop", 1),
        lambda client: git._wait_for_revision(client, "shop", quiet=True),
        lambda client: converged(client, Wait(services=["web"]), SystemClock(), view=None),
    ],
    ids=["revision", "git", "services"],
)
async def test_every_wait_measures_an_outage_in_seconds(wait_with):
    now = asyncio.get_running_loop().time
    started = now()
    with pytest.raises(Unreachable, match="no answer"):
        await wait_with(SilentManager())
    assert resuming.MAX_OUTAGE < now() - started < resuming.MAX_OUTAGE + 2 * SilentManager.TIMEOUT
