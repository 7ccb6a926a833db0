"""Decides where crun replaces runc as the default OCI runtime, and evens out their differences."""

import json
import logging
import re
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

from node_agent.interfaces import BindMount, Launch
from node_agent.runtime import cgroups, host, tmpfs_modes
from node_agent.runtime.oci_spec.context import Json
from pyswarm.specs import ContainerSpec

log = logging.getLogger(__name__)

_PROBE_TIMEOUT = 20.0
_PID_MAX_LIMIT = 1 << 22
"""The most processes that a 64-bit kernel allows."""
_CLEARED_BY = {"nodev": "dev", "noexec": "exec", "nosuid": "suid", "ro": "rw"}
_NOT_FOUND = re.compile(r"executable file `.*` not found")
_NOT_EXECUTABLE = re.compile(
    r"open executable|the path `.*` (exists but it is not executable|is not a regular file)"
)


def works(init: str, *, systemd: bool) -> bool:
    """Return whether crun can run a container here, by running the statically linked program `init` in one.

    Its version does not tell: crun refuses some hybrid cgroup layouts, and reaches systemd only through a D-Bus daemon.
    """
    program = host.installed("crun")
    if program is None or not init:
        return False
    try:
        with tempfile.TemporaryDirectory(prefix="crun-probe-") as directory:
            _run_probe(program, Path(directory), init, systemd=systemd)
    except subprocess.CalledProcessError as error:
        log.info("using runc, because crun does not work here: %s", error.stderr.strip())
        return False
    except (OSError, subprocess.TimeoutExpired) as error:
        log.info("using runc, because crun could not be tried: %s", error)
        return False
    return True


def _run_probe(program: str, bundle: Path, init: str, *, systemd: bool) -> None:
    config: Json = {
        "ociVersion": "1.0.2",
        "process": {"args": ["/init", "--version"], "cwd": "/", "user": {"uid": 0, "gid": 0}},
        "root": {"path": "rootfs"},
        "mounts": [
            {"destination": "/proc", "type": "proc", "source": "proc"},
            {"destination": "/dev", "type": "tmpfs", "source": "tmpfs"},
            {"destination": "/init", "type": "bind", "source": init, "options": ["bind", "ro"]},
        ],
        "linux": {
            "namespaces": [{"type": "mount"}, {"type": "pid"}],
            "cgroupsPath": cgroups.runtime_path("/", bundle.name, systemd=systemd),
            "resources": {"devices": [{"allow": False, "access": "rwm"}]},
        },
    }
    (bundle / "rootfs").mkdir()
    (bundle / "config.json").write_text(json.dumps(config))
    driver = ["--systemd-cgroup"] if systemd else []
    subprocess.run(
        [program, f"--root={bundle / 'state'}", *driver, "run", bundle.name],
        cwd=bundle,
        env={},  # crun would act on the agent's NOTIFY_SOCKET
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        timeout=_PROBE_TIMEOUT,
        check=True,
    )


def suits(spec: ContainerSpec, *, apparmor: bool) -> bool:
    """Return whether the container would behave under crun as it does under runc.

    With `no-new-privileges`, crun 1.14 and later stack the container's AppArmor profile on their own, and the
    container's processes can no longer signal each other. crun also acts on `run.oci.*` annotations, some of which name
    files on the host.
    """
    stacks_profiles = apparmor and spec.no_new_privileges
    return not stacks_profiles and not any(name.startswith("run.oci.") for name in spec.annotations)


def adapt_mounts(launch: Launch) -> Launch:
    """Return the launch with mount options that have the same effect under crun as the given ones under runc."""
    return replace(launch, mounts=tuple(_adapt_mount(mount, launch.rootfs) for mount in launch.mounts))


def _adapt_mount(mount: BindMount, rootfs: Path) -> BindMount:
    # Debian 12's crun keeps a flag that a later option clears.
    effective = (
        option
        for index, option in enumerate(mount.options)
        if _CLEARED_BY.get(option) not in mount.options[index:]
    )
    mount = replace(mount, options=tuple(effective))
    # It also fails on `rro` for a file, which has no mounts below it anyway.
    if "rro" in mount.options and not Path(mount.source).is_dir():
        return replace(mount, options=tuple("ro" if option == "rro" else option for option in mount.options))
    return tmpfs_modes.with_image_mode(mount, rootfs)


def adapt_limits(resources: Json, layout: cgroups.CgroupLayout) -> None:
    """Replace the unlimited values in OCI `resources` that Debian 12's crun cannot write to cgroup v1."""
    if layout.version != "v2" and resources.get("pids") == {"limit": -1}:
        resources["pids"] = {"limit": _PID_MAX_LIMIT}


def docker_error(message: str, command: str) -> str:
    """Return Docker's wording if `message` says that crun cannot run `command`, and otherwise `message`.

    Docker's clients derive the exit codes 126 and 127 from these words.
    """
    if _NOT_EXECUTABLE.search(message):
        return f'exec: "{command}": permission denied'
    if not _NOT_FOUND.search(message):
        return message
    if "/" in command:
        return f'exec: "{command}": stat {command}: no such file or directory'
    return f'exec: "{command}": executable file not found in $PATH'
