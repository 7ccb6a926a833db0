"""Runs restic, for managers, agents and clients. The rules that choose a backup are in `pyswarm.rules.backups`."""
