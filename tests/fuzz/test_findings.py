"""Inputs that once ended a parser with a foreign exception, or took unbounded time or memory."""

import re

import pytest

from manager.networks import members
from pyswarm.errors import Invalid
from pyswarm.objects import Node, Task
from pyswarm.specs import ContainerSpec, TaskSpec
from pyswarm.transport.sync_grpc import NotUnderstood
from tests.fuzz.targets import TARGETS, frame, trailers

LONG = "FROM a\nENV V=" + "a" * 3000 + "\n"
EXPANDS = "expands to more than 8,000,000 characters"

REFUSED = {
    "compose": {
        "long number": ("services: {a: {image: a, cpus: " + "9" * 300_000 + "x}}", "services.a.cpus")
    },
    "template": {
        "escape in a name": (r'{{template "\x"}}', "malformed string"),
        "code point in a name": (r'{{define "\Uffffffff"}}{{end}}', "malformed string"),
        "surrogate": (r'{{"\ud800"}}', "malformed string"),
        "long number": ("{{0x" + "f" * 4000 + "}}", "malformed number"),
        "break in a block": ('{{range 0}}{{block "b" 1}}{{break}}{{end}}{{end}}{{template "b"}}', "outside"),
        "skipped declaration": ("{{and 0 ($x := 1)}}{{$x}}", "undefined variable: $x"),
        "variable of an empty range": ("{{range $x := 0}}{{else}}{{$x}}{{end}}", "undefined variable: $x"),
        "many variables": ("{{$x := 1}}" * 300, "more than 250 variables"),
        "many arguments": ("{{range 9999}}{{or 1" + " 1" * 1000 + "}}{{end}}", "8,000,000 characters"),
        "struct arguments": ("{{range 99}}{{or (eq 1 1" + " $" * 2000 + ")}}{{end}}", "8,000,000 characters"),
    },
    "dockerfile": {
        "doubled ENV": ("FROM a\nENV V=a\n" + "ENV V=$V$V\n" * 25, EXPANDS),
        "doubled global ARG": ("ARG V=a\n" + "ARG V=$V$V\n" * 25 + "FROM a", EXPANDS),
        "squared by replacement": (LONG + "ENV V=${V//?/$V}", EXPANDS),
        "repeated in a here-document": (LONG + "COPY <<E /\n" + "$V" * 3000 + "\nE", EXPANDS),
        "repeated for each RUN": (LONG + "ENV W=1\nARG W=" + "$V" * 100 + "\nRUN a" * 30, EXPANDS),
        "repeated for each stage": (
            LONG + "ARG W=" + "$V" * 100 + "\nFROM 0" * 30 + "\nCOPY --from=$A a b",
            EXPANDS,
        ),
        "inherited triggers": (
            "FROM a" + "\nONBUILD USER a" * 200 + "\nFROM 0" * 200 + "\nCOPY --from=$A a b",
            EXPANDS,
        ),
        "long signal": ("FROM a\nSTOPSIGNAL " + "9" * 5000, "is not a signal"),
        "slow pattern": (LONG + "ENV W=${V#*" + "a" * 200 + "b}", EXPANDS),
        "long pattern": (LONG + "ENV W=${V#$V$V}", "longer than 4096"),
        "port ranges": ("FROM a\nEXPOSE" + " 1-65535" * 30, EXPANDS),
        "nested variables": ("FROM " + "${A:-" * 1200, "nested more than 50 deep"),
        "many stages": ("FROM a\n" * 1001, "more than 1000 stages"),
        "large file": ("FROM a\n#" + "a" * (1 << 20), "larger than 1 MiB"),
    },
    "dockerignore": {
        "reversed range": ("[z-a]", "invalid character class [z-a]"),
        "empty class": ("a[]", "invalid character class []"),
        "long pattern": ("a" * 5000, "longer than 4096"),
    },
    "cron": {
        "long number": ("9" * 5000 + " * * * *", "is not from 0 to 59"),
        "deep time zone": ("@daily\n" + "a/" * 1200 + "a", "is not known"),
    },
    "http2": {
        "no padding length": (frame(0, 8, b""), "shorter than its padding"),
        "long status": (frame(1, 5, b"\0\x0bgrpc-status\x7f\x89\x26" + b"9" * 5000), "no gRPC status"),
        "long number": (frame(1, 5, b"\xff" * 100), "number that is too large"),
        "endless headers": (frame(9, 0, bytes(16384)) * 5, "too many HTTP/2 headers"),
        "endless message": (frame(0, 0, b"\0\xff\xff\xff\xff"), "too large"),
        "malformed message": (frame(0, 0, b"\0\0\0\0\1\xff") + trailers({"grpc-status": "0"}), "malformed"),
    },
}
ACCEPTED = {
    "template": {
        "surrogate as a character": '{{printf "%c" 0xd800}}',
        "flags without a verb": '{{printf (printf "%%%0200000d" 0)}}',
    },
    "dockerfile": {
        "many wildcards": "FROM a\nENV V=" + "a" * 80 + "\nENV W=${V#" + "*a" * 30 + "b}",
        "nested JSON": "FROM a\nENV V=1\nARG V=2\nRUN " + "[" * 2000 + "\nVOLUME " + "[" * 2000,
        "surrogate in JSON": 'FROM a\nARG LINES\nCOPY ["\\ud800$LINES", "b"]',
    },
    "dockerignore": {"many wildcards": "**a" * 30 + "b\n**/" + "*a" * 30 + "b"},
}


def cases(table):
    return [
        pytest.param(target, case, id=f"{target}: {name}")
        for target in table
        for name, case in table[target].items()
    ]


@pytest.mark.parametrize(("target", "case"), cases(REFUSED))
def test_input_is_refused(target, case):
    data, message = case
    with pytest.raises((Invalid, NotUnderstood), match=re.escape(message)):
        TARGETS[target].parse(data if isinstance(data, bytes) else data.encode())


@pytest.mark.parametrize(("target", "text"), cases(ACCEPTED))
def test_input_is_accepted(target, text):
    TARGETS[target].parse(text.encode())


@pytest.mark.parametrize("name", TARGETS)
def test_each_target_accepts_a_seed(name):
    """A target that refuses every seed would fuzz only its first check."""
    for seed in TARGETS[name].seeds():
        try:
            TARGETS[name].parse(seed)
        except TARGETS[name].errors:
            continue
        return
    pytest.fail("every seed was refused")


def test_the_leader_limits_a_host_name_template():
    """Validation renders a template for one sample task, so another task can reach a loop that it did not."""
    spec = TaskSpec(container=ContainerSpec(image="a", hostname="{{range 300000}}{{end}}a"))
    assert members._hostname(Task(id="t", spec=spec), Node(id="n")) == ""
