"""Every field that Docker's Engine API has for specs is either returned when the spec is read, or refused with an error
that names it."""

import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings

from engine_api import structs
from pyswarm.errors import Invalid
from pyswarm.objects import Config, Network, Secret, Volume
from tests.property.engine_values import REFUSED, values


def lost(asked: Any, shown: Any, where: str = "") -> Iterator[str]:
    """Yield the fields that were requested but are not returned."""
    if isinstance(asked, dict):
        for name, value in asked.items():
            yield from lost(value, shown.get(name) if isinstance(shown, dict) else None, f"{where}.{name}")
    elif isinstance(asked, list):
        for index, value in enumerate(asked):
            known = isinstance(shown, list) and index < len(shown)
            yield from lost(value, shown[index] if known else None, f"{where}[{index}]")
    elif asked != shown:
        yield f"{where}: {asked!r}, not {shown!r}"


KINDS: dict[str, Callable[[Any], Any]] = {
    "Network": lambda body: structs.network(Network(id="n", spec=structs.network_spec(body))),
    "Volume": lambda body: structs.volume(Volume(id="v", spec=structs.volume_spec(body))),
    "SecretSpec": lambda body: structs.secret(Secret(id="s", spec=structs.secret_spec(body)))["Spec"],
    "ConfigSpec": lambda body: structs.config(Config(id="c", spec=structs.config_spec(body)))["Spec"],
    "NodeSpec": lambda body: structs.node_spec_json(structs.node_spec(body)),
    "Spec": lambda body: structs.cluster_spec_json(structs.cluster_spec(body)),
    "ServiceSpec": lambda body: structs.service_spec_json(structs.service_spec(body)),
}


@pytest.mark.parametrize("kind", KINDS)
def test_written_fields_are_returned(kind: str) -> None:
    @settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))
    @given(values(kind))
    def check(body: Any) -> None:
        assert not list(lost(body, json.loads(json.dumps(KINDS[kind](body)))))

    check()


def test_the_usual_restart_policy_comes_back():
    body = {"TaskTemplate": {"RestartPolicy": {"Condition": "any"}}}
    assert not list(lost(body, KINDS["ServiceSpec"](body)))


@pytest.mark.parametrize(("kind", "body", "named"), REFUSED)
def test_unsupported_fields_are_refused_by_name(kind: str, body: Any, named: str) -> None:
    with pytest.raises(Invalid) as caught:
        KINDS[kind](body)
    assert str(caught.value).startswith(named)
