"""Evaluates the facts that were gathered about a machine's health. It does no I/O.

Each check covers one subject and yields findings: a problem, and the command or step that fixes it.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from node_agent.health.facts import ConnectionTest, Disk, MachineState
from node_agent.health.store import SLOW
from pyswarm.docker import human
from pyswarm.host import full_disk
from pyswarm.host.known_faults import faults
from pyswarm.objects import DiskShortage, Finding
from pyswarm.objects.nodes import RECORDS_CHECK
from pyswarm.rules.nodes.disks import finding_of

MIB, GIB = 1 << 20, 1 << 30
FULL = 0.02, 512 * MIB
"""A disk counts as full, and its node gets no new containers, when the free space is below both this fraction
and this many bytes.
"""
NEARLY_FULL = 0.10, 5 * GIB
MIN_FREE_INODES = 0.01
NO_INODES, FEW_INODES = (0.01, 1000), (0.05, 100_000)
"""The limits of a data disk's inodes that correspond to `FULL` and `NEARLY_FULL`."""
LOW_MEMORY = 0.03, 256 * MIB
CLOCK_SKEW_WARNING = 2.0
"""A node's clock is reported as a problem if it differs from the managers' clock by this many seconds."""
CLOCK_SKEW_ERROR = 60.0
_RESOLVED_STUB = "127.0.0.53"
"""The address of systemd-resolved, which forwards queries and overwrites changes to /etc/resolv.conf."""
RENEWAL_LATE = 7 * 86_400.0
"""A long-lived certificate is reported as a problem if it expires in fewer than this many seconds, because it
should have been renewed much earlier.
"""
FULL_STORE = 0.8
SLOW_WRITES = 0.05
"""The fraction of etcd's disk writes that may be slow before the disk is reported. etcd expects a write to
take 10 ms.
"""
OLDEST_KERNEL = (5, 4)
CONTROLLERS = ("cpu", "memory", "pids")


def findings(facts: MachineState) -> tuple[Finding, ...]:
    """Return all findings, the severe ones (which keep containers off the node) first."""
    found = [finding for check in CHECKS for finding in check(facts)]
    return tuple(sorted(found, key=lambda each: not each.severe))


# ---------------------------------------------------------------------------------------------- the machine


def kernel(facts: MachineState) -> Iterator[Finding]:
    if facts.kernel and _numbers(facts.kernel)[:2] < OLDEST_KERNEL:
        yield Finding(
            check="kernel",
            text=(
                f"Linux {facts.kernel} is older than {'.'.join(map(str, OLDEST_KERNEL))}, the oldest "
                "kernel that pyswarm is tested on"
            ),
            remedy="apt-get install linux-image-amd64, and reboot",
        )
    if facts.missing_modules:
        names = " ".join(facts.missing_modules)
        yield Finding(
            check="kernel",
            text=f"the kernel lacks {names.replace(' ', ', ')}: container networks cannot be created",
            remedy=f"modprobe -a {names}; if they do not exist, install the distribution's full kernel and reboot",
            severe=True,
        )


