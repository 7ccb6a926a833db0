"""The Engine API's JSON: errors name the field, status codes follow the class, secrets stay secret."""

import json
from dataclasses import replace
from typing import Any

import pytest

from cli.output.rows import replicas
from engine_api import structs
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
)
from pyswarm.objects import JobStatus, Service, Task, TaskState, TaskStatus
from pyswarm.rules.services.replica_counts import ServiceCounts, count_tasks
from pyswarm.specs import ContainerSpec, Mount, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (Invalid("x"), 400),
        (NotFound("x"), 404),
        (Conflict("x"), 409),
        (PermissionDenied("x"), 403),
        (Unavailable("x"), 503),
        (Fatal("x"), 500),
        (PyswarmError("x"), 500),
    ],
)
def test_status_codes(error: PyswarmError, status: int) -> None:
    assert structs.http_status(error) == status


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ([], "body must be an object, not a list"),
        ({"Name": 5}, "Name must be a string, not a number"),
        ({"Labels": {"a": 1}}, "Labels.a must be a string"),
        (
            {"Mode": {"Replicated": {"Replicas": "3"}}},
            "Mode.Replicated.Replicas must be a whole number, not a string",
        ),
        ({"Mode": {"Global": {}, "Replicated": {}}}, "must provide one service mode"),
        (
            {"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "floppy"}]}}},
            r"TaskTemplate.ContainerSpec.Mounts\[0\].Type: unknown value 'floppy': choose one of bind",
        ),
        ({"TaskTemplate": {"PluginSpec": {}}}, "plugin services are not supported"),
        ({"TaskTemplate": {"Networks": [{}]}}, r"TaskTemplate.Networks\[0\].Target is missing"),
        ({"EndpointSpec": {"Ports": [{"Protocol": "icmp"}]}}, r"EndpointSpec.Ports\[0\].Protocol"),
        ({"UpdateConfig": {"Delay": "1s"}}, "UpdateConfig.Delay must be a whole number"),
        ({"DependsOn": [{}]}, r"Service.DependsOn\[0\]: required fields are missing: Service$"),
        ({"TaskTemplate": {"ContainerSpec": {"Privileged": "yes"}}}, "Privileged must be true or false"),
    ],
)
def test_errors_name_the_field(body: Any, message: str) -> None:
    with pytest.raises(Invalid, match=message):
        structs.service_spec(body)


def test_data_must_be_base64() -> None:
    with pytest.raises(Invalid, match="Data must be base64"):
        structs.secret_spec({"Data": "%%"})


def test_credentials_are_never_shown() -> None:
    spec = ServiceSpec(task=TaskSpec(registry_auth="c2VjcmV0"))
    assert "c2VjcmV0" not in str(structs.service(Service(id="s", spec=spec, previous_spec=spec)))


