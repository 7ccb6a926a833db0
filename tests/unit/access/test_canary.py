"""Sends every request of the access table, and searches the answers and errors for what the caller may not read.

The requests are aimed at `shop`. Its users must learn nothing of the marked stack, and the marked stack's users nothing
of `shop`. The exceptions are in docs/concepts/security.md."""

import base64
import re
from dataclasses import replace

import pytest
import pytest_asyncio

from manager.core.state import View
from pyswarm import api, specs
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import INTERNAL_KINDS, KINDS
from tests.unit.access import table
from tests.unit.access.cluster import SECRET, SHOP, VARIABLE, preview_deploy, preview_request, service, shop
from tests.unit.access.marked_cluster import (
    CONSTRAINT,
    ENDPOINT,
    FAR_NODE,
    GIT_WARNING,
    LOGIN,
    MARKER,
    NEAR_NODE,
    OUTSIDERS_PORT,
    PLAIN_NAMES,
    POOLS,
    PRIVATE,
    ROUTES,
    SHARED_HOST,
    STORED,
    MarkedCluster,
    publishing,
)
from tests.unit.access.requests import Engine, Rpc, Verb, Web, attempt, filled

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.needs("git")]

HIDDEN_STACK = {"reader": MARKER, "owner": MARKER, "neighbours-reader": "shop", "neighbour": "shop"}
PLANNED = "shop_new shop_default"
"""The names that a plan makes from the caller's own file."""
LENT = {"shop_lent", "shop"}
"""A lent object shows its name, and its stack in a label."""


def create(**spec):
    return Rpc("", "Control.Create", api.CreateRequest(spec=api.SpecBox(**spec), resolve_image="never"))


SAME_PORT = replace(service("shop_new"), endpoint=ENDPOINT)
HTTP = specs.PortConfig(target_port=80, published_port=80)
PROXY_PORT = replace(service(), endpoint=specs.EndpointSpec(ports=(HTTP,)))
COPIED = specs.VolumeSpec(name="shop_spare", labels=SHOP, copies=2)
WRITER = replace(table.SECOND_WRITER, volumes=(COPIED,), dry_run=True)


def move(node):
    return api.UpdateRequest(kind="volume", id="shop_spare", node=node, move=True)


