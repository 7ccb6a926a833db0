"""Options, Compose keys and forms share one syntax for durations."""

import pytest

from cli.parsing.parameters import DURATION, SECONDS, WHOLE_SECONDS
from node_agent.images.transfer.pull import max_age
from pyswarm.docker.time_parsing import moment
from pyswarm.rules.domains.syntax import parse_rate
from pyswarm.rules.services.schedules import parse
from web.forms import Form

READERS = {
    "option": DURATION.read,
    "option in seconds": SECONDS.read,
    "option in whole seconds": WHOLE_SECONDS.read,
    "since": lambda text: 1e9 - moment(text, 1e9),
    "form": lambda text: Form({"every": text}).duration("every"),
    "schedule": lambda text: parse(f"@every {text}", "UTC").every,
    "rate limit": lambda text: parse_rate(f"5/{text}")[1],
    "pull policy": lambda text: max_age(f"every_{text}"),
}


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(("text", "seconds"), [("1d", 86_400), ("0.5d1m", 43_260), ("1h30m", 5_400)])
def test_every_reader_has_the_same_units(reader, text, seconds):
    assert READERS[reader](text) == seconds


def test_dockers_options_in_seconds_need_no_unit():
    assert [SECONDS.read(text) for text in ("10", "0.5", "-1")] == [10, 0.5, -1]
    assert [WHOLE_SECONDS.read(text) for text in ("10", "-1", "500ms")] == [10, -1, 1]
