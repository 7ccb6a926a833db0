"""The Compose attributes, their models, the support table and the documentation agree with each other."""

from pathlib import Path
from typing import cast

import pytest
from pydantic import BaseModel, ValidationError

from compose.attributes import Part
from compose.model import Port, Service, Ulimit, Volume
from compose.support import SUPPORT
from compose.typed import model
from scripts.compose_reference import attributes, table

DOCUMENT = Path(__file__).parents[3] / "docs/reference/compose-file.md"


def test_the_attribute_table_in_the_documentation_is_current() -> None:
    assert table() in DOCUMENT.read_text(), "run `make docs`"


def test_the_support_table_lists_only_known_attributes() -> None:
    known = {path for path, _ in attributes()}
    assert set(SUPPORT) <= known


def test_an_attribute_has_the_type_of_its_shape() -> None:
    attributes = {
        "x-pyswarm": {"schedule": {"cron": "@daily", "starting_deadline": "1m30s"}},
        "shm_size": "1024",
    }
    service = model(Service).model_validate(
        {**attributes, "secrets": [{"source": "s", "mode": "0440"}], "x-own": 1}
    )
    assert isinstance(service, BaseModel)
    found = cast("Service", service)
    assert found.pyswarm is not None and found.pyswarm.schedule is not None
    assert found.pyswarm.schedule.starting_deadline == 90.0 and found.pyswarm.schedule.history == 3
    assert (found.shm_size, found.secrets[0].mode, found.extensions) == (1024, 0o440, {"x-own": 1})
    assert (found.attach, found.command, found.ports, found.deploy) == (True, None, [], None)


@pytest.mark.parametrize("part", [Port, Ulimit, Volume])
def test_required_attributes_are_required_in_the_typed_model(part: type[Part]) -> None:
    needed = {name for name, each in part.attributes().items() if each.required}
    if not needed:
        part()
        return
    with pytest.raises(ValidationError) as caught:
        part()
    assert {str(error["loc"][0]) for error in caught.value.errors()} == needed
