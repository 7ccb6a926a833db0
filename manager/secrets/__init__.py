"""Secrets and configs: their labels, their removal, those that settings and backups name, and inherited values."""
