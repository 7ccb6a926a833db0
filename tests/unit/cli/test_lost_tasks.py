"""A task whose node is down keeps its state, but is not presented as running."""

from cli.output import rows
from engine_api.metrics import Scrape, exposition
from pyswarm.api import InfoResponse
from tests.golden.stage import Stage


def test_task_lists_and_metrics_show_the_loss():
    stage = Stage("node n1", "create web image=a", "down n1")
    tasks = [task for task in stage.view.tasks() if task.node_id]
    (row,) = rows.tasks(tasks, {}, stage.now)
    assert row["Error"] == '"its node is down"'
    metrics = exposition(Scrape(info=InfoResponse(), nodes=[], services=[], tasks=tasks, stats=[])).decode()
    assert 'swarm_manager_tasks_total{state="running"} 0' in metrics
    assert 'swarm_manager_tasks_total{state="orphaned"} 1' in metrics
