"""A crash of buildah is reported with its cause, which comes before its stack traces."""

from node_agent.images.store.program import _failure

REPORT = ["fatal error: concurrent map writes", "", "goroutine 1 [running]:", "main.main()", "\tmain.go:9"]


def test_a_crash_names_its_cause():
    assert str(_failure("pull", 2, REPORT)) == "buildah pull crashed: fatal error: concurrent map writes"


def test_the_crash_of_a_child_process_is_not_taken_for_buildahs():
    assert str(_failure("pull", 2, [*REPORT, "Error: exit status 2"])) == "exit status 2"
