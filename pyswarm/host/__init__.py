"""The host side of a node: its configuration, daemons, resource limits and daemon logs."""
