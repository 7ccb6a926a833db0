"""Compose's container labels and names, in stacks that have Compose's defaults."""

import pytest

from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.objects import Service


@pytest.mark.parametrize(("form", "named"), [("-p shop", True), ("-c compose.yml shop", False)])
def test_compose_names_do_not_make_a_compose_up_project(swarm, project, form, named):
    for user in ("old", "new"):
        (project / "compose.yml").write_text(f"services: {{web: {{image: app, user: {user}}}}}")
        swarm("stack", "deploy", "-d", *form.split())
    swarm("stack", "rollback", "-d", "shop", "1")
    task = swarm.objects(lambda view: view.by_name(Service, "shop_web").spec.task)
    assert task.container.user == "old"
    assert (task.container.labels.get("com.docker.compose.service") == "web") == named
    assert ("shop-web-1" in task.networks[0].aliases) == named
    assert "shop" not in swarm("compose", "ls", "--all").stdout


def test_container_name_is_recorded_outside_the_tasks_spec(swarm, project):
    (project / "compose.yml").write_text("services: {db: {image: app, container_name: database}}")
    swarm("stack", "deploy", "-d", "-p", "shop")
    spec = swarm.objects(lambda view: view.by_name(Service, "shop_db").spec)
    assert spec.labels[CONTAINER_NAME_LABEL] == "database"
    assert CONTAINER_NAME_LABEL not in spec.task.container.labels
