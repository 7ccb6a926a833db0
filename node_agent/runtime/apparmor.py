"""The default AppArmor profile for containers, equivalent to Docker's `docker-default`.

Only `read` and `load` access the machine; the other functions work from the `HostSupport` value that `read` returns.
References: apparmor.d(5), apparmor_parser(8), github.com/moby/profiles.
"""

import logging
import os
import shutil
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

log = logging.getLogger(__name__)

NAME = "pyswarm-default"
_RULES = """
  network,
  deny network alg,
  capability,
  file,
  umount,

  signal (receive) peer=unconfined,
  signal (receive) peer=runc,
  signal (receive) peer=crun,
  signal (receive) peer="{agent}",
  signal (send, receive) peer={name},
  ptrace (trace, read, tracedby, readby) peer={name},

  deny mount,

  # In /proc, only the per-process directories and the shared memory limits are writable.
  deny @{{PROC}}/* w,
  deny @{{PROC}}/{{[^1-9],[^1-9][^0-9],[^1-9s][^0-9y][^0-9s],[^1-9][^0-9][^0-9][^0-9/]*}}/** w,
  deny @{{PROC}}/sys/[^k]** w,
  deny @{{PROC}}/sys/kernel/{{?,??,[^s][^h][^m]**}} w,
  deny @{{PROC}}/{{sysrq-trigger,kcore}} rwklx,

  # In /sys, only the cgroup file system is writable.
  deny /sys/[^f]*/** wklx,
  deny /sys/f[^s]*/** wklx,
  deny /sys/fs/[^c]*/** wklx,
  deny /sys/fs/c[^g]*/** wklx,
  deny /sys/fs/cg[^r]*/** wklx,
  deny /sys/{{firmware,devices/virtual/powercap,kernel/security}}/** rwklx,
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSupport:
    """The host's AppArmor support."""

    enabled: str = ""
    """/sys/module/apparmor/parameters/enabled: `Y` if AppArmor is enabled in the kernel."""
    parser: str | None = None
    """Path of apparmor_parser, which loads profiles."""
    contained: bool = False
    """True if this machine is itself a container, so that its host controls the profiles."""
    own: str = ""
    """/proc/self/attr/current: `unconfined`, or the agent's profile and its mode."""
    files: frozenset[str] = frozenset()
    """The AppArmor include files (see INCLUDES) that this distribution has."""


INCLUDES = ("abi/3.0", "tunables/global", "abstractions/base")


def applies(facts: HostSupport) -> bool:
    """Return whether containers on this machine get the default AppArmor profile."""
    return facts.enabled.startswith("Y") and facts.parser is not None and not facts.contained


def profile(facts: HostSupport) -> str:
    """Return the profile's text, adapted to this system's parser."""
    lines = ["abi <abi/3.0>,"] if "abi/3.0" in facts.files else []
    lines.append("#include <tunables/global>" if "tunables/global" in facts.files else "@{PROC}=/proc/")
    lines.append(f"profile {NAME} flags=(attach_disconnected,mediate_deleted) {{")
    if "abstractions/base" in facts.files:
        lines.append("  #include <abstractions/base>")
    agent = facts.own.partition(" ")[0].strip("\0\n") or "unconfined"
    return "\n".join(lines) + _RULES.format(name=NAME, agent=agent) + "}\n"


def read() -> HostSupport:
    """Read this machine's AppArmor support."""
    return HostSupport(
        enabled=_text("/sys/module/apparmor/parameters/enabled"),
        parser=shutil.which("apparmor_parser", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"),
        contained="container" in os.environ,
        own=_text("/proc/self/attr/current"),
        files=frozenset(name for name in INCLUDES if Path("/etc/apparmor.d", name).exists()),
    )


def load(facts: HostSupport) -> str:
    """Load the profile into the kernel, replacing any older version. Returns the profile name for containers, or "" if
    they get none."""
    if not applies(facts) or facts.parser is None:
        return ""
    done = subprocess.run(
        [facts.parser, "--skip-cache", "--replace"],
        input=profile(facts),
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        log.error(
            "cannot load the default AppArmor profile, so containers run without it: %s", done.stderr.strip()
        )
        return ""
    return NAME


def _text(path: str) -> str:
    with suppress(OSError):
        return Path(path).read_text()
    return ""
