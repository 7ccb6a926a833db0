"""Choosing the containers' AppArmor profile on systems with different AppArmor setups."""

from dataclasses import replace
from typing import Any

import pytest

from node_agent.runtime import apparmor
from node_agent.runtime.apparmor import HostSupport

DEBIAN_12 = HostSupport(
    enabled="Y\n",
    parser="/usr/sbin/apparmor_parser",
    own="unconfined\n",
    files=frozenset(("abi/3.0", "tunables/global", "abstractions/base")),
)


@pytest.mark.parametrize(
    ("changes", "applies"),
    [
        ({}, True),
        ({"enabled": "N\n"}, False),  # apparmor=0 on the kernel's command line
        ({"enabled": ""}, False),  # Fedora: the kernel is built without AppArmor
        ({"parser": None}, False),  # the kernel has it, the tools are not installed
        ({"contained": True}, False),  # systemd-nspawn, LXC
    ],
)
def test_apparmor_is_used_only_where_the_system_supports_it(changes: dict[str, Any], applies: bool) -> None:
    assert apparmor.applies(replace(DEBIAN_12, **changes)) == applies


def test_the_profile_of_a_distribution_with_all_files() -> None:
    text = apparmor.profile(DEBIAN_12)
    assert text.startswith("abi <abi/3.0>,\n#include <tunables/global>\nprofile pyswarm-default flags=(")
    for rule in ("#include <abstractions/base>", "deny mount,", "deny network alg,", 'peer="unconfined",'):
        assert rule in text
    assert text.count("{") == text.count("}")


def test_the_profile_where_files_are_missing_and_the_agent_is_confined() -> None:
    text = apparmor.profile(replace(DEBIAN_12, files=frozenset(), own="pyswarmd (enforce)\n"))
    assert text.startswith("@{PROC}=/proc/\nprofile")
    assert "#include" not in text and 'signal (receive) peer="pyswarmd",' in text
