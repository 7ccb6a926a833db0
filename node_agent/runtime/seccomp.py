"""Converts seccomp profiles from the format of Docker and containers-common to the OCI format. Does no I/O.

Docker's format is a superset of the OCI one: it has an `archMap` instead of `architectures`, and rules with `includes`
and `excludes` by architecture, capability and kernel version. `Profiles` caches the JSON text for each set of
capabilities, because it is the largest part of every config.json."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from node_agent.runtime import default_seccomp
from pyswarm.errors import Invalid

Json = dict[str, Any]  # arbitrary JSON

_SCMP_ARCH: Mapping[str, str] = {
    "x86_64": "SCMP_ARCH_X86_64",
    "aarch64": "SCMP_ARCH_AARCH64",
    "armv7l": "SCMP_ARCH_ARM",
    "i686": "SCMP_ARCH_X86",
    "ppc64le": "SCMP_ARCH_PPC64LE",
    "riscv64": "SCMP_ARCH_RISCV64",
    "s390x": "SCMP_ARCH_S390X",
}
_GO_ARCH: Mapping[str, str] = {
    "x86_64": "amd64",
    "aarch64": "arm64",
    "armv7l": "arm",
    "i686": "x86",
}
_ERRNO: Mapping[str, int] = {"EPERM": 1, "EINVAL": 22, "ENOSYS": 38}


@dataclass(frozen=True, slots=True)
class Machine:
    """The host properties that a profile's conditions can test."""

    machine: str
    """The output of `uname -m`."""
    kernel: tuple[int, int] = (4, 8)
    x32: bool = True
    """False if the kernel is known not to support the x32 ABI."""


def convert(profile: Json, machine: Machine, capabilities: frozenset[str]) -> Json:
    """Convert a seccomp profile in Docker's format to the OCI `linux.seccomp` object, for a container with these
    capabilities on this machine.

    A rule is dropped if its `includes` or `excludes` condition rules out this container, or if it only repeats the
    default action. The profile's `listenerPath` is dropped too, because it could make the runtime connect as root to
    any socket on the node. Raises Invalid if `profile` is malformed.
    """
    default = profile.get("defaultAction")
    if not isinstance(default, str):
        raise Invalid("security_opt seccomp: the profile has no defaultAction")
    result: Json = {"defaultAction": default}
    default_errno = _errno(profile, "defaultErrnoRet", "defaultErrno")
    if default_errno is not None:
        result["defaultErrnoRet"] = default_errno
    architectures = _architectures(profile, machine)
    if architectures:
        result["architectures"] = architectures
    if profile.get("flags"):
        result["flags"] = profile["flags"]
    rules = [
        _rule(entry) for entry in profile.get("syscalls") or () if _applies(entry, machine, capabilities)
    ]
    result["syscalls"] = _unique(
        rule
        for rule in rules
        if not _is_default(rule, default, 1 if default_errno is None else default_errno)
    )
    return result


def _architectures(profile: Json, machine: Machine) -> list[str]:
    native = _SCMP_ARCH.get(machine.machine, "")
    for entry in profile.get("archMap") or ():
        if entry.get("architecture") == native:
            return [native, *(entry.get("subArchitectures") or ())]
    if profile.get("architectures"):
        return list(profile["architectures"])
    return [native] if native and profile.get("archMap") else []


def _applies(entry: Json, machine: Machine, capabilities: frozenset[str]) -> bool:
    includes: Json = entry.get("includes") or {}
    excludes: Json = entry.get("excludes") or {}
    arch = _GO_ARCH.get(machine.machine, machine.machine)
    if includes.get("arches") and arch not in includes["arches"]:
        return False
    if any(name not in capabilities for name in includes.get("caps") or ()):
        return False
    if includes.get("minKernel") and machine.kernel < _version(includes["minKernel"]):
        return False
    if arch in (excludes.get("arches") or ()):
        return False
    if any(name in capabilities for name in excludes.get("caps") or ()):
        return False
    return not (excludes.get("minKernel") and machine.kernel >= _version(excludes["minKernel"]))


def _rule(entry: Json) -> Json:
    names: Sequence[str] = entry.get("names") or ([entry["name"]] if entry.get("name") else [])
    rule: Json = {"names": list(names), "action": entry.get("action", "")}
    errno = _errno(entry, "errnoRet", "errno")
    if errno is not None:
        rule["errnoRet"] = errno
    if entry.get("args"):
        rule["args"] = [
            {key: value for key, value in arg.items() if value is not None} for arg in entry["args"]
        ]
    return rule


def _errno(entry: Json, number: str, name: str) -> int | None:
    """Return the errno from the numeric field (`errnoRet`), or from the newer field that gives it by name."""
    if entry.get(number) is not None:
        return int(entry[number])
    text = entry.get(name)
    return _ERRNO.get(text) if isinstance(text, str) else None


def _is_default(rule: Json, default: str, default_errno: int) -> bool:
    if rule["action"] != default or "args" in rule:
        return False
    return default != "SCMP_ACT_ERRNO" or rule.get("errnoRet", 1) == default_errno


def _unique(rules: Any) -> list[Json]:
    """Remove duplicate rules, which would only slow libseccomp down."""
    return list({json.dumps(rule, sort_keys=True): rule for rule in rules}.values())


def _version(text: str) -> tuple[int, int]:
    major, _, minor = text.partition(".")
    return int(major), int(minor.partition(".")[0] or 0)


@dataclass(slots=True)
class Profiles:
    """A cache of profiles as JSON text, ready to insert into a config.json."""

    machine: Machine
    _texts: dict[tuple[str, frozenset[str]], str] = field(
        default_factory=dict[tuple[str, frozenset[str]], str]
    )

    def text(self, content: str, capabilities: frozenset[str]) -> str:
        """Return the JSON for `linux.seccomp`. `content` is a whole profile from `security_opt`, or "" for the default.
        Raises Invalid if it cannot be used."""
        key = (content, capabilities)
        text = self._texts.get(key)
        if text is None:
            profile = self._parse(content) if content else default_seccomp.profile(x32=self.machine.x32)
            if len(self._texts) >= 64:
                self._texts.clear()
            text = self._texts[key] = json.dumps(
                convert(profile, self.machine, capabilities), separators=(",", ":")
            )
        return text

    @staticmethod
    def _parse(content: str) -> Json:
        try:
            profile = json.loads(content)
        except ValueError as error:
            raise Invalid(
                f"security_opt seccomp: the profile is not JSON ({error}): give the content of a profile, "
                "`unconfined` or `builtin`"
            ) from None
        if not isinstance(profile, dict):
            raise Invalid("security_opt seccomp: the profile must be a JSON object")
        return profile
