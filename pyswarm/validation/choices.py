"""The allowed values of some spec fields. They are separate from the specs, so that loading a file need not import
those."""

AUTOSCALE_METRICS = ("network_rx", "network_tx", "block_read", "block_write", "pids")
"""Metrics other than CPU and memory: a task's bytes per second, and its process count."""

KEEP = ("last", "hourly", "daily", "weekly", "monthly", "yearly")
"""The periods for which restic can keep backups (`keep: {daily: 7}`)."""
