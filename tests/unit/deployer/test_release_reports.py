"""What a deploy tells its user: its outcome, its output, and whether it continues."""

import asyncio
import random

import pytest

from cli.output.progress import block
from deployer import deployment, events
from deployer.loading import load
from manager.releases import logs
from pyswarm.api import LogMessage, ReleaseLogRequest, RevisionsRequest, SaveUserRequest
from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.logs.bounded import GAP
from pyswarm.objects import GitSource, Grant, StackRevision
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.stacks.repositories import commit_status
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.transport.rpc import Peer
from tests.unit.leader_parts import call
from tests.unit.stack_releases import NODES, history, service, states, write


def migrating(command: str, /, **more: object) -> dict[str, object]:
    return service(1, **{"x-pyswarm": {"pre_deploy": [command]}}, **more)


def prints(swarm, *lines: str) -> None:
    swarm.played.logs[:] = [LogMessage(task_id="t", data=f"{line}\n".encode()) for line in lines]


def test_a_timeout_ends_the_wait_for_a_migration_but_not_the_migration(swarm, project):
    write(project, {"web": migrating("HANG")})
    prints(swarm, "waiting for a lock")
    stderr = swarm("stack", "deploy", "--timeout", "100ms", "shop", code=1).stderr
    assert "continue the deploy" in stderr and "pyswarm stack cancel shop" in stderr
    assert states(swarm) == [(1, "pre_deploy")]
    assert "waiting for a lock" in swarm("stack", "deploy-log", "shop").stdout
    assert "Cancelled revision 1 of shop; no service was changed" in swarm("stack", "cancel", "shop").stdout
    prints(swarm)
    assert "waiting for a lock" in swarm("stack", "deploy-log", "shop").stdout
    assert "no release in progress" in swarm("stack", "cancel", "shop", code=6).stderr


def test_a_cancelled_rollout_is_undone(swarm, project):
    write(project, {"web": service(1)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, command="HANG")})
    swarm("stack", "deploy", "-d", "shop")
    swarm("stack", "cancel", "shop")
    assert states(swarm) == [(1, "succeeded"), (2, "failed"), (3, "succeeded")]


async def test_a_running_migration_is_shown_and_an_interrupt_says_that_it_continues(swarm, project):
    write(project, {"web": migrating("HANG")})
    prints(swarm, "waiting for a lock")
    seen = []

    def on_event(event: events.Event) -> None:
        seen.append(event)
        if event == events.PreDeployOutput("waiting for a lock"):
            task.cancel()

    async with Client(f"unix:{swarm.run_dir}/pyswarm.sock") as client:
        stack = load(project / "compose.yml", stack_name="shop")
        task = asyncio.create_task(deployment.deploy(client, stack, on_event=on_event))
        with pytest.raises(asyncio.CancelledError):
            await task
    assert isinstance(seen[-1], events.Interrupted) and "pyswarm stack cancel shop" in seen[-1].text


def test_a_build_that_hangs_is_stopped(swarm, project, monkeypatch):
    monkeypatch.setattr(deployment, "BUILD_TIMEOUT", 0.01)
    monkeypatch.setattr(deployment, "build_images", lambda *_, **__: asyncio.Event().wait())
    write(project, {"web": service()})
    assert "nothing was deployed" in swarm("stack", "deploy", "shop", code=1).stderr


def test_the_log_keeps_each_phase_whole_and_apart(swarm, project):
    (project / "Dockerfile").write_text("FROM scratch\n")
    swarm.played.answers["image.build"] = {"id": "1" * 64, "digests": {}}
    write(project, {"web": migrating("migrate", build=".", image="app", command="CRASH", restart="no")})
    prints(swarm, *(f"line {n}" for n in range(100)))
    stderr = swarm("stack", "deploy", "shop", code=1).stderr
    assert stderr.count("  line 0\n") == 1 and "exited with code 3\n  | line 90\n" in stderr
    _, build, migration, task = swarm("stack", "deploy-log", "shop", "1").stdout.split("==> ")
    assert "doing image.build" in build and task.startswith("Last lines of the failed task of shop_web")
    assert migration.splitlines() == ["pre_deploy of shop_web", *(f"line {n}" for n in range(100))]
    listing = call(swarm, swarm.control.revisions(RevisionsRequest(stack="shop"), Peer("admin")))
    assert history(swarm)[0].log and not listing.revisions[0].log
    assert "has no revision 2" in swarm("stack", "deploy-log", "shop", "2", code=6).stderr


