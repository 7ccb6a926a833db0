"""What differs between two containers, each difference with its reason. Does no I/O."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

Facts = Mapping[str, object]
"""A container's facts, as the probe prints them."""

NEWER = "as docker 29 has it; this dockerd is older"
REASONS: Sequence[tuple[str, str]] = (
    (r"limits/RLIMIT_NOFILE", "docker's are 1024 and 524288; this dockerd passes its own on"),
    (r"mounts//etc/(hostname|hosts|resolv.conf)", "they lie on a tmpfs that is mounted nosuid,nodev"),
    (r"(mounts|paths)//proc/interrupts", NEWER),
    (r"refused families/(12|19|20|23|25|34|37|38|40)", NEWER),
    (r"refused calls/(io_uring_.*|socket)", NEWER),
    (r"refused calls/(name_to_handle_at|process_vm_(readv|writev)|pkey_.*|cachestat|fchmodat2)", NEWER),
    (r"refused calls/(futex_(wait|wake|requeue)|map_shadow_stack|(stat|list)mount|mseal|.*xattrat)", NEWER),
    (r"refused calls/set_mempolicy_home_node", "refused by both: as not permitted, and as not there"),
)
"""Pattern of `part/fact`, and why it differs."""
PORTABLE = ("rights", "devices", "environment", "rest", "refused families", "refused calls")
"""Parts that are the same on any machine, whatever its kernel, limits and cgroups."""
BY_KERNEL = ("landlock_restrict_self",)
"""System calls that both profiles allow, but for which some kernels check the caller's privileges before the
arguments."""


@dataclass(frozen=True, slots=True)
class Difference:
    fact: str
    here: str
    there: str
    reason: str
    """Empty if the difference is unexplained, which is a bug."""


def differences(here: Facts, there: Facts) -> list[Difference]:
    """Return the differences between the facts. `there` is from the real dockerd."""
    ours, theirs = dict(_flat(here)), dict(_flat(there))
    return [
        Difference(fact, ours.get(fact, "-"), theirs.get(fact, "-"), reason(fact))
        for fact in sorted(ours.keys() | theirs.keys())
        if ours.get(fact) != theirs.get(fact)
    ]


def portable(facts: Facts) -> Facts:
    """Return the facts that can be compared with another machine's. Only denied system calls count: the
    missing ones depend on the kernel."""
    kept = {part: facts[part] for part in PORTABLE}
    calls = facts["refused calls"]
    assert isinstance(calls, Mapping)
    kept["refused calls"] = {
        name: error for name, error in calls.items() if error == "1" and name not in BY_KERNEL
    }
    return kept


def reason(fact: str) -> str:
    return next((why for pattern, why in REASONS if re.fullmatch(pattern, fact)), "")


def _flat(facts: Facts) -> Iterator[tuple[str, str]]:
    for part, value in facts.items():
        if isinstance(value, Mapping):
            yield from ((f"{part}/{name}", str(each)) for name, each in value.items())
        elif isinstance(value, list):
            yield from ((f"{part}/{each}", "yes") for each in value)
