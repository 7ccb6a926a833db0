"""A task's life: where it may run, and when it starts, serves, stops, restarts or is outdated."""
