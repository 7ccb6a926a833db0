"""A container has the name and the id of `docker ps` in its metrics and in its forwarded log."""

import json

import pytest
from prometheus_client.parser import text_string_to_metric_families

from engine_api.containers.view import containers
from engine_api.metrics import Scrape, exposition
from node_agent.interfaces import LogLine
from node_agent.logs.forwarding import origin
from node_agent.logs.sinks import gelf_message
from pyswarm.api import InfoResponse
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import ContainerStats, Node, Service, Task, TaskState, TaskStatus
from pyswarm.specs import STACK_LABEL, ContainerSpec, Driver, ServiceSpec, TaskSpec


@pytest.mark.parametrize("kind", ["swarm", "stack", "standalone"])
def test_metrics_and_logs_name_the_listed_container(kind: str) -> None:
    labels = {"com.docker.compose.project": "ci", "com.docker.compose.service": "web", "auth": "hunter2"}
    spec = TaskSpec(
        container=ContainerSpec(image="app", labels=labels if kind != "swarm" else {}),
        log_driver=Driver(name="gelf", options={"tag": "{{.Name}} {{.ID}} {{.FullID}}"}),
    )
    standalone = "keep" if kind == "standalone" else ""
    service = Service(id="s" * 25, spec=ServiceSpec(name="web", task=spec, standalone=standalone))
    task = Task(
        id="a" * 25,
        service_id=service.id,
        service_name="web",
        service_labels={STACK_LABEL: "ci", DEFAULTS_LABEL: "compose"} if kind == "stack" else {},
        layer=service.id if standalone else "",
        slot=1,
        spec=spec,
        status=TaskStatus(state=TaskState.RUNNING, container_id="a" * 25),
    )
    (listed,) = containers([service], [task])
    name, id = listed.name, listed.docker_id

    line = LogLine(task_id=task.id, nanos=1, stream="stdout", data=b"hello\n")
    message = json.loads(gelf_message(line, origin(task, Node(id="n"))))
    assert (message["_container_name"], message["_container_id"]) == (name, id)
    assert message["_tag"] == f"{name} {id[:12]} {id}"

    text = exposition(
        Scrape(info=InfoResponse(), tasks=[task], stats=[ContainerStats(task_id=task.id)])
    ).decode()
    families = {family.name: family for family in text_string_to_metric_families(text)}
    (sample,) = families["container_last_seen"].samples
    assert (sample.labels["name"], sample.labels["id"]) == (name, f"/docker/{id}")
    assert sample.labels["container_label_com_docker_compose_service"] == ("" if kind == "swarm" else "web")
    assert "hunter2" not in text
