"""What is the matter with a machine, judged from facts that were gathered before. Pure.

Each check looks at one thing and yields findings: what is wrong, and the command or the sentence that puts it right.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from node_agent.health.facts import Disk, MachineState, Way
from node_agent.health.store import SLOW
from pyswarm.docker import human
from pyswarm.host.known_faults import faults
from pyswarm.objects import Finding

MIB, GIB = 1 << 20, 1 << 30
FULL = 0.02, 512 * MIB
"""A disk with less free than this part of it, and than these bytes, takes no new containers."""
NEARLY_FULL = 0.10, 5 * GIB
FEW_FILES = 0.01
LITTLE_MEMORY = 0.03, 256 * MIB
CLOCK_OFF = 2.0
"""Seconds between a node's clock and the managers' from which on people should know."""
CLOCK_WRONG = 60.0
RENEWAL_LATE = 7 * 86_400.0
"""Seconds before a certificate ends by which it should long have been renewed, where it was made for longer."""
FULL_STORE = 0.8
SLOW_WRITES = 0.05
"""The share of etcd's writes that may be slow: it wants its disk to take 10 ms."""
OLDEST_KERNEL = (5, 4)
CONTROLLERS = ("cpu", "memory", "pids")


def findings(facts: MachineState) -> tuple[Finding, ...]:
    """All that is wrong, what keeps containers away first."""
    found = [finding for check in CHECKS for finding in check(facts)]
    return tuple(sorted(found, key=lambda each: not each.severe))


# ---------------------------------------------------------------------------------------------- the machine


def kernel(facts: MachineState) -> Iterator[Finding]:
    if facts.kernel and _numbers(facts.kernel)[:2] < OLDEST_KERNEL:
        yield Finding(
            check="kernel",
            text=f"Linux {facts.kernel} is older than {'.'.join(map(str, OLDEST_KERNEL))}, the oldest that is tested",
            remedy="apt-get install linux-image-amd64, and reboot",
        )
    if facts.missing_modules:
        names = " ".join(facts.missing_modules)
        yield Finding(
            check="kernel",
            text=f"the kernel lacks {names.replace(' ', ', ')}: containers get no network",
            remedy=f"modprobe -a {names}; if there are none, install the distribution's whole kernel and reboot",
            severe=True,
        )


def cgroups(facts: MachineState) -> Iterator[Finding]:
    lacking = [name for name in CONTROLLERS if name not in facts.controllers]
    if lacking:
        yield Finding(
            check="cgroups",
            text=f"no cgroup controller for {', '.join(lacking)}: such limits of containers cannot be kept",
            remedy="add cgroup_enable=memory to the kernel's command line, and reboot"
            if "memory" in lacking
            else "have the machine's init or its host delegate them",
        )


def packages(facts: MachineState) -> Iterator[Finding]:
    missing = [name for name, version in facts.programs.items() if not version]
    if missing:
        yield Finding(
            check="packages",
            text=f"not installed: {', '.join(missing)}",
            remedy="pyswarm setup",
            severe=True,
        )
    for program, version in facts.programs.items():
        for mended, why in faults(program, _numbers(version)) if version else ():
            yield Finding(
                check="packages",
                text=f"{program} {version} has a known fault: {why}",
                remedy=f"install {program} {'.'.join(map(str, mended))} or newer",
                severe=True,
            )


def _numbers(version: str) -> tuple[int, ...]:
    """`5.10.0-28-amd64` -> (5, 10, 0)."""
    numbers: list[int] = []
    for part in version.split("-")[0].split("+")[0].split("."):
        if not part.isdigit():
            break
        numbers.append(int(part))
    return tuple(numbers)


# ---------------------------------------------------------------------------------------------- room


def disks(facts: MachineState) -> Iterator[Finding]:
    for disk in facts.disks:
        if disk.read_only:
            yield Finding(
                check="disk",
                text=f"the disk of {disk.path} is read-only: the kernel has found errors on it",
                remedy="see dmesg, check the file system (fsck) and mount it again",
                severe=True,
            )
            continue
        yield from _room(disk)


def _room(disk: Disk) -> Iterator[Finding]:
    full = _below(disk.free, disk.size, FULL)
    if full or _below(disk.free, disk.size, NEARLY_FULL):
        yield Finding(
            check="disk",
            text=f"the disk of {disk.path} is {'full' if full else 'nearly full'}: {human.binary_size(disk.free)} of "
            f"{human.binary_size(disk.size)} are free",
            remedy="pyswarm system df shows what takes space, pyswarm system prune frees it",
            severe=full,
        )
    elif disk.files and disk.free_files < FEW_FILES * disk.files:
        yield Finding(
            check="disk",
            text=f"the disk of {disk.path} has room for {disk.free_files} more files only",
            remedy="pyswarm system prune; df -i shows the others",
            severe=True,
        )


