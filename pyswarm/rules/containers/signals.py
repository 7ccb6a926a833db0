"""Signal names and numbers as the Engine API accepts them. Does no I/O."""

from collections.abc import Mapping

from pyswarm.errors import invalid_field

_LINUX = (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG "
    "XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
)
_NAMES: Mapping[str, int] = {
    **{name: number for number, name in enumerate(_LINUX.split(), 1)},
    "IOT": 6,
    "CLD": 17,
    "POLL": 29,
}
"""The signal names with the numbers that they have on Linux nodes. A client on macOS has different numbers."""
_MAX_LENGTH = 64
_RTMIN, _RTMAX = 34, 64
"""The real-time range of glibc and musl on Linux. The kernel's starts at 32, but the C libraries reserve the first
two."""


def signal_number(text: str, where: str = "signal") -> int:
    """Return the number of `SIGTERM`, `term`, `15` or `RTMIN+3`. Raises Invalid if it is not a Linux signal."""
    name = text.strip().upper().removeprefix("SIG")
    if len(name) > _MAX_LENGTH:  # `int` raises ValueError for thousands of digits
        number = 0
    elif name.isdecimal():
        number = int(name)
    elif name.startswith(("RTMIN", "RTMAX")):
        number = _realtime(name)
    else:
        number = _NAMES.get(name, 0)
    if not 1 <= number <= _RTMAX:
        raise invalid_field(
            (where,), f"{text!r} is not a signal: use a name such as `SIGTERM` or a number from 1 to 64"
        )
    return number


def _realtime(name: str) -> int:
    base = _RTMIN if name.startswith("RTMIN") else _RTMAX
    offset = name[5:]
    if not offset:
        return base
    if offset[0] not in "+-" or not offset[1:].isdecimal():
        return 0
    number = base + int(offset)
    return number if _RTMIN <= number <= _RTMAX else 0