def cgroups(facts: MachineState) -> Iterator[Finding]:
    missing = [name for name in CONTROLLERS if name not in facts.controllers]
    if missing:
        yield Finding(
            check="cgroups",
            text=(
                f"no cgroup controller for {', '.join(missing)}: containers' limits on these resources "
                "are ignored"
            ),
            remedy="add cgroup_enable=memory to the kernel's command line (on a Raspberry Pi, in "
            "/boot/firmware/cmdline.txt), and reboot"
            if "memory" in missing
            else "configure the init system, or this machine's host, to delegate these cgroup controllers",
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
        for fixed, reason in faults(program, _numbers(version)) if version else ():
            yield Finding(
                check="packages",
                text=f"{program} {version} has a known bug: {reason}",
                remedy=f"install {program} {'.'.join(map(str, fixed))} or newer",
                severe=True,
            )


def _numbers(version: str) -> tuple[int, ...]:
    """Return the leading numbers of a version: (5, 10, 0) for `5.10.0-28-amd64`."""
    numbers: list[int] = []
    for part in version.split("-")[0].split("+")[0].split("."):
        if not part.isdigit():
            break
        numbers.append(int(part))
    return tuple(numbers)


# ---------------------------------------------------------------------------------------------- space


def disks(facts: MachineState) -> Iterator[Finding]:
    for disk in facts.disks:
        if disk.read_only:
            yield Finding(
                check="disk",
                text=f"the disk of {disk.path} is read-only: the kernel has found errors on it",
                remedy="check `dmesg`, repair the file system with fsck, and mount it again",
                severe=True,
            )
            continue
        yield from _space(disk)


def _space(disk: Disk) -> Iterator[Finding]:
    full = _below(disk.free, disk.size, FULL)
    if full or _below(disk.free, disk.size, NEARLY_FULL):
        yield Finding(
            check="disk",
            text=f"the disk of {disk.path} is {'full' if full else 'nearly full'}: {human.binary_size(disk.free)} of "
            f"{human.binary_size(disk.size)} are free",
            remedy=full_disk.REMEDY
            if full
            else "`pyswarm system df` shows what uses the space, and `pyswarm system prune` frees it",
            severe=full,
        )
    elif disk.files and disk.free_files < MIN_FREE_INODES * disk.files:
        yield Finding(
            check="disk",
            text=f"the disk of {disk.path} has only {disk.free_files} free inodes",
            remedy=f"{full_disk.REMEDY}; `df -i` shows the inode usage",
            severe=True,
        )


def data_disks(facts: MachineState) -> Iterator[Finding]:
    return map(finding_of, facts.shortages)


def find_shortage(disk: Disk, mount_point: str, services: tuple[str, ...]) -> DiskShortage | None:
    """Return the worst shortage of a data disk. A file system that has no limit reports a total of 0."""
    space = DiskShortage(mount_point=mount_point, free=disk.free, total=disk.size, services=services)
    inodes = replace(space, resource="inodes", free=disk.free_files, total=disk.files)
    for shortage, minimum, is_full in (
        (space, FULL, True),
        (inodes, NO_INODES, True),
        (space, NEARLY_FULL, False),
        (inodes, FEW_INODES, False),
    ):
        # CephFS reports -1 free inodes.
        if shortage.free >= 0 and _below(shortage.free, shortage.total, minimum):
            return replace(shortage, is_full=is_full)
    return None


def _below(free: int, size: int, minimum: tuple[float, int]) -> bool:
    part, cap = minimum
    return free < min(part * size, cap)


def memory(facts: MachineState) -> Iterator[Finding]:
    if facts.memory and _below(facts.memory_free, facts.memory, LOW_MEMORY):
        yield Finding(
            check="memory",
            text=(
                f"memory is low: {human.binary_size(facts.memory_free)} of "
                f"{human.binary_size(facts.memory)} are free"
            ),
            remedy=(
                "`pyswarm stats` shows which containers use the memory; limit them with "
                "deploy.resources.limits.memory"
            ),
        )


# -------------------------------------------------------------------------------------- clock and certificates


def clock(facts: MachineState) -> Iterator[Finding]:
    off = abs(facts.clock_offset)
    if off >= CLOCK_SKEW_WARNING:
        side = "ahead of" if facts.clock_offset > 0 else "behind"
        yield Finding(
            check="clock",
            text=f"the clock is {off:.0f} s {side} the managers'",
            remedy="install chrony on each node, or: timedatectl set-ntp true",
            severe=off >= CLOCK_SKEW_ERROR,
        )


def records(facts: MachineState) -> Iterator[Finding]:
    if facts.lost_objects:
        yield Finding(
            check=RECORDS_CHECK,
            text=f"damaged records were taken out of the cluster's state: {', '.join(facts.lost_objects[:10])}",
            remedy="deploy or create these objects again, and check this machine's disk",
        )


def certificate(facts: MachineState) -> Iterator[Finding]:
    until, since = facts.certificate_until, facts.certificate_since
    left = until - facts.now
    if until and left <= 0:
        yield Finding(
            check="certificate",
            text=f"the node's certificate expired {human.duration(-left).lower()} ago",
            remedy="run `pyswarm leave --force` on the node, and join again",
            severe=True,
        )
    elif until and left < min(RENEWAL_LATE, (until - since) / 10):
        yield Finding(
            check="certificate",
            text=f"the node's certificate expires in {human.duration(left).lower()}, and was not renewed",
            remedy=(
                "check the agent's log: to renew the certificate, the agent must reach a manager on port 2378"
            ),
        )


# ---------------------------------------------------------------------------------------------- network


def names(facts: MachineState) -> Iterator[Finding]:
    if facts.nameservers is not None and not facts.nameservers:
        yield Finding(
            check="dns",
            text="/etc/resolv.conf has no nameserver: containers can resolve each other's names, but no external ones",
            remedy="add a line `nameserver ADDRESS` to /etc/resolv.conf",
        )


def resolvers(facts: MachineState) -> Iterator[Finding]:
    if not facts.silent_nameservers:
        return
    unresponsive = facts.silent_nameservers
    all_unresponsive = len(unresponsive) == len(facts.nameservers or ())
    remedy = "configure another nameserver in /etc/resolv.conf, or allow UDP port 53 to the current one"
    if _RESOLVED_STUB in unresponsive:
        remedy = (
            "check that systemd-resolved runs, and that UDP port 53 is open to the servers that "
            "`resolvectl status` lists"
        )
    yield Finding(
        check="dns",
        text=f"no response from nameserver {', '.join(unresponsive)} (listed in /etc/resolv.conf): "
        + (
            "external names cannot be resolved"
            if all_unresponsive
            else "lookups that try it first are delayed"
        ),
        remedy=remedy,
    )


def outbound(facts: MachineState) -> Iterator[Finding]:
    for firewall in facts.blocking_firewalls:
        yield Finding(
            check="outbound",
            text=f"{firewall} refuses to forward by default, which can block published ports and outbound connections",
            remedy="make it accept packets from and to pyswarm's interface, whose name in `ip link` ends in -up",
        )
    if facts.lacks_ipv6_forwarding:
        yield Finding(
            check="outbound",
            text="containers cannot call out: this machine has no default IPv4 route, and does not forward IPv6",
            remedy="run `pyswarm start --restart` on it, then restart its containers",
        )


def store(facts: MachineState) -> Iterator[Finding]:
    for check, text, remedy in facts.manager:
        yield Finding(check=check, text=text, remedy=remedy)
    found = facts.store
    if found.error:
        yield Finding(
            check="etcd",
            text=f"this manager's etcd does not answer: {found.error}",
            remedy="check etcd's log: tail /var/lib/pyswarm/etcd/etcd.log",
        )
    elif not found.leads:
        yield Finding(
            check="etcd",
            text="the managers have no leader, so the cluster cannot be changed",
            remedy="more than half of the managers must be up and connected: check `pyswarm node ls`",
        )
    if found.quota and found.size > FULL_STORE * found.quota:
        yield Finding(
            check="etcd",
            text=(
                f"the cluster's store (etcd) uses {human.binary_size(found.size)} of a quota of "
                f"{human.binary_size(found.quota)}"
            ),
            remedy="run `pyswarm backup`, then remove unused secrets, configs and services",
        )
    if found.slow > SLOW_WRITES:
        yield Finding(
            check="etcd",
            text=f"the disk is slow: {found.slow:.0%} of etcd's writes take longer than {SLOW * 1000:.0f} ms",
            remedy="give /var/lib/pyswarm/etcd a faster disk, or one that nothing else writes to",
        )


def connections(facts: MachineState) -> Iterator[Finding]:
    for connection in facts.connections:
        if connection.error:
            yield _unreachable_finding(connection)


def _unreachable_finding(connection: ConnectionTest) -> Finding:
    address = f"{connection.address}:{connection.port}"
    if connection.error == "refused":
        return Finding(
            check="ports",
            text=f"{connection.name} refuses connections to {address} ({connection.what})",
            remedy=f"on {connection.name}: run `pyswarm start`, and check whether its firewall rejects the port",
        )
    return Finding(
        check="ports",
        text=f"{connection.name} does not answer at {address} ({connection.what}): {connection.error}",
        remedy=(
            f"open the port in all firewalls between the two machines; `nft list ruleset` on {connection.name} "
            "shows its rules"
        ),
    )


CHECKS: Sequence[Callable[[MachineState], Iterator[Finding]]] = (
    kernel,
    cgroups,
    packages,
    disks,
    data_disks,
    memory,
    clock,
    certificate,
    records,
    names,
    resolvers,
    outbound,
    store,
    connections,
)
