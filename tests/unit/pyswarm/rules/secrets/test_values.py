"""The table of the fields that hold values, and specs without them."""

import pytest

from pyswarm import specs
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.rules.secrets.values import HIDDEN, SHOWN, VALUES, without_values
from pyswarm.specs import ConfigSpec, ContainerSpec, Driver, Healthcheck, Route, ServiceSpec, TaskSpec
from pyswarm.transport.wire import fields_of

SPECS = [
    cls
    for cls in vars(specs).values()
    if isinstance(cls, type) and issubclass(cls, Message) and cls is not Message
]


@pytest.mark.parametrize("cls", SPECS, ids=lambda cls: cls.__name__)
def test_each_text_field_is_listed_once_as_shown_or_as_a_value(cls: type) -> None:
    texts = [field.name for field in fields_of(cls) if field.item in (str, bytes)]
    assert sorted([*SHOWN.get(cls, "").split(), *VALUES.get(cls, {})]) == sorted(texts)


@pytest.mark.parametrize(
    ("full", "shown"),
    [
        (
            ContainerSpec(env=("A=b=c", "EMPTY=", "UNSET")),
            ContainerSpec(env=("A=(hidden)", "EMPTY=", "UNSET")),
        ),
        (
            ContainerSpec(args=("redis-server", "--requirepass", "pw")),
            ContainerSpec(args=("redis-server", HIDDEN)),
        ),
        (ContainerSpec(args=("--token=pw",)), ContainerSpec(args=(HIDDEN,))),
        (
            ContainerSpec(command=("/bin/app",), args=("pw",)),
            ContainerSpec(command=("/bin/app",), args=(HIDDEN,)),
        ),
        (ContainerSpec(command=(), args=("app",)), ContainerSpec(command=(), args=("app",))),
        (
            Healthcheck(test=("CMD-SHELL", "mysqladmin -ppw ping")),
            Healthcheck(test=("CMD-SHELL", "mysqladmin (hidden)")),
        ),
        (Healthcheck(test=("CMD-SHELL", "PASSWORD=pw psql")), Healthcheck(test=("CMD-SHELL", HIDDEN))),
        (Healthcheck(test=("NONE",)), Healthcheck(test=("NONE",))),
        (
            Driver(options={"type": "cifs", "o": "ro,password=p,w"}),
            Driver(options={"type": "cifs", "o": "ro,(hidden)"}),
        ),
        (
            Driver(options={"o": "bind", "splunk-token": "pw"}),
            Driver(options={"o": "bind", "splunk-token": HIDDEN}),
        ),
        (
            Route(host="a", redirect="https://u:pw@b/c?key=pw"),
            Route(host="a", redirect="https://u:***@b/c?(hidden)"),
        ),
        (ConfigSpec(name="a", data=b"pw"), ConfigSpec(name="a", data=b"(hidden)")),
        (
            ServiceSpec(
                labels={"team": "a", "pyswarm.config-hash": "12"},
                task=TaskSpec(registry_auth="pw", unknown=b"pw"),
            ),
            ServiceSpec(labels={"team": "a", "pyswarm.config-hash": HIDDEN}),
        ),
    ],
)
def test_only_names_and_programs_stay(full: Message, shown: Message) -> None:
    assert without_values(full) == shown
    assert without_values(shown) == shown


def test_a_field_that_nobody_has_listed_is_hidden() -> None:
    @dataclass(frozen=True, slots=True, kw_only=True)
    class NewSpec(Message):
        text: str
        words: tuple[str, ...]
        count: int

    full = NewSpec(text="pw", words=("pw",), count=3)
    assert without_values(full) == NewSpec(text=HIDDEN, words=(HIDDEN,), count=3)
