"""Seccomp profiles: conditional rules, omitted rules, and Docker's profile as the default."""

import json
import socket
from typing import Any

import pytest

from node_agent.runtime.seccomp import Machine, Profiles, convert
from pyswarm.errors import Invalid
from pyswarm.rules.containers import capabilities

X86 = Machine("x86_64", (6, 1))
PROFILE: dict[str, Any] = {
    "defaultAction": "SCMP_ACT_ERRNO",
    "defaultErrno": "ENOSYS",
    "archMap": [
        {"architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86"]},
        {"architecture": "SCMP_ARCH_AARCH64", "subArchitectures": None},
    ],
    "syscalls": [
        {"names": ["read", "write"], "action": "SCMP_ACT_ALLOW", "args": [], "includes": {}, "excludes": {}},
        {"names": ["old"], "action": "SCMP_ACT_ERRNO", "errno": "ENOSYS"},
        {"names": ["bad"], "action": "SCMP_ACT_ERRNO", "errnoRet": 1},
        {"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_SYS_ADMIN"]}},
        {
            "names": ["bpf"],
            "action": "SCMP_ACT_ERRNO",
            "errnoRet": 1,
            "excludes": {"caps": ["CAP_SYS_ADMIN"]},
        },
        {"names": ["arm"], "action": "SCMP_ACT_ALLOW", "includes": {"arches": ["arm64"]}},
        {"names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "6.2"}},
        {"names": ["new"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "4.8"}},
        {"names": ["read", "write"], "action": "SCMP_ACT_ALLOW"},
        {
            "name": "personality",
            "action": "SCMP_ACT_ALLOW",
            "args": [{"index": 0, "value": 8, "valueTwo": None, "op": "SCMP_CMP_EQ"}],
        },
    ],
}


def names(profile: dict[str, Any], action: str) -> list[str]:
    return [name for rule in profile["syscalls"] if rule["action"] == action for name in rule["names"]]


def test_conversion() -> None:
    made = convert(PROFILE, X86, frozenset())
    assert made["defaultErrnoRet"] == 38
    assert made["architectures"] == ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"]
    assert names(made, "SCMP_ACT_ALLOW") == ["read", "write", "new", "personality"]
    assert names(made, "SCMP_ACT_ERRNO") == ["bad", "bpf"]
    assert made["syscalls"][-1]["args"] == [{"index": 0, "value": 8, "op": "SCMP_CMP_EQ"}]
    admin = convert(PROFILE, Machine("aarch64", (6, 2)), frozenset({"CAP_SYS_ADMIN"}))
    assert names(admin, "SCMP_ACT_ALLOW") == ["read", "write", "bpf", "arm", "ptrace", "new", "personality"]
    assert admin["architectures"] == ["SCMP_ARCH_AARCH64"]


def test_profile_in_oci_form() -> None:
    plain = {"defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86_64"], "flags": ["X"]}
    assert convert(plain, X86, frozenset()) == {**plain, "syscalls": []}


@pytest.mark.parametrize("content", ["{", "[]", "{}", '{"defaultAction": 3}'])
def test_bad_profiles(content: str) -> None:
    with pytest.raises(Invalid, match="seccomp"):
        Profiles(X86).text(content, frozenset())


def test_converted_profiles_are_cached() -> None:
    profiles = Profiles(X86)
    content = json.dumps(PROFILE)
    assert profiles.text(content, frozenset()) is profiles.text(content, frozenset())
    assert profiles.text(content, frozenset()) != profiles.text(content, frozenset({"CAP_SYS_ADMIN"}))


def default(machine: Machine, *more: str) -> dict[str, Any]:
    return json.loads(Profiles(machine).text("", frozenset({*capabilities.DEFAULT, *more})))


def allows(profile: dict[str, Any], call: str, value: int = 0) -> bool:
    """Return whether the profile allows a system call with this first argument."""
    compare = {
        "SCMP_CMP_EQ": lambda arg: value == arg["value"],
        "SCMP_CMP_MASKED_EQ": lambda arg: value & arg["value"] == arg["valueTwo"],
    }
    rules = (r for r in profile["syscalls"] if call in r["names"] and r["action"] == "SCMP_ACT_ALLOW")
    return any(all(compare[a["op"]](a) for a in rule.get("args", ())) for rule in rules)


@pytest.mark.parametrize("call", ["read", "execve", "openat", "chroot", "ptrace", "arch_prctl"])
def test_the_default_lets_programs_work(call: str) -> None:
    assert allows(default(X86), call)


@pytest.mark.parametrize(
    ("call", "capability"),
    [
        *((call, "CAP_SYS_ADMIN") for call in ("mount", "umount2", "unshare", "setns", "clone3", "bpf")),
        ("init_module", "CAP_SYS_MODULE"),
        ("kcmp", "CAP_SYS_PTRACE"),
        *((call, "") for call in ("keyctl", "add_key", "io_uring_setup", "kexec_load", "userfaultfd")),
    ],
)
def test_the_default_refuses_what_dockers_does(call: str, capability: str) -> None:
    assert not allows(default(X86), call)
    assert allows(default(X86, capability or "CAP_SYS_ADMIN"), call) == bool(capability)


def test_sockets_of_families_that_containers_need() -> None:
    made = default(X86)
    assert all(
        allows(made, "socket", getattr(socket, f"AF_{n}"))
        for n in ("UNIX", "INET", "INET6", "NETLINK", "PACKET")
    )
    assert not any(allows(made, "socket", getattr(socket, f"AF_{n}")) for n in ("VSOCK", "ALG"))


def test_a_dozen_rules_allow_exactly_dockers_families():
    made = default(X86)
    tried = [*range(300), *(1 << bit | socket.AF_INET for bit in range(6, 32))]
    allowed = [*range(12), *range(13, 19), 21, 22, 24, *range(26, 34), 35, 36, 39, *range(41, 46)]
    assert [family for family in tried if allows(made, "socket", family)] == allowed
    assert sum(rule["names"] == ["socket"] for rule in made["syscalls"]) <= 12


def test_no_rules_for_an_abi_that_the_kernel_does_not_run():
    assert "SCMP_ARCH_X32" in default(X86)["architectures"]
    assert default(Machine("x86_64", x32=False))["architectures"] == ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"]


def test_clone_is_allowed_only_without_new_namespaces() -> None:
    made = default(X86)
    assert allows(made, "clone", 0x11) and not allows(made, "clone", 0x10000000)
    clone = next(rule for rule in default(Machine("s390x"))["syscalls"] if rule["names"] == ["clone"])
    assert clone["args"][0]["index"] == 1
    # libc uses clone where there is no clone3
    assert {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38} in made["syscalls"]
