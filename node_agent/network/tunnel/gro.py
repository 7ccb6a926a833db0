"""Lets VXLAN devices merge the TCP segments that arrive from wireguard-go (generic receive offload, GRO).

The kernel merges only segments that arrive in one batch, and wireguard-go writes one packet at a time. Each segment
would then cross the bridge and the firewall alone. With `gro_flush_timeout`, a device waits briefly for the next one.
Acknowledgements and the last segment of a write (PSH) do not wait.
"""

import logging
from pathlib import Path

from node_agent.network import namespaces
from node_agent.network.tunnel.device import in_kernel

_FLUSH_TIMEOUT_NS = 500_000

_log = logging.getLogger(__name__)


def merge_segments(device: str, netns: int) -> None:
    """Set the timeout of a device in `netns` (a descriptor). A failure only costs speed, so it is logged."""
    if in_kernel():
        return
    setting = f"class/net/{device}/gro_flush_timeout"
    try:
        namespaces.run_in(
            Path(f"/proc/self/fd/{netns}"), lambda: namespaces.write_sysfs(setting, str(_FLUSH_TIMEOUT_NS))
        )
    except OSError as exc:
        _log.warning("encrypted traffic will be slower, because %s cannot be set: %s", setting, exc)
