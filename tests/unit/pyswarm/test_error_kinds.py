"""Errors carry their kind and field path as data, so that no caller has to read their text."""

from dataclasses import replace

import pytest

from cli.output.errors import error_line
from cli.output.inspection import Failures
from engine_api.structs.errors import docker_message
from pyswarm import errors
from pyswarm.api import NodeReply
from pyswarm.errors import AlreadyExists, InUse, InvalidFields, NoSuchFile
from pyswarm.rules import validate
from pyswarm.rules.networks.address_pools import checked_pools
from pyswarm.specs import ContainerSpec, IpamPool, Mount, NetworkSpec, Placement, ServiceSpec, TaskSpec


@pytest.mark.parametrize(
    ("error", "known_to_all", "received"),
    [
        (AlreadyExists("x"), errors.Conflict, AlreadyExists),
        (InUse("x"), errors.Conflict, InUse),
        (NoSuchFile("x"), errors.NotFound, NoSuchFile),
        (errors.NoSuchObject("image", "x"), errors.NotFound, errors.NoSuchObject),
        (errors.Locked("x"), errors.Locked, errors.Locked),
        (errors.invalid_field(("a",), "x"), errors.Invalid, errors.Invalid),
        (errors.UnknownRequest("x"), errors.PyswarmError, errors.UnknownRequest),
        (errors.Busy("x"), errors.Unavailable, errors.Busy),
        (errors.Untrusted("x"), errors.Unavailable, errors.Outage),
    ],
)
def test_an_error_travels_with_its_base_class_and_its_kind(error, known_to_all, received):
    reply = NodeReply.of_error(error)
    assert reply.error_class == known_to_all.__name__
    assert type(reply.error()) is received


def test_a_kind_from_a_later_release_falls_back_to_its_class():
    assert type(errors.named("Conflict", "x", "NotInventedYet")) is errors.Conflict


def test_service_problems_have_field_paths():
    container = ContainerSpec(
        image="web",
        env=("A=1", "B={{.Nothing}}"),
        stop_signal="NOPE",
        mounts=(Mount(type="tmpfs", target="/a"), Mount(type="tmpfs", target="b")),
    )
    task = replace(TaskSpec(container=container), placement=Placement(constraints=("?",)))
    assert {each.path for each in validate.invalid_service_fields(ServiceSpec(name="web", task=task))} == {
        ("stop_signal",),
        ("placement", "constraints", 0),
        ("mounts", 1, "target"),
        ("env", 1),
    }


def test_address_problems_have_field_paths():
    with pytest.raises(InvalidFields, match=r"^network n: ipam\[0\]\.gateway: ") as caught:
        checked_pools(NetworkSpec(name="n", ipam=(IpamPool(subnet="10.1.0.0/24", gateway="10.2.0.1"),)))
    assert [each.path for each in caught.value.problems] == [("ipam", 0, "gateway")]


@pytest.mark.parametrize(
    "error", [errors.MissingProgram("restic", "restic"), errors.invalid_field(("a",), "bad"), errors.Locked()]
)
def test_adding_context_keeps_an_errors_class_and_text(error):
    failures = Failures()
    with failures.collect("web"):
        raise error
    (found,) = failures.errors
    assert (type(found), str(found), vars(found)) == (type(error), f"web: {error}", vars(error))


def test_dockers_wording_does_not_depend_on_the_errors_text(monkeypatch):
    monkeypatch.setattr(errors.NoSuchObject, "__str__", lambda _: "reworded")
    current = NodeReply.of_error(errors.NoSuchObject("service", "wbe", " (did you mean web?)")).error()
    assert docker_message(current) == "service wbe not found (did you mean web?)"
    assert error_line(current) == "Error: No such service: wbe (did you mean web?)"
    assert error_line(errors.reworded(current, "node w1: gone")) == "Error: node w1: gone"
    assert error_line(errors.Invalid("template x is missing")) == "Error: template x is missing"