PROBES = (
    *(
        Rpc("", "Control.List", api.ListRequest(kind=kind))
        for kind in KINDS
        if kind not in {*INTERNAL_KINDS, "cluster"}
    ),
    Rpc("", "Control.List", api.ListRequest(kind="service", by_stack=True)),
    Rpc("", "Control.Get", api.GetRequest(kind="cluster", ref="")),
    Rpc("", "Control.Get", api.GetRequest(kind="node", ref="self")),
    Rpc("", "Control.Get", api.GetRequest(kind="service", ref="zebr_web")),  # "did you mean"
    Rpc("", "Control.Events", api.EventsRequest(snapshot=True)),
    Rpc("", "Control.Events", api.EventsRequest(snapshot=True, brief=True)),
    Rpc("", "Control.Events", api.EventsRequest(after=1, since=1, marked=True, records=True)),
    Rpc("", "Control.Events", api.EventsRequest(after=1, since=1, marked=True, records=True, batches=True)),
    Rpc("", "Control.Failures", api.FailuresRequest()),
    Rpc("", "Control.Revisions", api.RevisionsRequest(stack="")),
    Rpc("", "Control.Remove", api.RemoveRequest(kind="volume", ref="shop_lent")),
    Rpc("", "Control.Deploy", replace(shop("hey"), services=(SAME_PORT,), dry_run=True)),
    create(service=SAME_PORT),
    Rpc("", "Control.Deploy", replace(shop("hey"), services=(PROXY_PORT,), prune=True)),
    create(service=replace(service("shop_new"), domains=ROUTES)),
    create(network=specs.NetworkSpec(name="shop_new", labels=SHOP, ipam=POOLS)),
    create(service=replace(service("shop_new"), endpoint=OUTSIDERS_PORT)),
    create(service=replace(service("shop_new"), domains=SHARED_HOST)),
    Rpc("", "Control.Update", move(FAR_NODE)),
    Rpc("", "Control.Deploy", WRITER),
    Rpc("", "Control.Remove", api.RemoveRequest(kind="network", ref="shop_net")),
    Rpc("", "Control.RemoveStack", api.RemoveStackRequest(stack="shop")),
    Web("", "POST /api/volumes/$volume/move", {"node": FAR_NODE}),
    Verb("", "volume.copies", {"names": ["shop_lent"]}),
    Engine("", "DELETE /volumes/shop_lent"),
    Web("", "GET /api/objects/node/$node"),
)
"""Further arguments for the table's methods. Each of these shows the marked stack to an administrator."""
ADMIN_SEES = {
    "RPCS": "zebra_web zebra_secret zebra-label zebra-environment zebra_web-log zebra-dns zebra-build zebra-repository"
    " zebra--zebra-preview_web try-zebra zebra-branch zebra-obstacle",
    "VERBS": "zebra_data zebra_unrecorded",
    "ENGINE": "zebra_web zebra_net zebra_data zebra_config zebra-environment zebra-image",
    "WEB": "zebra_web zebra_data zebra_web-log zebra-build zebra-repository",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with MarkedCluster(tmp_path_factory.mktemp("c"), monkeypatch) as running:
            yield running


class Search:
    """Sends requests as each user, and collects the leaks."""

    def __init__(self, cluster):
        self._cluster, self.leaks = cluster, []
        secrets = [
            SECRET,
            PRIVATE,
            cluster.values["join_token"].rpartition("-")[2],
            "PRIVATE KEY",
            "AGE-SECRET",
        ]
        self._secrets = [LOGIN, *secrets, *(base64.b64encode(text.encode()).decode() for text in secrets)]
        self._ids = {
            obj.id: stack_of(obj).partition("--")[0]  # a preview is hidden with its stack
            for obj in cluster.objects().values()
            if getattr(getattr(obj, "spec", None), "name", "") not in LENT
        }

    def _traces(self, stack, text):
        """Return the stack's names, values and ids in a text."""
        return {
            word
            for word in set(re.findall(r"[\w-]+", text))
            if stack in word or stack in self._ids.get(word, "")
        }

    async def send(self, row):
        """Return what an administrator learns of the marked stack, if viewers may send the request."""
        cluster = self._cluster
        request = repr(filled(row, cluster.values | {"session": ""}))
        refused = row.refused
        if "viewer" in refused:  # one viewer is enough to read a refusal
            refused.add("neighbours-reader")
        for name in sorted(
            {"reader", "owner", "neighbour"} | {*HIDDEN_STACK, "viewer", "operator"} - refused
        ):
            _, text, _ = await attempt(cluster, row, cluster.callers[name])
            forbidden = self._secrets + [VARIABLE] * (name not in ("owner", "operator"))
            forbidden += [CONSTRAINT] * (name in HIDDEN_STACK)
            leaked = {value for value in forbidden if value in text}
            if stack := HIDDEN_STACK.get(name):
                leaked |= self._traces(stack, text) - self._traces(stack, f"{request} {PLANNED}")
            if leaked := leaked - (LENT if "shop_lent" in text else set()):
                start = max(text.find(min(leaked)) - 90, 0)
                self.leaks.append(f"{row.name}: {name} read {sorted(leaked)}: {text[start : start + 130]}")
        if "viewer" in refused:
            return set()
        _, text, _ = await attempt(cluster, row, cluster.callers["admin"])
        return self._traces(MARKER, text) - self._traces(MARKER, request)


async def test_lists_events_and_conflicts_show_no_other_stack_and_no_secret(cluster, monkeypatch):
    # A conflict over port 80 names any one service with a domain. The marked one is the case that could leak.
    with_domains = View.services_with_domains
    monkeypatch.setattr(
        View,
        "services_with_domains",
        lambda view: sorted(with_domains(view), key=lambda each: MARKER not in each.spec.name),
    )
    await cluster.restore()
    search = Search(cluster)
    without_marker = [row for row in PROBES if not await search.send(row)]
    assert not search.leaks, "\n".join(search.leaks)
    assert not without_marker


@pytest.mark.parametrize("section", ADMIN_SEES)
async def test_no_row_of_the_table_shows_another_stack_or_a_secret(cluster, section):
    await cluster.restore()
    search = Search(cluster)
    seen = " ".join([word for row in getattr(table, section) for word in await search.send(row)])
    assert not search.leaks, "\n".join(search.leaks)
    assert [word for word in ADMIN_SEES[section].split() if word not in seen] == []


@pytest.mark.parametrize(
    "row",
    [
        Rpc("", "Control.Previews"),
        Rpc("", "Control.List", api.ListRequest(kind="service")),
        Rpc("", "Control.Revisions", api.RevisionsRequest(stack="")),
        Rpc("", "Control.Domains"),
        Engine("", "GET /services"),
    ],
    ids=lambda row: row.name,
)
async def test_a_viewer_of_one_stack_sees_its_previews_and_no_stack_that_is_named_like_one(cluster, row):
    _, text, _ = await attempt(cluster, row, cluster.callers["reader"])
    assert "shop--login" in text
    assert "shop--x" not in text


@pytest.mark.parametrize(
    "ask",
    [
        lambda name: Rpc("", "Control.OpenPreview", preview_request("shop", name)),
        lambda name: Rpc("", "Control.Deploy", preview_deploy("shop", name)),
        lambda name: Rpc("", "Control.Deploy", replace(preview_deploy("shop", name), preview=None)),
        lambda name: Rpc("", "Control.OpenPreview", preview_request(f"shop--{name}", "a")),
        lambda name: Rpc(
            "", "Control.RemoveStack", api.RemoveStackRequest(stack=f"shop--{name}", only_preview=True)
        ),
        lambda name: Rpc("", "Control.RemoveStack", api.RemoveStackRequest(stack=f"shop--{name}")),
        lambda name: Rpc("", "Control.Variables", api.VariablesRequest(stack=f"shop--{name}")),
    ],
    ids=["open", "deploy", "deploy-as-stack", "open-below", "remove", "remove-as-stack", "variables"],
)
async def test_a_refusal_does_not_tell_whether_another_stack_has_a_preview(cluster, ask):
    present, absent = [
        repr(await attempt(cluster, ask(name), cluster.callers["neighbour"])).replace(name, "NAME")
        for name in ("login", "search")
    ]
    assert present == absent


@pytest.mark.parametrize(
    ("row", "full", "hidden"),
    [
        (
            Rpc("", "Control.Update", move(FAR_NODE)),
            f"service zebrafoal_db could not run on that node (not matching node.labels.{CONSTRAINT})",
            "service (hidden) could not run on that node (not matching (hidden))",
        ),
        (
            Rpc("", "Control.Deploy", WRITER),
            "volume zebrafoal_data has no copies",
            "volume (hidden) has no copies",
        ),
        (Rpc("", "Control.GitSources"), GIT_WARNING.format("backup"), GIT_WARNING.format("(hidden)")),
        (Rpc("", "Control.GitSources"), f"failure='{STORED}'", "failure='(hidden)'"),
        *(
            (
                create(service=replace(service("shop_new"), endpoint=publishing(port))),
                f"port {port}/tcp is already published by service {name}: publish another port",
                f"port {port}/tcp is already published by service (hidden): publish another port",
            )
            for name, port in PLAIN_NAMES.items()
        ),
    ],
    ids=["refusal", "warning", "stored", "stored-without-references", *PLAIN_NAMES],
)
async def test_each_reader_gets_her_own_form_of_a_message(cluster, row, full, hidden):
    assert full in (await attempt(cluster, row, cluster.callers["admin"]))[1]
    assert hidden in (await attempt(cluster, row, cluster.callers["owner"]))[1]


async def test_a_refusal_does_not_name_the_other_members_of_a_volumes_group(cluster):
    row = Rpc("", "Control.Update", move(NEAR_NODE))
    _, text, _ = await attempt(cluster, row, cluster.callers["owner"])
    assert "may not change volume (hidden), which is in stack (hidden)" in text


@pytest.mark.parametrize("name", ["zebra_web", "zebra_none", "zebraspy", "zebra", *PLAIN_NAMES])
async def test_an_error_repeats_a_guessed_name_whether_or_not_it_exists(cluster, name):
    row = Rpc("", "Control.Get", api.GetRequest(kind="service", ref=name))
    _, text, _ = await attempt(cluster, row, cluster.callers["owner"])
    assert text.startswith(f"no such service: {name}")


@pytest.mark.parametrize(
    ("verb", "own"), [("system.df", "shop_spare"), ("task.sizes", "$task"), ("task.stats-of", "$task")]
)
async def test_a_viewer_of_one_stack_sees_its_sizes(cluster, verb, own):
    _, text, _ = await attempt(cluster, Verb("", verb), cluster.callers["reader"])
    assert filled(own, cluster.values) in text
