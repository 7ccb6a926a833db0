"""`x-pyswarm.auto_update`: a tag's new digest becomes a revision, and one that failed is not tried again."""

from dataclasses import replace

import pytest

from manager.auth.rbac import Access
from manager.notifications.alarms.deploying import update_alarms
from manager.notifications.deploys import unreported, write_notice
from manager.releases import auto_update, deploys, retries
from manager.releases.auto_update import ImageUpdater
from manager.releases.handlers.pinning import ImagePinning
from manager.releases.rejected_images import find_fallbacks
from pyswarm.api import DeployRequest, Release
from pyswarm.errors import NoSpace
from pyswarm.objects import GitSource, ImageWatch, NodeState
from pyswarm.specs import with_container
from pyswarm.transport.rpc import Peer
from tests.unit import stack_releases
from tests.unit.leader_parts import call, part
from tests.unit.restore_points import mark_stored, restore
from tests.unit.service_data import DATA, POSTGRES_16, report_content
from tests.unit.stack_releases import history, pinned, service, specs, write
from tests.unit.timing import eventually

BAD = 9
"""The tasks of this version crash."""


@pytest.fixture(autouse=True)
def shop(swarm, project, monkeypatch):
    play = stack_releases._next_status

    def next_status(task, now):
        container = task.spec.container
        if container.image == pinned(BAD):
            task = replace(task, spec=replace(task.spec, container=replace(container, env=("CRASH=1",))))
        return play(task, now)

    monkeypatch.setattr(stack_releases, "_next_status", next_status)
    web = service(image="app", **{"x-pyswarm": {"auto_update": {"every": "1h"}}})
    write(project, {"web": web, "worker": web, "db": service(image=pinned(1))})
    swarm("stack", "deploy", "--atomic", "shop")


def push(swarm, version: int, **more) -> None:
    swarm.played.answers["image.resolve"] = {"pinned": pinned(version), "created": 1.0, **more}


def check(swarm, rounds: int = 1) -> list[str]:
    """Have a new leader check the tags, and return the images once the outcome is known."""
    updater = ImageUpdater(swarm.parts.controller, swarm.parts.factory, swarm.parts.clock, swarm.parts.images)
    for _ in range(rounds):
        call(swarm, updater._round())
    eventually(lambda: all(each.finished_at for each in history(swarm)))
    return [specs(swarm)[f"shop_{name}"].task.container.image for name in ("web", "worker", "db")]


def test_a_new_digest_is_one_revision_for_the_services_that_follow_it(swarm):
    assert check(swarm) == [pinned(1)] * 3 and len(history(swarm)) == 1
    push(swarm, 2)
    with part(swarm, swarm.workers["image updates"]):
        eventually(lambda: len(history(swarm)) == 2)
    assert check(swarm) == [pinned(2), pinned(2), pinned(1)]
    _, update = history(swarm)
    assert (update.trigger, update.state, update.message) == ("image", "succeeded", "Update app:latest")
    push(swarm, 1)
    assert check(swarm) == [pinned(1)] * 3, "a tag that is moved back is also followed"


def test_an_update_whose_checkpoint_fails_does_not_migrate_and_is_tried_again(swarm, project):
    settings = {"auto_update": {"every": "1h"}, "pre_deploy": ["migrate"]}
    write(
        project,
        {"web": service(image="app", volumes=["data:/data"], **{"x-pyswarm": settings})},
        volumes={"data": {}},
    )
    swarm("stack", "deploy", "--atomic", "shop")
    mark_stored(swarm)
    swarm.played.answers["volume.checkpoint"] = NoSpace("the disk is full")
    push(swarm, 2)
    assert set(check(swarm)) == {pinned(1)}
    update = history(swarm)[-1]
    assert (update.state, update.missed_attempts) == ("failed", 1)
    assert "shop_data: the disk is full" in update.reason.text


def test_an_update_beside_a_database_starts_with_a_checkpoint(swarm, project):
    web = service(image="app", **{"x-pyswarm": {"auto_update": {"every": "1h"}}})
    db = service(image=pinned(1), volumes=[f"data:{DATA}"])
    write(project, {"web": web, "worker": web, "db": db}, volumes={"data": {}})
    swarm("stack", "deploy", "--atomic", "shop")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    (data,) = swarm.objects(lambda view: list(view.volumes()))
    swarm.note(data, stored_on=data.node_id)
    swarm.played.answers["volume.checkpoint"] = {}
    push(swarm, 2)
    assert check(swarm) == [pinned(2), pinned(2), pinned(1)]
    update = history(swarm)[-1]
    assert (update.trigger, update.state, update.checkpoint.volumes) == ("image", "succeeded", ("shop_data",))
    assert update.checkpoint.at <= update.applied_at

    swarm.played.answers |= {"volume.seed": {}, "volume.copies": []}
    restore(swarm)
    assert check(swarm) == [pinned(1)] * 3, "the undone image is not deployed again"