def test_a_long_log_keeps_both_ends(swarm, project):
    noise = random.Random(0)
    write(project, {"web": migrating("migrate")})
    prints(swarm, "first", *(noise.randbytes(50_000).hex() for _ in range(30)), "last")
    swarm("stack", "deploy", "-q", "shop")
    lines = swarm("stack", "deploy-log", "shop").stdout.splitlines()
    assert (lines[1], lines[-1], lines.count(GAP.decode().strip())) == ("first", "last", 1)
    assert len(history(swarm)[0].log) < logs.MAX_STORED + 100


def test_only_the_stacks_operators_read_its_logs(swarm, project):
    def read(role: str, stack: str):
        request = SaveUserRequest(
            name=f"{role}-{stack}", create=True, grants=(Grant(role=role, stack=stack),)
        )
        user = call(swarm, swarm.control.save_user(request, Peer("admin")))
        return call(
            swarm, swarm.control.get_release_log(ReleaseLogRequest(stack="shop"), Peer("user", user.id))
        )

    write(project, {"web": service()})
    swarm("stack", "deploy", "shop")
    assert read("operator", "shop").number == 1
    for grant in (("viewer", "shop"), ("operator", "blog")):
        with pytest.raises(PermissionDenied):
            read(*grant)


def test_a_first_migration_that_fails_names_the_services_that_were_not_started(swarm, project):
    write(project, {"web": migrating("CRASH"), "db": service()})
    for command in (("stack", "deploy"), ("why",)):
        output = " ".join(swarm(*command, "shop", code=1).output.split())
        assert "not started before the command: shop_db" in output and "`depends_on` of shop_web" in output


@pytest.mark.parametrize(("action", "hints"), [("pause", 1), ("rollback", 0)])
def test_a_rollback_is_suggested_once_and_only_if_it_helps(swarm, project, action, hints):
    deploy = {
        "update_config": {"monitor": "1ms", "failure_action": action},
        "rollback_config": {"monitor": "1ms"},
    }
    write(project, {"web": service(1, deploy=deploy)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, deploy=deploy, command="CRASH")})
    assert swarm("stack", "deploy", "shop", code=1).stderr.count(" rollback shop") == hints
    assert history(swarm)[-1].state == "failed"


def test_progress_counts_an_old_task_as_running_but_not_as_updated(swarm, project):
    deploy = {"replicas": 2, "update_config": {"monitor": "1ms", "order": "start-first"}}
    write(project, {"web": service(1, deploy=deploy)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, deploy=deploy, command="HANG")})
    swarm("stack", "deploy", "-d", "shop")
    known = Known({node.id: node for node in NODES})
    progress = swarm.objects(lambda view: assess(view.service_named("shop_web"), view.tasks(), 0.0, known))
    assert block([progress], 0.0, 80, 1)[0].endswith("] 0/2 updated, 2 running")


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([{}], ("b", False, "succeeded")),
        ([{"state": "deploying"}], ("a", False, "deploying")),
        ([{"state": "failed", "applied_at": 0.0}], ("a", False, "failed")),
        ([{"state": "failed"}], ("b", True, "failed")),
        (
            [{"state": "failed", "rolled_back_by": 3}, {"restores": 1, "commit": "a"}],
            ("a", False, "rolled back"),
        ),
        ([{}, {"restores": 1, "commit": "a"}], ("a", False, "rolled back")),
        ([{}, {"trigger": "image", "commit": "", "live_commit": "b"}], ("b", False, "succeeded")),
        ([{}, {"trigger": "deploy", "commit": ""}], ("", False, "succeeded")),
    ],
)
def test_the_live_commit_and_the_outcome_of_the_newest(later, expected):
    defaults = {"id": "", "state": "succeeded", "applied_at": 1.0, "commit": "b"}
    revisions = [
        StackRevision(number=n, **defaults | more) for n, more in enumerate([{"commit": "a"}, *later], 1)
    ]
    status = commit_status(GitSource(id="shop", commit="b", revision=2), revisions)
    assert (status.live, status.live_failed, status.outcome) == expected


def test_a_failed_migrations_log_outlives_its_revision(swarm, project):
    write(project, {"web": migrating("CRASH")})
    prints(swarm, "no such column")
    swarm("stack", "deploy", "shop", code=1)
    prints(swarm)
    swarm("swarm", "update", "--stack-history-limit", "2")
    for version in range(3):
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "shop")
    assert (1, "failed") not in states(swarm)
    assert "no such column" in swarm("stack", "deploy-log", "shop", "1").stdout
