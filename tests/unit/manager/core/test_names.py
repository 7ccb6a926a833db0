"""Which words of a message refer to objects, and how an operator of `shop` reads them."""

import pytest

from manager.auth.rbac import Access, operator_of
from manager.core.names import Names
from manager.core.state import State
from pyswarm.api import NodeReply
from pyswarm.errors import InUse
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Argument, Reason, Service, StackRevision, Volume
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.bundles.names import PATH_LABEL
from pyswarm.specs import ContainerSpec, Mount, Placement, ServiceSpec, TaskSpec, VolumeSpec

BLOG_ID = "b" * 25


def service(name, stack="", id="", constraints=(), **container):
    task = TaskSpec(container=ContainerSpec(**container), placement=Placement(constraints=constraints))
    spec = ServiceSpec(name=name, labels=stack_labels(stack) if stack else {}, task=task)
    return Service(id=id or f"id-of-{name}", spec=spec)


@pytest.fixture
def names():
    mounts = (
        Mount(type="bind", source="/srv/posts", target="/posts"),
        Mount(type="volume", source="shop_files", target="/files"),
        Mount(type="volume", source="blog_drafts", target="/drafts"),
    )
    objects = [
        service("shop_web", "shop", image="nginx:1"),
        service("shop_test_db", "shop_test"),
        service("blog_db", "blog", BLOG_ID, ("node.labels.zone == north",), image="a", mounts=mounts),
        *map(service, ("audit", "backup", "nginx", "hidden")),
        Volume(id="v", spec=VolumeSpec(name="data")),
        Volume(id="id-f", spec=VolumeSpec(name="shop_files", labels=stack_labels("shop"))),
        Volume(id="id-d", spec=VolumeSpec(name="blog_drafts", labels={PATH_LABEL: "./drafts"})),
    ]
    state = State(RandomIds())
    state.load(objects, 1)
    return Names(state.view, Access(grants=operator_of("shop")).sees)


@pytest.mark.parametrize(
    "text",
    [
        "shop_web waits for <blog_db>.",
        "volume <blog_removed> of stack <blog>",
        f"task <blog_db.1.abc> of <{BLOG_ID}>",
        "<shop_test_db> is in <shop_test>, but shop_new is not",
        "the anonymous volume of <blog_db>:</posts> needs </srv/posts>",
        "<blog_db> needs <node.labels.zone==north>: `node update --label-add <zone=north> NODE`",
        "/posts and blog.example.com, without their service",
        "<./drafts> has no copies, although it is used together with volume shop_files",
        "./drafts does not exist",
        "<audit> is working",
        "in use by the following service(s): <audit>, <backup>, shop_web",
        "volume <data> is full",
        "the backup has no data: run `pyswarm volume backup`, or `pyswarm service backup`",
        "cannot pull nginx:1",
        "port 80 is published by service <nginx>",
        "(hidden) is working",
    ],
)
def test_only_the_marked_parts_are_hidden(names, text):
    shown = "".join(
        "(hidden)" if index % 2 else part for index, part in enumerate(text.replace(">", "<").split("<"))
    )
    assert names.in_text(text.replace("<", "").replace(">", "")) == shown


def test_an_argument_says_that_an_ordinary_word_is_a_name(names):
    def working(name):
        cause = Reason(code="b", text=f"{name} is working", arguments=(Argument(name="service", value=name),))
        return Reason(code="a", text=f"blocked: {cause.text}", causes=(cause,))

    assert names.in_reply(working("backup")) == working("(hidden)")


def test_a_nodes_error_keeps_its_class(names):
    error = names.in_reply(NodeReply.of_error(InUse("blog_db.1 uses it"))).error()
    assert (type(error), str(error)) == (InUse, "(hidden) uses it")


def test_a_users_own_text_stays(names):
    for reply in StackRevision(id="r", message="Link to the blog"), NodeReply(kind="result", text='"blog"'):
        assert names.in_reply(reply) is reply
