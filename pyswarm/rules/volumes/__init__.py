"""Volumes: their owners, groups, generations and backups, and the data that a change would lose."""
