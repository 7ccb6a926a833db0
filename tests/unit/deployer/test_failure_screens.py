"""What a failing deploy shows."""

import asyncio
import re
from dataclasses import replace

import pytest

from node_agent.task.lifecycle import Health, HealthPolicy, failed_check, pull_error, waiting_message
from pyswarm.api import LogMessage
from pyswarm.errors import Invalid
from pyswarm.objects import NodeState, StackRevision, TaskState, TaskStatus
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.stacks.failed_releases import failure_text
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status import wording
from pyswarm.status.codes import Code
from pyswarm.status.reasons import failed_image, no_suitable_node, reason, with_error
from tests.unit import stack_releases
from tests.unit.deployer.screens import SCREENS, assert_golden, deploy_on_terminal
from tests.unit.stack_releases import NODES, service, write

UNKNOWN = "cannot pull image app:latest: reading manifest latest in registry.example/app: manifest unknown"
DENIED = "cannot pull image app:latest: requested access to the resource is denied"
UNREACHABLE = "cannot pull image app:latest: dial tcp 127.0.0.1:1: connect: connection refused"
REFUSED = "wget: can't connect to remote host (127.0.0.1): Connection refused"
TWO = {"replicas": 2, "restart_policy": {"condition": "any"}}


def rejected(error):
    return lambda now: with_error(TaskStatus(state=TaskState.REJECTED, timestamp=now), error, now)


def crashed(now):
    status = TaskStatus(state=TaskState.FAILED, timestamp=now, started_at=now, exit_code=3)
    return with_error(status, reason(Code.EXITED, exit_code=3), now)


def sick(now):
    policy = HealthPolicy(argv=("wget",), interval=2, timeout=2, retries=2, start_period=0, start_interval=2)
    health = Health(state="starting", started_at=now - 90, probes=3, streak=2, output=REFUSED)
    message = waiting_message(policy, health)
    return TaskStatus(
        state=TaskState.STARTING,
        timestamp=now,
        started_at=now - 90,
        message=message,
        failed_check=failed_check(policy, health),
    )


FAILURES = {
    "missing_image": rejected(pull_error(Invalid(UNKNOWN), "app:latest")),
    "crash": crashed,
    "health_check": sick,
    "port_in_use": rejected(
        reason(Code.PORT_IN_USE, detail="port 8080/tcp of this node is in use by nginx (pid 812)")
    ),
    "missing_variable": crashed,
}


def fail_first_attempts(monkeypatch, failure):
    def next_status(task, now):
        return failure(now) if task.status.state == TaskState.ASSIGNED and not task.backoff else None

    monkeypatch.setattr(stack_releases, "_next_status", next_status)


@pytest.mark.parametrize("name", FAILURES)
def test_the_screen_of_a_failure(swarm, project, monkeypatch, name):
    fail_first_attempts(monkeypatch, FAILURES[name])
    if name == "crash":
        swarm.played.logs[:] = [
            LogMessage(data=b"starting\n\x1b[31mFATAL\x1b[0m cannot open /etc/app.conf\n")
        ]
    variables = ["KEY=${SHOP_KEY:?set it in .env}"] if name == "missing_variable" else []
    write(project, {"web": service(deploy=TWO, environment=variables)})
    assert_golden(name, deploy_on_terminal(swarm).replace(f"{project}/", ""))


@pytest.mark.parametrize("flags", [(), ("-q",)])
def test_a_cause_is_said_once_in_a_pipe(swarm, project, monkeypatch, flags):
    fail_first_attempts(monkeypatch, rejected(pull_error(Invalid(DENIED), "app:latest")))
    write(project, {"web": service(deploy={**TWO, "replicas": 1})})
    stderr = swarm("stack", "deploy", *flags, "shop", code=1).stderr
    assert stderr.count("for a typing error") == 1 and DENIED in stderr
    assert flags or stderr.count(DENIED) == 1


