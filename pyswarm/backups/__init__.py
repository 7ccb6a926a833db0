"""Backups: the rules that managers, nodes and clients share, restic, and the operations of clients."""
