"""Backs up volumes and PostgreSQL's log, and lists what the destinations have."""
