"""Secrets and configs: their labels, their removal, and those that settings and backups name."""
