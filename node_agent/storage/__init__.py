"""File system operations that tasks, volumes and images share: mounts, copies and confined access."""
