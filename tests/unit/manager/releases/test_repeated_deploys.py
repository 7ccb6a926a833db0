"""Repeating a deploy whose client died waits for that release, and gives its outcome."""

import pytest

from deployer import events
from deployer.deployment import Options, deploy
from deployer.loading import load
from deployer.rollout import Rollout
from pyswarm.client import Client
from tests.unit.stack_releases import history, hooked, service, write


@pytest.fixture
def proceeds_once_awaited(monkeypatch, held):
    wait = Rollout.wait

    async def release_and_wait(self, response):
        held.clear()
        await wait(self, response)

    monkeypatch.setattr(Rollout, "wait", release_and_wait)


@pytest.mark.usefixtures("proceeds_once_awaited")
@pytest.mark.parametrize(
    ("command", "code", "flags"),
    [("migrate", 0, ["--prune"]), ("migrate", 0, ["--rehearse"]), ("CRASH", 1, [])],
)
def test_a_repetition_shares_the_migration(swarm, release, held, command, code, flags):
    release(web=service(1))
    held.add("shop_web-pre-deploy-2-1")
    release("-d", web=hooked(2, command))
    output = swarm("stack", "deploy", *flags, "shop", code=code).output
    assert ("revision 2 of stack shop failed" if code else "is deployed (revision 2)") in output
    assert len(history(swarm)) == 2


@pytest.mark.usefixtures("proceeds_once_awaited")
def test_a_rollout_in_progress_is_not_up_to_date(swarm, release, held):
    release(web=service(1))
    held.add("shop_web")
    release("-d", web=service(2))
    assert "is still being deployed" in swarm("stack", "deploy", "-d", "shop").stderr
    assert "is deployed (revision 2)" in swarm("stack", "deploy", "shop").output
    assert "is up to date (revision 2)" in swarm("stack", "deploy", "shop").output
    assert '"message": "shop is up to date"' in swarm("stack", "deploy", "-d", "--format=json", "shop").stdout


async def test_another_release_waits_for_its_turn(swarm, project, held):
    def end_migration(event):
        if isinstance(event, events.Notice) and "waiting for revision 1" in event.text:
            held.clear()

    held.add("shop_web-pre-deploy-1-1")
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        for version in (1, 2):
            write(project, {"web": hooked(version)})
            await deploy(
                client, load(project, project_name="shop"), Options(wait=version == 2), end_migration
            )
    assert [revision.state for revision in history(swarm)] == ["succeeded"] * 2
