"""The options of a build's RUN steps, with the node's defaults."""

from dataclasses import replace

import pytest

from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.plan.steps import Run
from node_agent.images.builds.run.network_files import find_local_proxies, network_files
from node_agent.images.builds.run.options import read_options
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess
from pyswarm.images.build_network import BuildNetwork

NODE = BuildNode(memory_limit=9, apparmor_profile="default")
STEP = Run(argv=("true",), platform="linux/amd64")


def options(node=NODE, **request):
    return read_options(BuildImage(context=".", **request), node, RegistryAccess())


@pytest.mark.parametrize(
    ("limits", "memory", "swap"),
    [({}, 9, -1), ({"memory": "1k", "memory-swap": "3k"}, 1024, 2048), ({"memory": "0"}, 0, -1)],
)
def test_a_build_gets_the_nodes_memory_limit_unless_it_has_its_own(limits, memory, swap):
    resources = options(limits=limits).resources
    assert (resources.limits.memory, resources.swap) == (memory, swap)


def test_the_limits_of_a_missing_controller_are_dropped_with_a_warning():
    node = replace(NODE, memory_limit=0, missing_controllers=("memory",))
    parsed = options(node, limits={"memory": "5", "cpu-shares": "2"})
    assert (parsed.resources.limits.memory, parsed.resources.cpu_shares) == (0, 2)
    assert parsed.warnings == ["this node has no memory cgroup controller: --memory is ignored"]


@pytest.mark.parametrize(
    ("text", "network"),
    [
        ("", BuildNetwork.OWN),
        ("default", BuildNetwork.OWN),
        ("host", BuildNetwork.HOST),
        ("none", BuildNetwork.NONE),
        ("container:t1", BuildNetwork.TASK),
    ],
)
def test_a_step_has_the_builds_network_unless_it_names_one(text, network):
    assert options(network=text).network_of(STEP) == network
    assert options(network=text).network_of(replace(STEP, network="none")) == BuildNetwork.NONE


def test_a_step_in_its_own_network_asks_the_agents_resolver():
    assert network_files(STEP, options())["/etc/resolv.conf"].startswith("nameserver 127.0.0.11\n")


def test_only_proxies_on_the_loopback_are_forwarded():
    local = ("http://user:word@127.0.0.1:3128/", "localhost:8080", "socks5h://127.0.0.2", "http://localhost")
    others = ("", "http://192.0.2.1:3128", "http://proxy.invalid:3128", "http://127.0.0.1:port", "http://[")
    assert find_local_proxies([*local, *others]) == {
        ("127.0.0.1", 3128),
        ("127.0.0.1", 8080),
        ("127.0.0.2", 1080),
        ("127.0.0.1", 80),
    }


def test_a_step_in_a_tasks_network_has_its_resolver_and_the_extra_hosts():
    files = network_files(
        STEP, options(network="container:t1", extra_hosts=("a=[::2]", "b:::3", "c:host-gateway"))
    )
    assert files["/etc/resolv.conf"].startswith("nameserver 127.0.0.11\n")
    assert files["/etc/hosts"].endswith("::2\ta\n::3\tb\n127.0.0.1\tc\n")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("network", "bridge"),
        ("network", "ns:/n"),
        ("extra_hosts", ("a",)),
        ("extra_hosts", ("a=b",)),
        ("ulimits", ("nofile=many",)),
        ("ulimits", ("files=1",)),
        ("secrets", ({"id": "unused", "source": "/missing"},)),
        ("ssh", ("default",)),
        ("limits", {"volume": "/:/host"}),
        ("limits", {"memory": "much"}),
        ("limits", {"memory": "2g", "memory-swap": "1g"}),
    ],
)
def test_an_invalid_option_is_named(field, value):
    with pytest.raises(Invalid, match=f"build.{field}: "):
        options(**{field: value})