def test_a_migration_step_moves_with_its_app_but_a_database_or_privileged_service_stays(swarm, project):
    after_step = {"worker": {"condition": "service_completed_successfully"}}
    services = {
        "web": service(image="app", depends_on=after_step, **{"x-pyswarm": {"auto_update": {"every": "1h"}}}),
        "worker": service(image="app", deploy={"mode": "replicated-job"}),
        "db": service(image="app"),
        "agent": service(image="app", privileged=True),
    }
    swarm("service", "rm", "shop_worker")
    write(project, services)
    swarm("stack", "deploy", "--atomic", "shop")
    stack_releases.report_database(swarm, "shop_db")
    push(swarm, 2)
    assert check(swarm) == [pinned(2), pinned(2), pinned(1)]
    started = [task.service_name for task in swarm.started if task.spec.container.image == pinned(2)]
    assert started == ["shop_worker", "shop_web"]
    command = "service update --image app:latest shop_db"
    assert any(f"`pyswarm {command}`" in text for text in history(swarm)[-1].new_warnings)
    swarm(*command.split())
    assert check(swarm) == [pinned(2)] * 3


def test_a_digest_that_could_not_be_pulled_is_retried_after_a_delay_and_reported_once(swarm, monkeypatch):
    unreachable = stack_releases.fail_pulls(monkeypatch, pinned(2))
    push(swarm, 2)
    assert check(swarm) == check(swarm) == [pinned(1)] * 3
    assert len(history(swarm)) == 3
    monkeypatch.setattr(retries, "DELAYS", (0.0,))
    check(swarm)
    failed = [revision for revision in history(swarm) if revision.state == "failed"]
    assert [(revision.missed_attempts, revision.reported) for revision in failed] == [(1, False), (2, True)]
    unreachable.clear()
    assert check(swarm)[0] == pinned(2)


def test_a_digest_is_not_blamed_while_the_nodes_are_down(swarm, project):
    settings = {"auto_update": {"every": "1h"}, "progress_deadline": "1s"}
    write(project, {"web": service(image="app", **{"x-pyswarm": settings})})
    swarm("stack", "deploy", "--prune", "--timeout", "60s", "shop")
    for node in swarm.objects(lambda view: list(view.nodes())):
        swarm.note(node, status=replace(node.status, state=NodeState.DOWN))
    push(swarm, 2)
    with part(swarm, swarm.workers["image updates"]):
        eventually(lambda: any(revision.state == "failed" for revision in history(swarm)))
    assert history(swarm)[2].missed_attempts == 1, history(swarm)[2].reason
    assert swarm.objects(lambda view: find_fallbacks(view, "shop", [])) == {}


def test_a_release_whose_migration_ran_is_not_retried(swarm, project, monkeypatch):
    settings = {"auto_update": {"every": "1h"}, "pre_deploy": "migrate"}
    write(project, {"web": service(image="app", **{"x-pyswarm": settings})})
    swarm("stack", "deploy", "--atomic", "shop")
    monkeypatch.setattr(retries, "DELAYS", (0.0,))
    unreachable = stack_releases.fail_pulls(monkeypatch, pinned(2))
    push(swarm, 2)
    check(swarm)
    unreachable.clear()
    assert check(swarm)[0] == pinned(1)


def test_an_update_tells_its_images_and_its_new_warnings(swarm, project):
    write(project, {"mail": service(1, image=f"mail@sha256:{'a' * 64}", **stack_releases.CRASH)})
    swarm("stack", "deploy", "shop", code=1)
    for version in (2, 3):
        push(swarm, version)
        check(swarm)
    *_, first, second = swarm.objects(
        lambda view: [write_notice(view, *due).body for due in unreported(view, 0)]
    )
    assert "Warning: service shop_mail was already unhealthy" in first
    assert "Image of shop_web: app:latest@sha256:" in second and "Warning" not in second
    assert "last image update: service shop_mail" in swarm("status", "shop").stdout


def test_a_tag_is_checked_once_in_its_period(swarm):
    swarm.played.asked.clear()
    check(swarm, rounds=3)
    assert [verb for verb, _ in swarm.played.asked].count("image.resolve") == 1


def test_a_digest_that_failed_is_rolled_back_and_never_retried(swarm):
    push(swarm, BAD)
    assert check(swarm) == check(swarm) == [pinned(1)] * 3
    assert [each.state for each in history(swarm)] == ["succeeded", "failed", "succeeded"]
    swarm._call(lambda tx: [tx.delete(each) for each in tx.view.revisions("shop")[:-1]])
    push(swarm, 2)
    assert check(swarm)[0] == pinned(2)
    push(swarm, BAD)
    assert check(swarm)[0] == pinned(2) and len(history(swarm)) == 2


