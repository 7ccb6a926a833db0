"""The allowed values of some spec fields. They are not in `pyswarm.specs`, so that loading a Compose file does not have
to import that module."""

AUTOSCALE_METRICS = ("network_rx", "network_tx", "block_read", "block_write", "pids")
"""The metrics, other than CPU and memory, that a service can autoscale on: a task's network and disk throughput in
bytes per second, and its number of processes."""

KEEP = ("last", "hourly", "daily", "weekly", "monthly", "yearly")
"""The periods for which restic can keep backups (`keep: {daily: 7}`)."""
