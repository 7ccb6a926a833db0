"""Every kind of expansion spends from the one budget of a load.

The inputs are only a little above the limits, so that a missing check fails a test without exhausting memory."""

import pytest

from compose.errors import ComposeErrors
from compose.files import MemoryDisk
from compose.load import load_project

LONG = "x" * 400_000
APP = "services: {app: {image: x}}\n"
BYTES, VALUES = "more than 32 MiB in total", "more than 400000 values in total"


def load(compose, files=None, **options):
    disk = MemoryDisk(
        {f"/p/{name}": text.encode() for name, text in {"c.yml": compose, **(files or {})}.items()}
    )
    return load_project(["/p/c.yml"], environ={"LONG": LONG}, disk=disk, **options)


def services(body, count=100):
    return "services:\n" + "".join(f"  s{number}: {{image: x, {body}}}\n" for number in range(count))


def repeated(item, count=100):
    return "[" + ", ".join([item] * count) + "]"


DOUBLING = "A=xxxxxxxxxxxxxxxx\n" + "A=$A$A\n" * 22
HALF = "".join(f"A{number}=$LONG\n" for number in range(50))
CASES = {
    ".env": (APP, {".env": DOUBLING}, "/p/.env:21:", BYTES),
    "env_file": (services("env_file: e", 1), {"e": DOUBLING}, "/p/e:21:", BYTES),
    "label_file": (services("label_file: e", 1), {"e": DOUBLING}, "/p/e:21:", BYTES),
    "included .env": ("include: [a/c.yml]", {"a/c.yml": APP, "a/.env": DOUBLING}, "/p/a/.env:21:", BYTES),
    "shared env_file": (services("env_file: e"), {"e": f"A={LONG}"}, "/p/c.yml:85:", BYTES),
    "inherited": (services("env_file: e"), {"e": "\nLONG"}, "/p/e:2:", BYTES),
    "raw": (services("env_file: [{path: e, format: raw}]"), {"e": "\nLONG"}, "/p/e:2:", BYTES),
    "interpolation": (APP + "x-a: " + "$LONG" * 100, {}, "/p/c.yml:2:", BYTES),
    "one budget": (APP + "x-a: " + "$LONG" * 50, {".env": HALF}, "/p/c.yml:2:", BYTES),
    "nested defaults": (APP + "x-a: " + "${A:-" * 40 + LONG + "}" * 40, {}, "/p/c.yml:2:", BYTES),
    "passed through": (services("environment: [LONG]"), {}, "/p/c.yml:85:", BYTES),
    "aliases": (f"x-a: &a {LONG}\nx-b: {repeated('*a')}", {}, "/p/c.yml:2:", BYTES),
    "nested aliases": (
        f"x-a: &a {LONG}\nx-b: &b {repeated('*a', 10)}\nx-c: {repeated('*b', 10)}",
        {},
        "/p/c.yml:3:",
        BYTES,
    ),
    "merges": (f"x-a: &a {{hostname: {LONG}}}\n" + services("<<: *a"), {}, "/p/c.yml:85:", BYTES),
    "extends": (services("extends: base") + f"  base: {{hostname: {LONG}}}", {}, "/p/c.yml:84:", BYTES),
    "include": (f"include: {repeated('a.yml')}", {"a.yml": f"{APP}#{LONG}"}, "/p/c.yml:1:", BYTES),
    "paths": (
        f"include: [{{path: a.yml, project_directory: {'d' * 4000}}}]",
        {"a.yml": services(f"label_file: {repeated('e', 9000)}", 1)},
        "/p/a.yml:2:",
        BYTES,
    ),
    "secret files": (
        APP + "secrets:\n" + "".join(f"  s{n}: {{file: f}}\n" for n in range(100)),
        {"f": LONG},
        "/p/c.yml:86:",
        BYTES,
    ),
    "secret variables": (
        APP + "secrets:\n" + "".join(f"  s{n}: {{environment: LONG}}\n" for n in range(100)),
        {},
        "/p/c.yml:86:",
        BYTES,
    ),
    "port ranges": (services("ports: [1-16384]", 7), {}, "/p/c.yml:8:", VALUES),
    "published ranges": (services("ports: ['1-16384:80']", 7), {}, "/p/c.yml:8:", VALUES),
    "documents": (f"{APP}---\n" * 501, {}, "/p/c.yml:1001:", "more than 500 YAML documents"),
    "key": (f"{APP}? x-{LONG}\n: 1", {}, "/p/c.yml:2:", "longer than 1024"),
    "name": (f"{APP}name: $LONG", {}, "/p/c.yml:2:", "longer than 255"),
    "directory": (
        "include: [{path: a.yml, project_directory: $LONG}]",
        {"a.yml": APP},
        "/p/c.yml:1:",
        "longer than 4096",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_expansion_past_a_limit_gives_one_error_with_file_and_line(name):
    compose, files, place, message = CASES[name]
    with pytest.raises(ComposeErrors) as caught:
        load(compose, files)
    (problem,) = caught.value.problems
    assert str(problem).startswith(place) and message in problem.message
    assert len(caught.value.pretty()) < 2000


def test_a_large_real_project_fits():
    shared = "".join(f"SETTING_{number}={'v' * 200}\n" for number in range(200))
    project = load(services("env_file: e, hostname: '${NAME:-a}'", 100), {"e": shared})
    assert len(project.services["s99"].environment) == 200
