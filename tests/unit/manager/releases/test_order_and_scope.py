"""Releases keep their order, and answer only for what they changed or broke."""

import asyncio
from dataclasses import replace

import pytest

from deployer import events
from deployer.deployment import Deployment, Options, deploy
from deployer.loading import load
from manager.releases import outcome
from pyswarm.api import Release
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import TaskState
from pyswarm.rules.stacks.revisions import in_progress, live_commit
from pyswarm.status.codes import Code
from tests.unit.manager.migrations.stores import upgrade_manager
from tests.unit.stack_releases import CRASH, QUICK, history, hooked, service, specs, with_files, write

HANG = {"environment": ["HANG=1"]}


def connect(swarm):
    return Client.local(swarm.run_dir / "pyswarm.sock")


def live(swarm):
    """Wait for the releases to end, and return each service's (version, replicas)."""
    swarm.wait_for(lambda view: not any(map(in_progress, view.revisions("shop"))) or None)
    return {
        name[5:]: (int(spec.task.container.image[-1]), spec.mode.replicas)
        for name, spec in specs(swarm).items()
    }


async def prepared(client, project, web, *listener):
    write(project, {"web": web})
    return await Deployment.prepare(client, load(project, project_name="shop"), None, *listener)


async def test_the_deploy_that_started_last_wins(swarm, project):
    async with connect(swarm) as client:
        first, second, third, fourth = [await prepared(client, project, service(n)) for n in (1, 2, 3, 4)]
        await first.submit()
        await third.submit()
        with pytest.raises(Conflict, match="made revision 2 after this deploy started"):
            await second.submit()
        assert live(swarm) == {"web": (3, 1)}
        await client.remove_stack("shop")
        with pytest.raises(Conflict, match="removed the stack"):
            await fourth.submit()


async def test_a_newer_deploy_waits_for_an_older_ones_migration(swarm, project, held):
    def end_migration(event):
        if isinstance(event, events.Notice) and "waiting for revision 1" in event.text:
            held.clear()

    held.add("shop_web-pre-deploy-1-1")
    async with connect(swarm) as client:
        older = await prepared(client, project, hooked(1))
        newer = await prepared(client, project, service(2), end_migration)
        await older.submit()
        await newer.submit()
    assert live(swarm) == {"web": (2, 1)}


def test_pre_deploy_refuses_edits_and_keeps_scaling(swarm, release, held):
    release(web=service(1), api=service(1))
    held.add("shop_web-pre-deploy-2-1")
    release("-d", web=hooked(2), api=service(1))
    assert "pre_deploy" in swarm("service", "update", "--env-add", "A=1", "shop_api", code=1).stderr
    swarm("service", "scale", "-d", "shop_web=3", "shop_api=2")
    held.clear()
    assert live(swarm) == {"web": (2, 3), "api": (1, 2)}


def test_an_edit_neither_disarms_atomic_nor_is_undone(swarm, release, held):
    release(web=service(1), api=service(1))
    held.add("shop_web")
    release("-d", "--atomic", web=service(2, **CRASH), api=service(1))
    swarm("service", "update", "-d", "--label-add", "team=a", "shop_api")
    swarm("service", "scale", "-d", "shop_web=2", "shop_api=4")
    held.clear()
    assert live(swarm) == {"web": (1, 2), "api": (1, 4)}
    assert specs(swarm)["shop_api"].labels["team"] == "a"


def test_a_broken_service_fails_only_its_own_release_and_is_never_restored(swarm, release):
    swarm("swarm", "update", "--stack-history-limit", "2")
    release(web=service(1), api=service(1))
    for _ in range(2):
        release(web=service(1), api=service(2, **CRASH), code=1)
    for version in (2, 3):
        assert "shop_api was already unhealthy" in release(
            "--atomic", web=service(version), api=service(2, **CRASH)
        )
    release("--atomic", web=service(4), api=service(3, **CRASH), code=1)
    assert live(swarm) == {"web": (3, 1), "api": (1, 1)}


def test_a_failed_deploy_fails_again_after_an_edit(swarm, release):
    release(web=service(1), api=service(2, **CRASH), code=1)
    swarm("service", "update", "--label-add", "team=a", "shop_web")
    release(web=service(1), api=service(2, **CRASH), code=1)


def test_a_release_fails_if_an_unchanged_service_breaks(swarm, release):
    release(web=service(1, restart="no"), db=service(1))
    release("-d", "--atomic", web=service(1, restart="no"), db=service(2, **HANG))
    (task,) = swarm.objects(lambda view: list(view.tasks_of_service(view.service_named("shop_web").id)))
    swarm.note(task, status=replace(task.status, state=TaskState.FAILED))
    assert live(swarm)["db"] == (1, 1)
    assert history(swarm)[1].reason.argument("service") == "shop_web"