@pytest.mark.parametrize(
    ("error", "image", "other_replica", "verdict"),
    [
        (UNKNOWN, "app:latest", None, "failed"),
        (UNKNOWN, "app:latest", TaskState.PREPARING, "going"),
        (UNKNOWN, "app:latest", TaskState.RUNNING, "going"),
        (UNKNOWN, stack_releases.pinned(1), None, "going"),
        (UNREACHABLE, "app:latest", None, "going"),
    ],
)
def test_only_a_final_answer_to_every_replica_ends_the_wait(
    swarm, project, monkeypatch, error, image, other_replica, verdict
):
    fail_first_attempts(monkeypatch, rejected(pull_error(Invalid(error), image)))
    write(project, {"web": service(deploy=TWO)})
    swarm("stack", "deploy", "-d", "shop")
    tasks = swarm.wait_for(
        lambda view: list(view.tasks()) if sum(t.backoff for t in view.tasks()) == 2 else None
    )
    if other_replica:
        other = next(task for task in tasks if task.slot == 2 and task.backoff)
        other = replace(other, backoff=0, status=TaskStatus(state=other_replica))
        tasks = [other, *(task for task in tasks if task.slot == 1)]
    web = swarm.objects(lambda view: view.service_named("shop_web"))
    assert assess(web, tasks, 0.0, Known({node.id: node for node in NODES})).verdict == verdict


@pytest.mark.parametrize("name", ["missing_image", "crash", "health_check", "port_in_use"])
def test_every_command_names_the_remedy_of_the_deploy(swarm, project, monkeypatch, name):
    fail_first_attempts(monkeypatch, FAILURES[name])
    write(project, {"web": service(deploy={**TWO, "replicas": 1})})
    swarm("stack", "deploy", "-d", "shop")
    swarm.wait_for(
        lambda view: any(t.backoff or t.status.state == TaskState.STARTING for t in view.tasks()) or None
    )
    deployed = " ".join((SCREENS / f"{name}.txt").read_text().split())
    for output in (swarm("why", "shop_web", code=1).output, swarm("status").output):
        assert re.search(r"(?ms)^shop_web: .*?  > ([^\n]*)", output)[1] in deployed


@pytest.mark.parametrize(
    "command",
    [
        "stack deploy --timeout 3s shop",
        "stack deploy --atomic --timeout 3s shop",
        "service create --timeout 3s app",
    ],
)
def test_a_wait_that_ends_during_the_start_names_the_closed_port(swarm, project, monkeypatch, command):
    def on_other_port(now):
        status = TaskStatus(state=TaskState.STARTING, timestamp=now, started_at=now - 10)
        return with_error(status, reason(Code.LISTENS_ON_OTHER_PORT, ports=22, port=3000), now - 10)

    fail_first_attempts(monkeypatch, on_other_port)
    write(project, {"web": service()})
    while_waiting, error = swarm(*command.split(), code=1).stderr.split("Error: ")
    assert "listens on" not in while_waiting
    assert "listens on 22, not 3000" in error and error.count("Set the domain's `port`") == 1


def test_a_service_whose_image_is_missing_fails_at_once(swarm, monkeypatch):
    fail_first_attempts(monkeypatch, FAILURES["missing_image"])
    stderr = swarm("service", "create", "--name", "web", "app", code=1).stderr
    assert stderr.count(UNKNOWN) == 1 and stderr.endswith("Error: service web: cannot get its image\n")


def test_a_stacks_service_is_rolled_back_with_its_stack(swarm, project):
    write(project, {"web": service(1)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, command="CRASH")})
    for command in (("stack", "deploy", "shop"), ("why", "shop_web")):
        output = " ".join(swarm(*command, code=1).output.split())
        assert "pyswarm stack rollback shop" in output and "service rollback" not in output


def test_the_cause_is_shown_although_the_watch_never_reports(swarm, project, monkeypatch):
    monkeypatch.setattr("deployer.rollout.report_progress", lambda *_: asyncio.Event().wait())
    fail_first_attempts(monkeypatch, FAILURES["missing_image"])
    write(project, {"web": service(deploy=TWO)})
    stderr = swarm("stack", "deploy", "shop", code=1).stderr
    assert f"shop_web cannot get its image\n  | {UNKNOWN}\n" in stderr
    assert stderr.endswith("failed: shop_web cannot get its image\n")


@pytest.mark.parametrize(
    ("arguments", "pull_fails", "warnings"),
    [((), True, 0), ((), False, 1), (("-d",), False, 1), (("-c", "compose.yml"), True, 1)],
)
def test_a_failed_pull_replaces_the_warning_about_its_digest(
    swarm, project, monkeypatch, arguments, pull_fails, warnings
):
    monkeypatch.setitem(
        wording.TEXT, Code.IMAGE_UNRESOLVED, "image {image} could not be resolved, in new words"
    )

    async def unknown(*_, **options):
        return Invalid("manifest unknown")

    monkeypatch.setattr("manager.images.lookup.Images._resolve", unknown)
    if pull_fails:
        fail_first_attempts(monkeypatch, FAILURES["missing_image"])
    write(project, {"web": service(image="app:latest")})
    stderr = swarm("stack", "deploy", *arguments, "shop", code=int(pull_fails)).stderr
    assert stderr.count("warning: image app:latest could not be resolved") == warnings
    assert stderr.count(UNKNOWN) == pull_fails


