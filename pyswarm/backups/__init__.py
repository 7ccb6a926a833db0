"""Backups: the rules that managers, nodes and clients share, and restic."""