def test_a_rollback_after_a_harmless_failure_asks_for_a_number(swarm, release):
    release(web=service(1))
    for version, bad in enumerate(
        [hooked(9, "CRASH"), service(9, **CRASH), service(9, deploy={"mode": "global"}), service(9, typo=1)],
        2,
    ):
        release(web=service(version))
        release("--atomic", web=bad, code=1)
        assert "give a revision number" in swarm("stack", "rollback", "shop", code=1).stderr
        assert live(swarm) == {"web": (version, 1)}


@pytest.mark.parametrize("from_0_3", [False, True])
def test_a_rollback_skips_identical_revisions_and_reverts_only_their_counts(swarm, release, from_0_3):
    release(web=service(1), api=service(1))
    for note in ("a", "b"):
        release(web=service(2, **{"x-note": note}), api=service(1, deploy={**QUICK, "replicas": 2}))
    swarm("service", "scale", "shop_web=4")
    for revision in history(swarm) if from_0_3 else ():
        swarm.note(
            revision,
            digest="",
            protection_digest="",
            worked=(),
            rescaled=(),
            created=(),
            declared_replicas=(),
        )
    upgrade_manager(swarm)
    swarm("stack", "rollback", "shop")
    assert live(swarm) == {"web": (1, 4), "api": (1, 1)}


async def test_a_commit_that_changes_nothing_is_only_noted(swarm, project):
    async def commit(id, replicas):
        write(project, {"web": service(deploy={**QUICK, "replicas": replicas})})
        await deploy(client, load(project, project_name="shop"), Options(release=Release(commit=id)))
        return live(swarm)["web"][1], len(history(swarm)), live_commit(history(swarm))

    async with connect(swarm) as client:
        await commit("a", 1)
        await asyncio.to_thread(swarm, "service", "scale", "shop_web=3")
        assert await commit("b", 1) == (3, 1, "b")
        assert await commit("c", 2) == (2, 2, "c")


def test_a_renamed_service_starts_after_its_old_tasks_have_ended(swarm, release, held):
    def hand_over(old, new, *command):
        held.add(old)
        swarm("stack", *command, "-d", "shop")
        waiting = swarm.wait_for(
            lambda view: next(iter(view.tasks_of_service(view.service_named(new).id)), None)
        )
        assert waiting.waiting_reason.code == Code.WAITING_FOR_PREVIOUS_TASK
        held.clear()
        assert list(live(swarm)) == [new[5:]] and history(swarm)[-1].state == "succeeded"

    database = service(volumes=["data:/data"], ports=["5432:5432"])
    swarm("network", "create", "--ingress", "ingress")
    release(db=database)
    assert "shop_db is no longer in the stack's files" in release("--dry-run", web=service())
    assert "volume shop_data" in release(postgres={**database, "ports": []}, code=1)
    release("--dry-run", "--prune", postgres=database)
    hand_over("shop_db", "shop_postgres", "deploy", "--prune")
    hand_over("shop_postgres", "shop_db", "rollback")


def test_a_rollback_names_a_rotated_secret_and_can_keep_it(swarm, project):
    for version in (1, 2):
        with_files(project, version, secret=f"s{version}")
        swarm("stack", "deploy", "shop")
    rotated = specs(swarm)["shop_web"].task.container.secrets
    assert "secret shop_key has changed" in swarm("stack", "rollback", "--dry-run", "shop").stderr
    swarm("secret", "rm", "shop_key")
    swarm("stack", "rollback", "--keep-secrets", "shop")
    assert live(swarm) == {"web": (1, 1)} and specs(swarm)["shop_web"].task.container.secrets == rotated


@pytest.mark.parametrize("stuck", [hooked(2, "HANG"), service(2, **HANG)])
async def test_each_phase_can_be_cancelled_and_has_a_limit(swarm, project, monkeypatch, stuck):
    async with connect(swarm) as client:
        await (await prepared(client, project, service(1))).submit()
        before = live(swarm)
        with pytest.raises(NotFound):
            await client.cancel_release("shop")
        await (await prepared(client, project, stuck)).submit()
        assert (await client.cancel_release("shop")).stack_revision.reason.code == Code.RELEASE_CANCELLED
        assert live(swarm) == before
        monkeypatch.setattr(outcome, "PHASE_LIMIT", 0.01)
        await (await prepared(client, project, stuck)).submit()
        live(swarm)
        assert history(swarm)[-1].reason.find(Code.NOT_CONVERGED)


def test_a_rollback_does_not_stop_a_service_that_was_started_since(swarm, release):
    def set_stopped(stopped):
        web = swarm.objects(lambda view: view.service_named("shop_web"))
        swarm.note(web, spec=replace(web.spec, stopped=stopped))

    release(web=service(1), api=service(1))
    set_stopped(True)
    swarm("service", "update", "--env-add", "A=1", "shop_api")
    live(swarm)
    set_stopped(False)
    release("--atomic", code=1, web=service(2, **CRASH), api=service(1))
    assert live(swarm)["web"] == (1, 1) and not specs(swarm)["shop_web"].stopped