def test_a_failed_pull_names_its_image():
    assert failed_image(pull_error(Invalid("any wording"), "app:latest")) == "app:latest"


def test_why_does_not_repeat_the_cause_in_the_history(swarm, project, monkeypatch):
    async def past_failures(client, service):
        return [task for task in await client.tasks() if task.status.err]

    monkeypatch.setattr("cli.commands.why.past_failures", past_failures)
    fail_first_attempts(monkeypatch, FAILURES["missing_image"])
    write(project, {"web": service(deploy=TWO)})
    swarm("stack", "deploy", "shop", code=1)
    current, history = " ".join(swarm("why", "shop", code=1).output.split()).split("Failures of shop_web")
    assert UNKNOWN in current and UNKNOWN not in history and history.endswith("the cause above")


@pytest.mark.parametrize("action", ["pause", "rollback"])
@pytest.mark.parametrize(
    ("error", "words"),
    [
        (reason(Code.EXITED, exit_code=3), "exited with code 3"),
        (reason(Code.OOM_KILLED, exit_code=137), "ran out of memory"),
        (reason(Code.UNHEALTHY, exit_code=1, output="refused"), "fails its health check"),
        (reason(Code.IMAGE_UNAVAILABLE, detail=f"no image {stack_releases.pinned(2)}"), "no image"),
    ],
)
def test_later_commands_give_a_failure_in_the_words_of_the_deploy(
    swarm, project, monkeypatch, error, words, action
):
    def next_status(task, now, usual=stack_releases._next_status):
        status = usual(task, now)
        return with_error(status, error, now) if status and status.err else status

    monkeypatch.setattr(stack_releases, "_next_status", next_status)
    deploy = {"update_config": {"monitor": "1ms", "failure_action": action}}
    write(project, {"web": service(1, deploy=deploy)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, command="CRASH", deploy=deploy)})
    for command, code in (
        ("stack deploy -q shop", 1),
        ("why shop_web", int(action == "pause")),
        ("stack history --no-trunc shop", 0),
    ):
        output = " ".join(swarm(*command.split(), code=code).output.split())
        assert words in output and not re.search("task: |termination|sha256", output), output


def test_a_revision_that_fits_on_no_node_says_why():
    unplaced = no_suitable_node({reason(Code.INSUFFICIENT_MEMORY): 1})
    stuck = reason(Code.NO_PROGRESS, reason(Code.TASK_STUCK, unplaced, task="t1", state="pending"), seconds=9)
    failure = reason(Code.SERVICE_FAILED, reason(Code.UPDATE_PAUSED, stuck), service="web")
    assert failure_text(StackRevision(id="r", applied_at=1.0, reason=failure)) == (
        f"web fits on no node, and its update is paused: {unplaced}"
    )
    undone = StackRevision(id="r", applied_at=1.0, reason=failure, rolled_back_by=3)
    assert failure_text(undone) == f"web fits on no node: {unplaced}"


def test_a_deadline_on_a_job_is_refused_under_its_own_key(swarm, project):
    settings = {"schedule": {"cron": "@daily"}, "progress_deadline": "5m"}
    write(project, {"bill": {"image": "app", "x-pyswarm": settings}})
    assert "bill.x-pyswarm.progress_deadline: jobs" in swarm("stack", "deploy", "shop", code=1).stderr


def test_no_rollback_is_advised_after_an_automatic_one(swarm, project):
    write(project, {"web": service(1)})
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2, environment=["CRASH=1"])})
    swarm("stack", "deploy", "--atomic", "shop", code=1)
    for node in swarm.objects(lambda view: list(view.nodes())):
        swarm.note(node, status=replace(node.status, state=NodeState.DOWN))
    assert "stack rollback" not in swarm("why", "shop_web", code=1).output


def test_a_rollback_prints_no_service_id(swarm, project):
    for version in (1, 2):
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "shop")
    assert "Updating service shop_web\n" in swarm("stack", "rollback", "shop").stdout
