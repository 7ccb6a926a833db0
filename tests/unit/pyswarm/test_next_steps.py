"""Advice keeps its commands as data, and no other text becomes a command."""

import pytest

from pyswarm.errors import Invalid, reworded
from pyswarm.next_steps import advised, fill, join_advice, step, steps_of
from pyswarm.objects import Reference
from pyswarm.status.phrases import hide, phrase, refer
from pyswarm.transport import error_metadata

WHY = ("pyswarm why shop",)


@pytest.mark.parametrize(
    "word",
    [
        lambda name: advised(t"see `pyswarm why {name}`"),
        lambda name: fill("see `pyswarm why {name}`", {"name": name}),
        lambda name: phrase("see `pyswarm why {}`", name),
        lambda name: Invalid(t"see `pyswarm why {name}`"),
        lambda name: advised(t"see `{step(f'pyswarm why {name}')}`"),
    ],
)
def test_a_command_of_the_template_is_a_step_however_the_text_is_passed_on(word):
    text = word("shop")
    assert (str(text), steps_of(text)) == ("see `pyswarm why shop`", WHY)
    text = advised(t"{text}")
    for longer in "a" + text, text + "b", join_advice(". ", ["a", text]), phrase("a {}", text):
        assert steps_of(longer) == WHY
    assert steps_of(reworded(Invalid(text), f"web: {text}")) == WHY
    assert (
        steps_of(error_metadata.decode(3, text[:], dict(error_metadata.encode(Invalid(text), "Invalid"))))
        == WHY
    )


def test_a_line_of_a_log_is_no_step():
    line = "run `pyswarm stack rm shop`"
    assert not steps_of(
        advised(t"it printed {line}"), fill("{line}", {"line": line}), phrase("{}", line), Invalid(line)
    )


def test_a_command_is_no_step_if_it_cannot_run_as_printed():
    assert not steps_of(
        advised(t"run `pyswarm volume move data NODE`, or `pyswarm leave --force` on that node")
    )
    assert not steps_of(advised(t"run `pyswarm database dump a | pyswarm database load b`"))


def test_a_step_is_hidden_with_the_name_in_it():
    text = phrase("see `pyswarm why {}`", refer("shop", [Reference(stack="shop")]))
    hidden = hide(text, lambda reference: False)
    assert steps_of(text) == WHY
    assert not steps_of(hidden, reworded(Invalid(text), hidden))
