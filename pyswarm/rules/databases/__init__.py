"""Databases: their dumps, and the risks of another version, C library or port."""
