"""Which tasks count as a service's very first start."""

import pytest

from pyswarm.rules.tasks.states import age_order
from tests.golden.stage import Stage


@pytest.mark.parametrize(
    ("commands", "deadline"),
    [
        ("create web image=hang replicas=3", 600),
        ("create web image=hang update.progress_deadline=90s", 90),
        ("create web image=missing; tick 20m", 600),
        ("create web image=a; fail web.1", None),
        ("create web image=a; update web image=hang", None),
        ("create web image=a; update web replicas=2", None),
        ("create web image=a mode=global; node n2", None),
    ],
)
def test_only_a_service_that_never_ran_gets_the_deadline(commands, deadline):
    stage = Stage()
    for command in ("node n1", *commands.split("; ")):
        stage.do(command)
        stage.tick(1)
    assert max(stage.view.tasks(), key=age_order).first_start_deadline == deadline
