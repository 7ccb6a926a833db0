"""Labels and names lead nowhere outside the stack of the operator who sets them."""

import re
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from manager.auth import command_permissions
from manager.auth.rbac import Access
from manager.control.authorization import Authorizer
from pyswarm import specs
from pyswarm.api import CreateRequest, DeployRequest, SaveUserRequest, SpecBox
from pyswarm.api.node_commands import FillVolume
from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.errors import PermissionDenied
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import SLOT_OF_LABEL, Grant, Volume
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.users.label_registry import LABELS, Setter
from pyswarm.specs import PROJECT_LABEL
from pyswarm.transport.rpc import Peer
from tests.servicers import Calls
from tests.unit.leader import leading

ROOT, SHOP = Peer("admin", by="root"), Grant(role="operator", stack="shop")
SOURCES = "cli", "compose", "deployer", "engine_api", "manager", "node_admin", "node_agent", "pyswarm", "web"
NOT_LABELS = re.compile(
    r"pyswarm\.(sock|json|v1\.|cli\.main|host\.supervisor)"  # files and modules
    r"|pyswarm\.(bootstrap|self_update(\.installing)?)"
    r"|pyswarm\.(compose|help\.brief|project\.(global|given|found|unnamed))"  # keys in click's context
    r"|pyswarm\.slot_limit"  # a setting in PostgreSQL
    r"|com\.docker\.(network\..*|compose\.|stack\.|swarm\.)"  # driver options, and prefixes
)


def test_every_label_in_the_source_is_in_the_registry():
    root = Path(__file__).parents[4]
    keys = {
        key
        for package in SOURCES
        for path in (root / package).rglob("*")
        if path.suffix in (".py", ".js")
        and not re.search(r"_pb2|^(moved|public|label_registry)$", path.stem)  # the first three name modules
        for key in re.findall(r"""["']((?:pyswarm|com\.docker)\.[\w.-]+)["'={]""", path.read_text())
    }
    assert {key for key in keys if not NOT_LABELS.fullmatch(key)} == LABELS.keys()


def service(name, labels=(), aliases=(), **container):
    stack = name.partition("_")[0]
    task = specs.TaskSpec(
        container=specs.ContainerSpec(image="web@sha256:" + "0" * 64, **container),
        networks=(specs.NetworkAttachmentSpec(target="front", aliases=aliases),),
    )
    labels = {specs.STACK_LABEL: stack, DEFAULTS_LABEL: "compose", **dict(labels)}
    return specs.ServiceSpec(name=name, labels=labels, task=task)


def carrying(place, labels, name="shop_new", stack="shop"):
    """Return the kind and spec of an object that has the labels in this place."""
    if place == "service":
        return place, service(name, labels)
    if place == "container":
        return "service", specs.with_container(service(name), labels=labels)
    if place == "mount":
        mount = specs.Mount(type="volume", source="shop_data", target="/data", volume_labels=labels)
        return "service", service(name, mounts=(mount,))
    content = {"data": b"x"} if place in ("secret", "config") else {}
    cls = getattr(specs, f"{place.title()}Spec")
    return place, cls(name=name, labels={specs.STACK_LABEL: stack, **labels}, **content)


class Cluster:
    def __init__(self, leader):
        self.api = Calls(
            Authorizer(leader.control.servicer, leader.controller, SystemClock(), leader.parts.withholding)
        )
        self.view = leader.controller.state.view

    async def create(self, peer, kind, spec):
        await self.api.create(CreateRequest(spec=SpecBox(**{kind: spec}), resolve_image="never"), peer)

    async def deploy(self, peer, kind, spec):
        request = DeployRequest(
            stack=spec.labels[specs.STACK_LABEL], resolve_image="never", **{f"{kind}s": (spec,)}
        )
        return await self.api.deploy(request, peer)


