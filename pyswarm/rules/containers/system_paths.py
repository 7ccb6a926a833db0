"""The paths that are masked or read-only in a container by default. Does no I/O."""

MASKED: tuple[str, ...] = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
)
READ_ONLY: tuple[str, ...] = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


def listed(text: str) -> tuple[str, ...]:
    """Split the value of the security option `masked-paths` or `readonly-paths`: `/a:/b`."""
    return tuple(filter(None, text.split(":")))
