"""A build's events in the format of Docker's classic builder."""

from engine_api.routes.build_output import ClassicOutput, error_detail
from pyswarm.api import BuildStep
from tests.unit.build_events import event

ENV, RUN, CMD = (
    BuildStep(id=number, position=f"{number}/4", instruction=text)
    for number, text in enumerate(("ENV A=1", "run make", "CMD app"), 2)
)


def printed(*events) -> list[str]:
    output = ClassicOutput()
    steps = (event("started", ENV), event("done", ENV), *events, event("started", CMD), event("done", CMD))
    lines = [line for each in steps for line in output.convert(each)]
    return [line["stream"].strip() for line in (*lines, *output.end())]


def test_a_step_without_files_is_cached_if_the_next_one_is() -> None:
    assert printed(event("cached", RUN)) == [
        *("Step 2/4 : ENV A=1", "---> Using cache"),
        *("Step 3/4 : run make", "---> Using cache"),
        "Step 4/4 : CMD app",
    ]


def test_output_begins_no_step() -> None:
    lines = printed(event("started", RUN), event("output", RUN, "STEP 1/2: x"), event("done", RUN))
    assert lines == ["Step 2/4 : ENV A=1", "Step 3/4 : run make", "STEP 1/2: x", "Step 4/4 : CMD app"]


def test_a_failed_command_is_reported_in_dockers_words_with_its_hint() -> None:
    detail = error_detail("ours", event("failed", RUN, "exit status 2\nA hint", exit_code=2))
    assert detail == {
        "code": 2,
        "message": "The command '/bin/sh -c make' returned a non-zero code: 2\nA hint",
    }
    assert error_detail("ours", event("done", RUN)) == {"message": "ours"}
