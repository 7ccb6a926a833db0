"""Words that fields of specs choose among: apart from the specs, so that whoever reads a file need not import them."""

AUTOSCALE_METRICS = ("network_rx", "network_tx", "block_read", "block_write", "pids")
"""Besides CPU and memory: bytes a second of a task, and its processes."""

KEEP = ("last", "hourly", "daily", "weekly", "monthly", "yearly")
"""restic's ways to say how many backups are kept."""
