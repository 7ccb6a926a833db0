"""How long, and in how much space, a node keeps the logs of deleted tasks. Does no I/O."""

MAX_AGE = 14 * 86_400.0
"""Seconds after a log's last line."""
DISK_SHARE = 0.1
MAX_LOGS_PER_SERVICE = 25_000
"""Enough for a job that runs every minute. It bounds the directory that each query lists."""
MAX_REMOVED_SERVICES = 1_000
"""How many removed services of a stack keep their logs. It bounds the record that lists them."""
