"""Sends every request of the access table as every caller, and checks that the table is complete."""

import base64
import re
from dataclasses import replace

import pytest
import pytest_asyncio

from pyswarm.api import local_agent, methods, node_commands
from tests.unit.access import table
from tests.unit.access.cluster import OLD_IMAGE, SECRET, VARIABLE, Cluster
from tests.unit.access.requests import CALLERS, ERROR, NOT_FOUND, OK, REFUSED, attempt

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.needs("git")]

CONFIDENTIAL = (SECRET, base64.b64encode(SECRET.encode()).decode(), VARIABLE)
OUTSIDE_OF_SESSIONS = ("/api/session", "/api/visit")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with Cluster(tmp_path_factory.mktemp("a"), monkeypatch) as running:
            yield running


def symbol(cluster, row, answer, admins):
    """Return the table's symbol for an answer, or `!` if it has none."""
    kind, text, effect = answer

    def reaches_shop(answer):
        _, text, effect = answer
        return effect or any(
            name in text for name in ("shop", cluster.values["task"], cluster.values["service"])
        )

    if row.fails and row.fails in text:
        return "+"
    if kind == OK:
        return "0" if reaches_shop(admins) and not reaches_shop(answer) else "+"
    return "!" if effect else {REFUSED: "-", NOT_FOUND: "?", ERROR: "!"}[kind]


@pytest.mark.parametrize("section", ["RPCS", "VERBS", "ENGINE", "WEB"])
async def test_every_caller_gets_what_the_table_says(cluster, section):
    wrong = []
    for row in getattr(table, section):
        answers = {name: await attempt(cluster, row, cluster.callers[name]) for name in CALLERS}
        answers["deployer"] = await attempt(cluster, row, cluster.callers["deployer"])
        for (name, answer), expected in zip(
            answers.items(), (*row.expected.split(), row.for_deployer), strict=True
        ):
            found = symbol(cluster, row, answer, answers["admin"])
            if found not in expected:
                wrong.append(f"{row.name}: {name} got {found}, not {expected}: {answer}"[:300])
            reads_values = name in ("owner", "operator", "admin") or (
                name == "deployer" and row is table.INTERPOLATED
            )
            if not reads_values and any(text in answer[1] for text in CONFIDENTIAL):
                wrong.append(f"{row.name}: {name} read a secret or a variable")
            if name in ("neighbour", "worker", "nobody") and "GREETING" in answer[1]:
                wrong.append(f"{row.name}: {name} read the environment of shop")
            if name in ("owner", "neighbour") and OLD_IMAGE in answer[1]:
                wrong.append(f"{row.name}: {name} read the name of an image that is not of their stack")
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("section", ["RPCS", "ENGINE", "WEB"])
async def test_a_user_without_a_role_can_only_visit_and_sign_out(cluster, section):
    rows = (row for row in getattr(table, section) if row.expected.endswith("-"))
    answers = {row.name: await attempt(cluster, row, cluster.callers["visitor"]) for row in rows}
    fixed = {
        name
        for name in answers
        if re.search(r" /(_ping|version|plugins|swarm/(init|join|leave)|build/cancel)", name)
    }
    allowed = {"RPCS": {"Control.Visit", "Control.SignOut"}, "ENGINE": fixed, "WEB": {"POST /api/visit"}}
    assert {name for name, (kind, _, effect) in answers.items() if kind != REFUSED or effect} == allowed[
        section
    ]


async def test_a_request_for_a_plan_changes_nothing_and_tells_only_those_who_may_make_the_change(cluster):
    wrong = []
    for row in table.WEB:
        method, path = row.name.split(" ")
        if method in ("GET", "WS") or path.startswith(OUTSIDE_OF_SESSIONS):
            continue
        planned = replace(row, name=f"{row.name}{'&' if '?' in path else '?'}plan=1")
        for name, expected in zip(CALLERS, row.expected.split(), strict=True):
            kind, text, effect = await attempt(cluster, planned, cluster.callers[name])
            if effect or (expected != "+" and '"kind"' in text) or "unexpected" in text:
                wrong.append(f"{row.name}: {name} got {kind}, {text}, {effect}"[:300])
    assert not wrong, "\n".join(wrong)


async def test_every_grpc_method_has_a_row():
    assert {row.name for row in table.RPCS} == set(methods.METHOD)


async def test_every_node_command_has_a_row():
    classes = (*vars(node_commands).values(), *vars(local_agent).values())
    verbs = {getattr(cls, "verb", None) for cls in classes if isinstance(cls, type)}
    assert {row.name for row in table.VERBS} == {verb for verb in verbs if isinstance(verb, str)}


@pytest.mark.parametrize(
    ("server", "rows"), [("engine", table.ENGINE), ("ui", table.WEB)], ids=["engine", "web"]
)
async def test_every_route_has_a_row(cluster, server, rows):
    """A handler is also served under a version prefix, or for HEAD as well as GET."""
    routes = list(cluster.apps[server].router.routes())
    covered = {(await row.route(cluster)).handler for row in rows}
    assert [
        f"{route.method} {route.resource.canonical}" for route in routes if route.handler not in covered
    ] == []
