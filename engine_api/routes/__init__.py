"""Request handlers, one module per Docker noun. Containers and events have their own packages."""