def test_a_bind_without_options_must_exist() -> None:
    body = {"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "bind", "Source": "/a", "Target": "/b"}]}}}
    mount = structs.service_spec(body).task.container.mounts[0]
    assert mount == Mount(type="bind", source="/a", target="/b", bind_create_host_path=False)


def test_optional_fields_are_shown_even_when_false_or_zero() -> None:
    shown = structs.container_spec(ContainerSpec(init=False, stop_grace_period=0.0))
    assert shown == {"Init": False, "StopGracePeriod": 0}
    assert structs.container_spec(ContainerSpec()) == {}


def _task(
    number: int, state: TaskState, desired: TaskState = TaskState.RUNNING, iteration: int | None = None
) -> Task:
    return Task(
        id=str(number),
        service_id="s",
        slot=number,
        status=TaskStatus(state=state),
        desired_state=desired,
        job_iteration=iteration,
    )


def test_counts() -> None:
    tasks = [
        _task(1, TaskState.RUNNING),
        _task(2, TaskState.FAILED, TaskState.SHUTDOWN),
        _task(3, TaskState.PENDING),
    ]
    replicated = Service(id="s", spec=ServiceSpec(mode=ServiceMode(replicas=4)))
    assert count_tasks(replicated, tasks) == ServiceCounts(running=1, desired=4)
    everywhere = Service(id="s", spec=ServiceSpec(mode=ServiceMode(kind="global")))
    assert count_tasks(everywhere, tasks) == ServiceCounts(running=1, desired=2)


@pytest.mark.parametrize(("condition", "shown"), [("on-failure", "0/0 (1/1 completed)"), ("any", "0/1")])
def test_a_completed_one_shot_task_is_not_counted_as_missing(condition: str, shown: str) -> None:
    policy = RestartPolicy(condition=condition)
    migrate = Service(id="s", spec=ServiceSpec(task=TaskSpec(restart=policy)))
    tasks = [
        _task(1, TaskState.FAILED, TaskState.SHUTDOWN),
        replace(_task(1, TaskState.COMPLETE), id="later"),
    ]
    counts = count_tasks(migrate, tasks)
    assert replicas(migrate, counts) == shown
    assert count_tasks(migrate, tasks[:1]) == ServiceCounts(desired=1)


def test_a_job_counts_only_the_tasks_of_its_current_run() -> None:
    job = Service(
        id="s",
        spec=ServiceSpec(mode=ServiceMode(kind="replicated-job", max_concurrent=2, total_completions=5)),
        job_status=JobStatus(iteration=2),
    )
    tasks = [
        _task(1, TaskState.COMPLETE, TaskState.COMPLETE, 1),
        _task(1, TaskState.COMPLETE, TaskState.COMPLETE, 2),
        _task(2, TaskState.RUNNING, TaskState.COMPLETE, 2),
    ]
    assert count_tasks(job, tasks) == ServiceCounts(running=1, desired=2, completed=1)
    assert replicas(job, count_tasks(job, tasks)) == "1/2 (1/5 completed)"
    everywhere = replace(job, spec=ServiceSpec(mode=ServiceMode(kind="global-job")))
    counts = count_tasks(everywhere, tasks)
    assert counts == ServiceCounts(running=1, desired=1, completed=1)
    assert replicas(everywhere, counts) == "1/1 (1/2 completed)"


@pytest.mark.parametrize(
    ("text", "moment"),
    [
        ("1970-01-01T00:00:01Z", 1.0),
        ("1970-01-01T00:00:01.500000000Z", 1.5),
        ("1970-01-01T01:00:00+01:00", 0.0),
        ("1970-01-02", 86400.0),
    ],
)
def test_times_are_read(text: str, moment: float) -> None:
    assert parse_rfc3339(text) == moment


def test_bad_times_are_refused() -> None:
    with pytest.raises(Invalid, match="is not a time such as"):
        parse_rfc3339("yesterday")


def test_field_names_are_case_insensitive_as_in_go() -> None:
    assert structs.service_spec({"Mode": {"replicated": {"replicas": 3}}}).mode.replicas == 3
    labels = structs.service_spec({"labels": {"App": "1", "app": "2"}}).labels
    assert labels == {"App": "1", "app": "2"}


def test_defaults_that_a_client_sends_back_are_not_a_change() -> None:
    spec = ServiceSpec(name="web", task=TaskSpec(container=ContainerSpec(image="nginx")))
    shown = json.loads(json.dumps(structs.service_spec_json(spec, defaults=True)))
    assert "RestartPolicy" in shown["TaskTemplate"]
    assert structs.service_spec(shown, spec) == spec
    shown["TaskTemplate"]["RestartPolicy"]["MaxAttempts"] = 2
    assert structs.service_spec(shown, spec).task.restart.max_attempts == 2


@pytest.mark.parametrize("name", ["host", "none"])
def test_the_host_and_none_networks_become_a_network_mode(name: str) -> None:
    spec = structs.service_spec({"TaskTemplate": {"Networks": [{"Target": name}]}})
    assert (spec.task.container.network_mode, spec.task.networks) == (name, ())
    shown = json.loads(json.dumps(structs.service_spec_json(spec)))
    assert shown["TaskTemplate"]["Networks"] == [{"Target": name}]
    assert structs.service_spec(shown, spec) == spec
    shown["TaskTemplate"]["Networks"] = []
    assert structs.service_spec(shown, spec).task.container.network_mode == ""


def test_an_image_is_shown_as_it_was_named() -> None:
    """Ansible compares the name with its playbook. The stored image is still pinned to a digest."""

    def pinned(spec: ServiceSpec, digest: str) -> ServiceSpec:
        image = f"busybox:latest@sha256:{digest * 64}"
        return replace(spec, task=replace(spec.task, container=replace(spec.task.container, image=image)))

    def body(image: str, force: int = 0) -> dict[str, Any]:
        return {"Name": "s", "TaskTemplate": {"ContainerSpec": {"Image": image}, "ForceUpdate": force}}

    def shown(spec: ServiceSpec) -> str:
        return structs.service_spec_json(spec)["TaskTemplate"]["ContainerSpec"]["Image"]

    stored = pinned(structs.service_spec(body("busybox")), "a")
    assert shown(stored) == "busybox"
    assert structs.service_spec(body("busybox"), stored) == stored, "the same request changes nothing"
    again = structs.service_spec(body("busybox", force=1), stored)
    assert again.task.container.image == "busybox", "a forced update resolves the tag again"
    assert shown(pinned(again, "b")) == "busybox"
    assert shown(structs.service_spec(body("nginx:1"), stored)) == "nginx:1"
    tagged = pinned(structs.service_spec(body("busybox:latest")), "a")
    assert shown(tagged) == "busybox:latest"
    assert structs.service_spec(body("busybox:latest"), tagged) == tagged
    assert structs.service_spec(body(shown(tagged), force=1), tagged).task.container.image == "busybox:latest"
    with_user = body("busybox:latest")
    with_user["TaskTemplate"]["ContainerSpec"]["User"] = "app"
    assert structs.service_spec(with_user, tagged).task.container.image == "busybox:latest"
    digest = tagged.task.container.image
    assert shown(structs.service_spec(body(digest), tagged)) == digest
