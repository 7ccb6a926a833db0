"""Which volumes a task mounts, where their data is, and what it holds. Does no I/O.

The scheduler and `manager.tasks` need these records, and `manager.data` needs those two. So they lie below all
three."""