@asynccontextmanager
async def cluster_and_operator():
    async with leading() as leader:
        cluster = Cluster(leader)
        user = await cluster.api.save_user(SaveUserRequest(name="ann", grants=(SHOP,), create=True), ROOT)
        await cluster.create(
            ROOT, "network", specs.NetworkSpec(name="front", labels={"pyswarm.lent-to": "*"})
        )
        await cluster.create(ROOT, "service", service("blog_db", {CONTAINER_NAME_LABEL: "database"}))
        await cluster.create(ROOT, "service", service("shop-eu_db"))
        yield cluster, Peer("user", user.id, "c1")


@pytest.mark.parametrize(
    ("key", "place"),
    [
        (key, place)
        for key, label in LABELS.items()
        for place in (*label.places, *(["mount"] if "volume" in label.places else []))
        if label.setter not in (Setter.OPERATOR, Setter.MANAGERS) and place != "node"
    ],
)
async def test_a_limited_label_is_refused_in_each_of_its_places(key, place):
    async with cluster_and_operator() as (cluster, ann):
        for send in cluster.create, cluster.deploy:
            with pytest.raises(PermissionDenied):
                await send(ann, *carrying(place, {key: "blog_db"}))
        await cluster.deploy(ann, *carrying(place, {}))


@pytest.mark.parametrize(
    "spec",
    [
        *(
            service("shop_web", {CONTAINER_NAME_LABEL: name})
            for name in ("blog-db-1", "blog-db-7", "blog_db.1", "database", "0123456789ab", "shop-eu-db-1")
        ),
        *(service("shop_web", aliases=(name,)) for name in ("Blog_DB", "tasks.blog_db", "blog-db-1.front")),
        service("shop_web", hostname="blog-db-1"),
        service("shop_eu-db"),
    ],
)
async def test_another_stacks_name_is_refused_unless_an_administrator_has_set_it(spec):
    async with cluster_and_operator() as (cluster, ann):
        await cluster.deploy(
            ann, "service", service("shop_web", {CONTAINER_NAME_LABEL: "db"}, ("db", "blog-feed"))
        )
        with pytest.raises(PermissionDenied, match="choose another"):
            await cluster.deploy(ann, "service", spec)
        await cluster.deploy(ROOT, "service", spec)
        await cluster.deploy(ann, "service", specs.with_container(spec, env=("A=1",)))


async def test_a_volume_does_not_follow_another_stacks_settings():
    async with cluster_and_operator() as (cluster, ann):
        await cluster.create(ann, *carrying("volume", {SLOT_OF_LABEL: "shop_test_data"}))
        _, theirs = carrying("volume", {}, "shop_test_data", "shop_test")
        for spec in theirs, replace(theirs, copies=2):
            await cluster.deploy(ROOT, "volume", spec)
        assert cluster.view.by_name(Volume, "shop_new").spec.copies != 2
        with pytest.raises(PermissionDenied, match="in use outside"):
            await cluster.create(ann, *carrying("volume", {SLOT_OF_LABEL: "shop_test_data"}, "shop_late"))


async def test_a_deploy_does_not_adopt_another_stacks_version():
    async with cluster_and_operator() as (cluster, ann):
        await cluster.create(ann, *carrying("secret", {specs.VERSION_OF_LABEL: "shop_test_key"}))
        deployed = await cluster.deploy(ROOT, *carrying("secret", {}, "shop_test_key", "shop_test"))
        assert [action.name for action in deployed.actions] == ["shop_test_key"]


@pytest.mark.parametrize("key", [specs.STACK_LABEL, PROJECT_LABEL])
async def test_a_node_command_does_not_label_a_volume_as_another_stacks(key):
    def fill(stack):
        command = FillVolume(name="shop_data", labels={specs.STACK_LABEL: "shop", key: stack}).command()
        command_permissions.authorize(Access("ann", "u1", (SHOP,)), cluster.view, command)

    async with cluster_and_operator() as (cluster, _):
        fill("shop")
        with pytest.raises(PermissionDenied):
            fill("blog")