def test_a_digest_that_a_user_rolled_back_is_not_deployed_again(swarm):
    push(swarm, 2)
    check(swarm)
    swarm("stack", "rollback", "shop")
    assert check(swarm) == [pinned(1)] * 3 and len(history(swarm)) == 3


def test_a_stale_local_image_is_not_deployed_while_the_registry_is_down(swarm, monkeypatch):
    monkeypatch.setattr(auto_update, "RETRY_DELAY", 0.0)

    def troubles() -> set[str]:
        return swarm.objects(lambda view: {each.trouble for each in view.all(ImageWatch)})

    push(swarm, 2, warning="the registry is down")
    assert check(swarm, rounds=auto_update.SILENT_RETRIES + 1) == [pinned(1)] * 3
    assert troubles() == {"the registry is down"}
    assert "shop_web is not updated: the registry is down" in swarm("status").output
    assert len(swarm.objects(lambda view: list(update_alarms(view)))) == 2
    push(swarm, 1)
    check(swarm)
    assert troubles() == {""}


def test_the_users_of_a_tag_are_due_together(swarm):
    updater = ImageUpdater(swarm.parts.controller, swarm.parts.factory, swarm.parts.clock, swarm.parts.images)
    call(swarm, updater._round())
    updater._checked.popitem()
    push(swarm, 2)
    call(swarm, updater._round())
    assert history(swarm)[-1].changed == ("shop_web", "shop_worker")


@pytest.fixture
def versions(swarm, project, monkeypatch):
    """Deploy two services that follow different tags, and return the registry's version of each."""
    versions = {"app": 1, "api": 1}

    async def resolve(image, auth, local=False, reads_env=False):
        name = image.partition(":")[0]
        return {"pinned": pinned(versions[name]).replace("app", name)}

    monkeypatch.setattr(swarm.parts.images, "_resolve", resolve)
    follow = {"x-pyswarm": {"auto_update": {"every": "1h"}}}
    write(project, {"web": service(image="app", **follow), "worker": service(image="api", **follow)})
    swarm("stack", "deploy", "--atomic", "shop")
    return versions


def test_a_rollback_after_a_failure_rejects_every_digest_that_it_replaces(swarm, versions):
    before, target = check(swarm), history(swarm)[-1].number
    versions.update(api=2)
    check(swarm)
    hotfix = with_container(specs(swarm)["shop_web"], image=pinned(BAD))
    request = DeployRequest(stack="shop", services=(hotfix,))
    swarm._call(lambda tx: deploys.deploy(tx, swarm.parts.factory, request, Access()))
    eventually(lambda: history(swarm)[-1].state == "failed")
    swarm("stack", "rollback", "shop", str(target))
    assert check(swarm) == before


def test_an_image_that_failed_with_another_is_deployed_with_its_fix(swarm, versions):
    before = check(swarm)
    versions.update(app=BAD, api=2)
    assert check(swarm) == check(swarm) == before
    versions.update(app=3)
    assert check(swarm)[:2] == [pinned(3), pinned(2).replace("app", "api")]


def test_a_commit_skips_a_rejected_digest_unless_a_user_asks_for_it(swarm):
    push(swarm, BAD)
    check(swarm)
    pinning = ImagePinning(swarm.parts.controller, swarm.parts.permissions, swarm.parts.images)

    def pin(image: str, *, requested: bool = False, **changes) -> tuple[str, int]:
        def start(tx):
            source = tx.view.get(GitSource, "shop") or GitSource(id="shop", attempt="a")
            tx.put(replace(source, requested=requested))

        swarm._call(start)
        web = with_container(replace(specs(swarm)["shop_web"], **changes), image=image)
        request = DeployRequest(
            stack="shop", services=(web,), resolve_image="always", release=Release(git_attempt="a")
        )
        [spec], warnings = call(swarm, pinning.pinned_for_deploy(Peer("admin"), request))
        return spec.task.container.image, len(warnings)

    assert pin("app:latest") == (pinned(1), 1)
    assert pin("app:latest", name="shop_db", auto_update=None) == (pinned(1), 1)
    assert pin("app:latest", name="shop_new") == (pinned(1), 1)
    assert pin("app:latest", requested=True) == (pinned(BAD), 0)
    assert pin(pinned(BAD)) == (pinned(BAD), 1)


@pytest.mark.parametrize("culprit", ["web", "db"])
def test_a_failed_commit_rejects_no_digest(swarm, culprit):
    good = {name: with_container(spec, image=pinned(2)) for name, spec in specs(swarm).items()}
    name = f"shop_{culprit}"
    broken = good | {name: with_container(good[name], env=("CRASH=1",))}
    release = Release(trigger="git", atomic=True)
    request = DeployRequest(stack="shop", services=tuple(broken.values()), release=release)
    swarm._call(lambda tx: deploys.deploy(tx, swarm.parts.factory, request, Access()))
    eventually(lambda: [r.state for r in history(swarm)] == ["succeeded", "failed", "succeeded"])
    assert swarm.objects(lambda view: find_fallbacks(view, "shop", list(good.values()))) == {}


