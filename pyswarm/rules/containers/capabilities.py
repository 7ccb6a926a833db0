"""Linux capabilities: their names, Docker's default set, and the effect of cap_add and cap_drop. Does no I/O."""

from collections.abc import Sequence

from pyswarm.errors import Invalid, invalid_field

_ALL = (
    "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE "
    "NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT "
    "SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE "
    "AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ "
    "PERFMON BPF CHECKPOINT_RESTORE"
)
_DEFAULT = (
    "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE "
    "SYS_CHROOT KILL AUDIT_WRITE"
)

ALL: tuple[str, ...] = tuple(f"CAP_{name}" for name in _ALL.split())
"""Every capability, indexed by its number (see capabilities(7))."""

DEFAULT: tuple[str, ...] = tuple(f"CAP_{name}" for name in _DEFAULT.split())
"""Docker's default capabilities: 00000000a80425fb in /proc/self/status."""

_KNOWN = frozenset(ALL)


def from_mask(mask: int) -> frozenset[str]:
    """Return the names of the bits set in `mask`, as in the Cap lines of /proc/PID/status."""
    return frozenset(name for number, name in enumerate(ALL) if mask >> number & 1)


def spelled(name: str) -> str:
    """Normalize `net_admin` to the spec's form `CAP_NET_ADMIN`, without checking that it exists."""
    upper = name.upper()
    return upper if upper == "ALL" or upper.startswith("CAP_") else f"CAP_{upper}"


def canonical(name: str, where: str) -> str:
    """Normalize `net_admin` or `CAP_NET_ADMIN` to `CAP_NET_ADMIN`, and keep `ALL`. Raises Invalid for an unknown
    name."""
    full = spelled(name.strip())
    if full in ("ALL", "CAP_ALL"):
        return "ALL"
    if full not in _KNOWN:
        raise invalid_field(
            (where,), f"{name!r} is not a Linux capability: see capabilities(7) for the names"
        )
    return full


def effective(
    add: Sequence[str], drop: Sequence[str], *, privileged: bool, available: frozenset[str]
) -> tuple[str, ...]:
    """Return a container's capabilities, ordered by number.

    Docker's rules apply: a privileged container has all; `cap_add: ALL` gives all but the dropped ones; `cap_drop: ALL`
    leaves only the added ones; otherwise the container has the default set, plus the added and minus the dropped ones.

    `available` holds the agent's own capabilities, and the container gets no others. Raises Invalid if `add` names a
    capability that the agent lacks."""
    added = [canonical(name, f"cap_add[{index}]") for index, name in enumerate(add)]
    dropped = {canonical(name, f"cap_drop[{index}]") for index, name in enumerate(drop)}
    if privileged:
        return _ordered(_KNOWN & available)
    for name in added:
        if name != "ALL" and name not in available:
            raise Invalid(
                f"cap_add: cannot give the container the capability {name}: the node agent itself runs without it"
            )
    if "ALL" in added:
        return _ordered((_KNOWN & available) - dropped)
    base: set[str] = set() if "ALL" in dropped else set(DEFAULT) - dropped
    return _ordered(frozenset(base | set(added)) & available)


def _ordered(names: frozenset[str]) -> tuple[str, ...]:
    return tuple(name for name in ALL if name in names)
