"""What the managers do while a node's machine shuts down."""

import pytest

from manager.dispatcher.assignments import same_for_agent
from manager.networks.members import healthy
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import DATABASE


def serving(stage: Stage) -> list[str]:
    return sorted(task.service_name for task in stage.view.tasks_of_node("n1") if healthy(task))


@pytest.mark.parametrize("policy", ["any", "on-failure", "none"])
def test_a_database_starts_once_where_it_was(policy):
    database = f"create db image=a:1 volume=data defaults=compose restart.condition={policy}"
    stage = Stage("node n1", database, "node n2", "freeze", "shutdown n1")
    assert not any(volume.move for volume in stage.view.volumes())
    stage.do("thaw", "down n1", "tick 1m", "up n1", "tick 5m")
    assert [task.node_id for task in stage.view.tasks()] == ["n1", "n1"]
    assert serving(stage) == ["db"]


@pytest.mark.parametrize("kind", ["volume=data", "replicas=1", "mode=global"])
def test_a_dependency_stays_reachable_until_its_dependent_has_ended(kind):
    stage = Stage("node n1", f"create db image=a:1 {kind}", "create app image=a:1 depends=db:started")
    stage.do("shutdown n1")
    assert serving(stage) == ["db"]
    stage.do("stopped app n1")
    assert serving(stage) == []


def test_the_order_holds_through_a_service_on_another_node():
    stage = Stage(
        *DATABASE,
        "create api image=a:1 depends=db:started constraint=node.id==n2",
        "create web image=a:1 depends=api:started constraint=node.id==n1",
        "shutdown n1",
    )
    assert serving(stage) == ["db"]
    stage.do("stopped web n1")
    assert serving(stage) == []


def test_a_running_task_learns_of_a_new_dependency():
    stage = Stage(*DATABASE, "create app image=a:1")
    app, database = map(stage.view.service_named, ("app", "db"))
    [before] = stage.view.tasks_of_service(app.id)
    stage.do("update app depends=db:started")
    [after] = stage.view.tasks_of_service(app.id)
    assert after.dependencies == (database.id,)
    assert not same_for_agent(before, after)


@pytest.mark.parametrize(
    ("command", "needed"),
    [
        ("remove db", {"api"}),
        ("create cache image=a:1", {"api", "db", "cache"}),
        ("update db depends=disk:started", {"api", "db", "disk"}),
    ],
)
def test_a_running_task_learns_of_a_changed_indirect_dependency(command, needed):
    stage = Stage(
        "node n1",
        "create disk image=a:1",
        "create cache image=a:1",
        "create db image=a:1 depends=cache:started",
        "create api image=a:1 depends=db:started",
        "create web image=a:1 depends=api:started",
        "remove cache",
        command,
    )
    [task] = stage.view.tasks_of_service(stage.view.service_named("web").id)
    assert set(task.dependencies) == {stage.view.service_named(name).id for name in needed}
