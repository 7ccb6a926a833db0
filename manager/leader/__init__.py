"""Assembles and runs the leader. `reconcilers`, `workers` and `api` list what the subjects provide."""
