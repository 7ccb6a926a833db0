"""Saves PostgreSQL's log at the backup destination, and brings it back for a replay."""