def test_a_digest_in_the_file_wins_over_the_tag(swarm, project):
    write(project, {"web": service(image=pinned(1), **{"x-pyswarm": {"auto_update": {"every": "1h"}}})})
    assert "auto_update is off" in swarm("stack", "deploy", "--atomic", "shop").stderr
    push(swarm, 2)
    assert check(swarm)[:2] == [pinned(1), pinned(2)]


def test_a_digest_that_a_user_replaced_is_not_restored(swarm):
    push(swarm, 2)
    check(swarm)
    swarm("service", "update", "--image", pinned(1), "shop_web")
    assert check(swarm) == check(swarm) == [pinned(1), pinned(2), pinned(1)]


def test_a_successful_retry_clears_a_rejection(swarm):
    push(swarm, 2)
    check(swarm)
    swarm("stack", "rollback", "shop")
    check(swarm)
    swarm("stack", "deploy", "--atomic", "shop")
    for version in (3, 2):
        push(swarm, version)
        assert check(swarm)[0] == pinned(version)


def test_a_skipped_digest_is_reported_until_auto_update_is_removed(swarm, project, monkeypatch):
    monkeypatch.setattr(auto_update, "SILENT_RETRIES", 0)
    push(swarm, BAD)
    assert check(swarm) == check(swarm)
    assert swarm.objects(lambda view: [pinned(BAD) in w.trouble for w in view.all(ImageWatch)]) == [True] * 2
    assert swarm.objects(lambda view: list(update_alarms(view))) == []
    push(swarm, 1)
    write(project, {"web": service(image="app"), "worker": service(image="app")})
    swarm("stack", "deploy", "--atomic", "shop")
    check(swarm)
    assert swarm.objects(lambda view: {watch.trouble for watch in view.all(ImageWatch)}) == {""}


def test_an_image_for_another_architecture_is_not_rolled_out(swarm):
    for node in swarm.objects(lambda view: list(view.nodes())):
        platform = replace(node.description.platform, os="linux", architecture="amd64")
        swarm.note(node, description=replace(node.description, platform=platform))
    push(swarm, 2, platforms=["linux/s390x"])
    assert check(swarm) == [pinned(1)] * 3 and len(history(swarm)) == 1


def test_a_rebuild_for_another_architecture_restarts_nothing(swarm, monkeypatch):
    own = stack_releases.NODES[0].description.platform.architecture
    members = {pinned(1): {"a": own, "b": "s390x"}, pinned(2): {"a": own, "c": "s390x"}}

    async def resolve(image, auth, reads_env=False):
        pin = image if "@" in image else max(members)
        return {"pinned": pin, "members": members[pin]}

    monkeypatch.setattr(swarm.parts.images, "_resolve", resolve)
    assert check(swarm)[0] == pinned(1)
    members[pinned(3)] = {"d": own, "c": "s390x"}
    assert check(swarm)[0] == pinned(3)


@pytest.mark.parametrize(
    ("image", "every", "problem"),
    [
        ("app", "1s", "at least"),
        ("app", "0s", "at least"),
        (pinned(1).replace(":latest", ""), "1h", "no tag"),
    ],
)
def test_settings_that_cannot_work_are_refused(swarm, project, image, every, problem):
    write(project, {"web": service(image=image, **{"x-pyswarm": {"auto_update": {"every": every}}})})
    assert problem in swarm("stack", "deploy", "shop", code=1).stderr


def test_an_image_that_cannot_open_the_database_is_not_deployed(swarm, project):
    settings = {"volumes": [f"data:{DATA}"], "x-pyswarm": {"auto_update": {"every": "1h"}}}
    write(project, {"db": service(image="app", **settings)}, volumes={"data": {}})
    swarm("stack", "deploy", "shop")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    push(swarm, 2, env=["PG_MAJOR=16"])
    assert check(swarm) == [pinned(2)] * 3
    push(swarm, 3, env=["PG_MAJOR=17"])
    assert check(swarm)[2] == pinned(2)
    for command in ("status", "why"):
        assert "`pyswarm database upgrade shop_db`" in " ".join(swarm(command, "shop").stdout.split())


def test_a_build_that_no_stack_runs_is_not_taken(swarm):
    push(swarm, 2, from_deploy=True)
    assert check(swarm) == [pinned(1)] * 3
    swarm("service", "create", "-d", "--name", "staging", pinned(2))
    assert check(swarm) == [pinned(2), pinned(2), pinned(1)]
