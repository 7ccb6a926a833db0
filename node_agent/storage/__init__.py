"""A task's file systems: the writable layer, mounts, and secret and config files."""
