"""A container that is derived from a service inherits every setting, except those listed here."""

from dataclasses import replace

import pytest

from deployer.projects import specs as project_specs
from node_agent.task.pre_start import hook_container
from pyswarm.identity.one_off import one_off
from pyswarm.operations.databases.jobs import describe_job
from pyswarm.plumbing.message import own_fields
from pyswarm.specs import (
    ContainerSpec,
    EndpointSpec,
    NetworkAttachmentSpec,
    PreStartHook,
    ResourceRequirements,
    ServiceSpec,
    TaskSpec,
)


def filled(cls, **values):
    """Return a spec in which no field has its default."""
    return cls(**{field.name: f"the service's {field.name}" for field in own_fields(cls())} | values)


CONTAINER = filled(ContainerSpec, labels={"a": "b"}, env=("A=1",), mounts=(), cap_add=("A",), cap_drop=("B",))
TASK = filled(
    TaskSpec,
    container=CONTAINER,
    networks=(NetworkAttachmentSpec(target="net"),),
    resources=ResourceRequirements(),
)
SERVICE = filled(ServiceSpec, task=TASK, labels={"a": "b"}, endpoint=EndpointSpec(), volumes_per_slot=False)

HOOKS = "healthcheck pre_start post_start pre_stop"
ONE_OFF = f"{HOOKS} labels hostname mac_address"
SERVICE_ONLY = (
    "name labels task mode update rollback depends_on cron autoscale volumes_move_after rebalance stopped "
    "pre_deploy scrub auto_update asked standalone domains canary dump dump_app_only ended maintenance_page"
)


def differences(source, derived) -> set[str]:
    names = (field.name for field in own_fields(source))
    return {name for name in names if getattr(source, name) != getattr(derived, name)}


def test_a_pre_start_hook_inherits_all_other_settings():
    listed = f"{HOOKS} command args privileged tty open_stdin attach_first"
    assert differences(CONTAINER, hook_container(PreStartHook(), CONTAINER)) == set(listed.split())


def test_a_pre_start_hook_overrides_what_it_declares():
    hook = PreStartHook(image="tool", user="root", working_dir="/w", privileged=True, env=("B=2",))
    container = hook_container(hook, replace(CONTAINER, pids_mode="service:db"))
    assert (container.image, container.user, container.dir) == ("tool", "root", "/w")
    assert (container.privileged, container.env, container.pids_mode) == (True, ("A=1", "B=2"), "")


@pytest.mark.parametrize(
    ("job", "in_task", "in_container"),
    [
        (one_off(SERVICE, "run", ()), "container restart", ONE_OFF),
        (
            describe_job(SERVICE, CONTAINER, "dump"),
            "container restart networks",
            f"{ONE_OFF} network_mode pids_mode ipc_mode links volumes_from volume_sources shared_with",
        ),
    ],
    ids=["stack run and pre_deploy", "database job"],
)
def test_a_job_inherits_all_other_settings(job, in_task, in_container):
    assert differences(SERVICE, job) == set(SERVICE_ONLY.split())
    assert differences(TASK, job.task) == set(in_task.split())
    assert differences(CONTAINER, job.task.container) == set(in_container.split())


def test_compose_run_inherits_all_other_settings():
    job = project_specs.one_off(SERVICE, "shop", project_specs.OneOff(name="shop-run", labels={}))
    assert differences(TASK, job.task) == {"container", "restart"}
    listed = "healthcheck pre_start labels tty open_stdin attach_first"
    assert differences(CONTAINER, job.task.container) == set(listed.split())
