"""Measures the largest packet that a path carries, without relying on ICMP errors or fragments outside the tunnel."""

from collections.abc import Collection
from dataclasses import dataclass, replace

SIZES = (1408, 1376, 1344, 1280, 1200, 1024, 640)
"""The sizes to try below the device's MTU. WireGuard pads packets to multiples of 16."""
_ATTEMPTS = 5
"""The rounds in which only smaller probes are answered, after which a size counts as too large."""
_PAUSE = 10
"""The rounds with a reply between two measurements."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PathMtu:
    limit: int = 0
    """The path's MTU; 0 if it is that of the device."""
    too_small: bool = False
    """Whether even the smallest of SIZES is lost."""
    attempt: int = 0
    """Negative between measurements."""
    largest: int = 0
    """The largest reply in this measurement."""

    @property
    def measuring(self) -> bool:
        return self.attempt >= 0

    def probe_sizes(self, device_mtu: int) -> list[int]:
        """Return the sizes of this round's large probes."""
        if self.attempt <= 0:
            return [device_mtu] if self.measuring else []
        return [size for size in (device_mtu, *SIZES) if self.largest < size <= device_mtu] * 2

    def after(self, replies: Collection[int], device_mtu: int) -> PathMtu:
        """Return the state after a round with replies of these sizes. Silence says nothing about sizes."""
        if not replies:
            return self
        largest = max(self.largest, *replies)
        if largest >= device_mtu:
            return PathMtu(attempt=-_PAUSE)
        if self.attempt < _ATTEMPTS:
            return replace(self, attempt=self.attempt + 1, largest=largest)
        return PathMtu(limit=max(largest, SIZES[-1]), too_small=largest < SIZES[-1], attempt=-4 * _PAUSE)
