"""Which tasks may take any time to start, and which health checks can never pass."""

import pytest

from node_agent.task.lifecycle import HealthPolicy, health_start, missing_program_error, observe
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Task, TaskStatus
from pyswarm.rules.tasks.startup import has_unlimited_start
from pyswarm.specs import ContainerSpec, Mount, TaskSpec
from pyswarm.status.external import missing_program


@pytest.mark.parametrize(
    ("mount", "image_volumes", "unlimited"),
    [
        (Mount(source="data", target="/data"), (), True),
        (Mount(source="data", target="/data", read_only=True), ("/data/",), False),
        (Mount(type="bind", source="/srv/db", target="/data"), (), True),
        (Mount(type="bind", source="/var/run/docker.sock", target="/socket"), (), False),
        (Mount(type="tmpfs", target="/data"), ("/data",), False),
        (Mount(type="tmpfs", target="/tmp"), ("/data",), True),
    ],
)
def test_only_a_compose_style_task_with_data_has_an_unlimited_start(mount, image_volumes, unlimited):
    fields = {
        "spec": TaskSpec(container=ContainerSpec(mounts=(mount,))),
        "status": TaskStatus(image_volumes=image_volumes),
    }
    assert (
        has_unlimited_start(Task(id="t", service_labels={DEFAULTS_LABEL: "compose"}, **fields)) == unlimited
    )
    assert not has_unlimited_start(Task(id="t", **fields))


@pytest.mark.parametrize(
    ("command", "code", "output", "program"),
    [
        ("curl -f localhost", 127, "/bin/sh: curl: not found\n", "curl"),
        ("curl -f localhost || exit 1", 1, "/bin/sh: 1: curl: not found\n", "curl"),
        ("curl localhost | grep ok", 1, "/bin/bash: line 1: curl: command not found\n", "curl"),
        ("/check", 127, "bash: line 1: /check: No such file or directory\n", "/check"),
        ("cat < /ready", 1, "bash: line 1: /ready: No such file or directory\n", ""),
        ("curl localhost || wget -q localhost", 1, "/bin/sh: curl: not found\n", ""),
        ("/check.sh", 127, "/check.sh: line 2: app: not found\n", ""),
        ("/check.sh", 127, "", ""),
        ("lookup admin", 1, "admin: not found\n", ""),
    ],
)
def test_a_shell_reports_a_missing_program(command, code, output, program):
    assert missing_program(("/bin/sh", "-c", command), code, output) == program


@pytest.mark.parametrize(
    ("start_period", "age", "reported"), [(0, 5, False), (0, 11, True), (20, 11, False), (600, 31, True)]
)
def test_an_entrypoint_has_time_to_install_the_program(start_period, age, reported):
    policy = HealthPolicy(argv=("curl", "localhost"), start_period=start_period)
    health = observe(
        policy, health_start(0), 127, 'exec: "curl": executable file not found in $PATH', age, age
    )
    assert (missing_program_error(policy, health) is not None) == reported
