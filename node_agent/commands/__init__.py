"""Handlers for node commands, grouped by subject. `pyswarm.api.node_commands` defines their arguments and results."""
