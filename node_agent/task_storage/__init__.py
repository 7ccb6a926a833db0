"""A task's file systems: the writable layer, mounts, project files, and secret and config files."""
