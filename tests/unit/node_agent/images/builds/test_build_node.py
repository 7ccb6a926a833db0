"""The limits and security options that a node adds to a build."""

import pytest

from node_agent.images.builds.build_node import BuildNode
from pyswarm.api.node_commands import BuildImage

NODE = BuildNode(memory_limit=9, apparmor_profile="default")


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"memory": "9", "security-opt": ("apparmor=default",)}),
        ({"privileged": True}, {"memory": "9"}),
        (
            {"limits": {"memory": "5", "security-opt": "apparmor=own"}},
            {"memory": "5", "security-opt": ("apparmor=default", "apparmor=own")},
        ),
    ],
)
def test_a_build_gets_the_defaults_unless_it_has_its_own(options, expected) -> None:
    assert NODE.limits(BuildImage(context=".", **options)) == expected


def test_a_node_without_apparmor_names_no_profile() -> None:
    assert BuildNode(memory_limit=0, apparmor_profile="").limits(BuildImage(context=".")) == {}


def test_the_limits_of_a_missing_controller_are_dropped_with_a_warning() -> None:
    node = BuildNode(memory_limit=0, apparmor_profile="", missing_controllers=("memory",))
    request = BuildImage(context=".", limits={"memory": "5", "cpu-shares": "2"})
    assert node.limits(request) == {"cpu-shares": "2"}
    assert node.warnings(request) == ["this node has no memory cgroup controller: --memory is ignored"]
