"""Which mounts hold a service's data, and of which database engine and version."""