def _below(free: int, size: int, least: tuple[float, int]) -> bool:
    part, most = least
    return free < min(part * size, most)


def memory(facts: MachineState) -> Iterator[Finding]:
    if facts.memory and _below(facts.memory_free, facts.memory, LITTLE_MEMORY):
        yield Finding(
            check="memory",
            text=f"{human.binary_size(facts.memory_free)} of {human.binary_size(facts.memory)} of memory are free",
            remedy="pyswarm stats shows who uses it; deploy.resources.limits.memory bounds it",
        )


# ---------------------------------------------------------------------------------------------- time and trust


def clock(facts: MachineState) -> Iterator[Finding]:
    off = abs(facts.clock_offset)
    if off >= CLOCK_OFF:
        side = "ahead of" if facts.clock_offset > 0 else "behind"
        yield Finding(
            check="clock",
            text=f"the clock is {off:.0f} s {side} the managers'",
            remedy="install chrony on each node, or: timedatectl set-ntp true",
            severe=off >= CLOCK_WRONG,
        )


def certificate(facts: MachineState) -> Iterator[Finding]:
    until, since = facts.certificate_until, facts.certificate_since
    left = until - facts.now
    if until and left <= 0:
        yield Finding(
            check="certificate",
            text=f"the node's certificate ended {human.duration(-left).lower()} ago",
            remedy="let it leave (pyswarm leave --force) and join again",
            severe=True,
        )
    elif until and left < min(RENEWAL_LATE, (until - since) / 10):
        yield Finding(
            check="certificate",
            text=f"the node's certificate ends in {human.duration(left).lower()}, and was not renewed",
            remedy="see the agent's log: it has to reach a manager on port 2378",
        )


# ---------------------------------------------------------------------------------------------- the way to others


def names(facts: MachineState) -> Iterator[Finding]:
    if facts.nameservers is not None and not facts.nameservers:
        yield Finding(
            check="dns",
            text="/etc/resolv.conf names no server: containers find each other, and no name outside",
            remedy="write a line `nameserver ADDRESS` into it",
        )


def resolvers(facts: MachineState) -> Iterator[Finding]:
    if not facts.silent_nameservers:
        return
    every = len(facts.silent_nameservers) == len(facts.nameservers or ())
    yield Finding(
        check="dns",
        text=f"{', '.join(facts.silent_nameservers)} of /etc/resolv.conf {_do(facts.silent_nameservers)} not answer: "
        + ("no name outside is found" if every else "each look-up that begins there waits"),
        remedy="name another server there, or open UDP port 53 to it",
    )


def _do(several: Sequence[str]) -> str:
    return "does" if len(several) == 1 else "do"


def store(facts: MachineState) -> Iterator[Finding]:
    found = facts.store
    if found.error:
        yield Finding(
            check="etcd",
            text=f"this manager's etcd does not answer: {found.error}",
            remedy="see its last lines: tail /var/lib/pyswarm/etcd/etcd.log",
        )
    elif not found.leads:
        yield Finding(
            check="etcd",
            text="the managers have no leader: nothing can be changed",
            remedy="more than half of them have to be up and connected: pyswarm node ls",
        )
    if found.quota and found.size > FULL_STORE * found.quota:
        yield Finding(
            check="etcd",
            text=f"the store has {human.binary_size(found.size)}, and may take {human.binary_size(found.quota)}",
            remedy="remove secrets, configs and services that nobody uses; pyswarm backup first",
        )
    if found.slow > SLOW_WRITES:
        yield Finding(
            check="etcd",
            text=f"the disk is slow: {found.slow:.0%} of etcd's writes take longer than {SLOW * 1000:.0f} ms",
            remedy="give /var/lib/pyswarm/etcd a faster disk, or one that nothing else writes to",
        )


def ways(facts: MachineState) -> Iterator[Finding]:
    for way in facts.ways:
        if way.error:
            yield _closed(way)


def _closed(way: Way) -> Finding:
    place = f"{way.address}:{way.port}"
    if way.error == "refused":
        return Finding(
            check="ports",
            text=f"{way.name} refuses connections to {place} ({way.what})",
            remedy=f"on {way.name}: pyswarm start, and see whether its firewall rejects the port",
        )
    return Finding(
        check="ports",
        text=f"{way.name} does not answer at {place} ({way.what}): {way.error}",
        remedy=f"open it in the firewalls between the two: on {way.name}, nft list ruleset shows its own",
    )


CHECKS: Sequence[Callable[[MachineState], Iterator[Finding]]] = (
    kernel,
    cgroups,
    packages,
    disks,
    memory,
    clock,
    certificate,
    names,
    resolvers,
    store,
    ways,
)
