"""Diagnoses a service after commands on a stage."""

from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.objects import Service
from pyswarm.rules.tasks.up_to_date import Known
from tests.golden.stage import Stage


def snapshot(stage: Stage) -> Snapshot:
    view = stage.view
    known = Known({node.id: node for node in view.nodes()}, {each.id: each for each in view.services()})
    return Snapshot(known=known, tasks=list(view.tasks()), now=stage.now, volumes=list(view.volumes()))


def played(*commands: str) -> tuple[Stage, Answer]:
    stage = Stage("node n1", *commands)
    return stage, explanations.service(stage.view.by_name(Service, "web"), snapshot(stage))
