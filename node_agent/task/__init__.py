"""One task on this node: its supervisor, state machine, preparation and health checks."""
