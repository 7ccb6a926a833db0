"""Describes planned reboots, for `node reboot`, `status` and notifications. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping

from pyswarm.objects import NodeReboot, RebootPhase

_PHASES: Mapping[RebootPhase, str] = {
    "queued": "Waiting for its turn to reboot",
    "leaving": "Preparing to reboot",
    "rebooting": "Rebooting",
    "returning": "Starting after its reboot",
    "spreading": "Taking replicas back after its reboot",
    "done": "Rebooted",
    "failed": "Its reboot has failed",
    "cancelled": "Its reboot was cancelled",
}


def describe_reboot(reboot: NodeReboot) -> str:
    phase = _PHASES[reboot.phase]
    return f"{phase}: {reboot.reason}" if reboot.reason else phase
